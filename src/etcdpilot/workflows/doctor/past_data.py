"""Compares a cluster with its backups and with the older data beside its members."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from copy import replace
from datetime import datetime
from typing import TYPE_CHECKING, NamedTuple

from etcdpilot.diagnosing.cluster_state import quorum_of
from etcdpilot.diagnosing.database.past_data import (
    abandoned_copies,
    is_restored_since,
    present_revision,
)
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.hosts.data_directory.data_start import ACCEPT_START, DATA_START
from etcdpilot.hosts.scripts.script_output import answers
from etcdpilot.model.errors import EtcdpilotError, HostFailed
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.past_data import DataStart, PastData
from etcdpilot.model.spec.backups import BackupComparison
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.journal import entries
from etcdpilot.state.last_backup import accept_marks, note_marks
from etcdpilot.state.records import DETACHED, MANUAL_MOUNTS, OLDER_DATA
from etcdpilot.workflows.change.failed_starts import locate_member, members_with_shell, works
from etcdpilot.workflows.context.dry_run import IS_DRY_RUN
from etcdpilot.workflows.doctor.look import Look

if TYPE_CHECKING:
    from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
    from etcdpilot.model.reports.evidence import ClusterEvidence
    from etcdpilot.model.reports.starts import MemberLocation
    from etcdpilot.model.state.installed import InstalledMember
    from etcdpilot.workflows.context.cluster_context import ClusterContext

SEARCH_SECONDS = 15.0


class DataShell(NamedTuple):
    """Runs scripts on the host of a working member, and knows which directories to search there."""

    run: RunScript
    place: MemberLocation
    others: tuple[str, ...]  # the data directories of other etcds on its host
    unused: tuple[str, ...] = ()  # those of no etcd, on other volumes or at the usual path
    project: str = ""  # the directory of its Compose file


async def older_data(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Search for older data and lost mounts beside each working member.

    With the comparison of the backups, that shows whether the cluster has lost writes. Nothing is
    judged if it is not built or has no quorum, nor during a restore or `destroy`.
    """
    desired, state = evidence.desired, look.state_of(evidence)
    is_replaced = desired and (not desired.exists or desired.restoring or desired.being_destroyed)
    if state is None or is_replaced or not quorum_of(evidence).holds:
        return replace(evidence, past=None)
    backups = evidence.past.backups if evidence.past else BackupComparison()
    shells = own_shells(evidence, look.own) if look.own else installed_shells(evidence)
    mounts = manual_mounts(evidence)
    needs_age = bool(backups.missed or any(mounts.values()) or noted_mounts(state))
    starts = await asyncio.gather(*(read_data_start(each, needs_age=needs_age) for each in shells))
    has_file = bool(look.own or look.access.state)
    past = PastData(backups, with_lost_mounts(starts, mounts, state), has_file)
    if look.own and look.own.wanted.adopted is None and any(start.copies for start in starts):
        past = replace(past, built_at=first_change_time(state))
    return replace(evidence, past=reconcile_with_notes(past, evidence, state))


def manual_mounts(evidence: ClusterEvidence) -> dict[str, str]:
    """Return the mount without fstab entry, or "", of each member whose mounts were read."""
    starts = {member.name: member.seen.next_start for member in evidence.installed}
    return {name: start.manual_mount for name, start in starts.items() if start}


def noted_mounts(state: StateFolder) -> Mapping[str, tuple[str, int]]:
    """Return by member the mount without fstab entry that was noted, and when its data began."""
    with suppress(EtcdpilotError, OSError):
        return state.read(MANUAL_MOUNTS)
    return {}


def with_lost_mounts(
    starts: Sequence[DataStart], mounts: Mapping[str, str], state: StateFolder
) -> tuple[DataStart, ...]:
    """Record the mounts without fstab entry, and mark the members that have lost a recorded one.

    A member has lost it if the mount is gone and its data began later, unless that was a rejoin or
    a restore, or was accepted. After a reboot, only this record points to the old data.
    """
    before = noted_mounts(state)
    noted = dict(before)
    marked = []
    for start in starts:
        name = start.member
        former_mount, former_start = before.get(name, ("", 0))
        is_intended = start.is_accepted or start.has_rejoined or start.restored_at
        if former_mount and start.began > former_start and not (is_intended or mounts.get(name)):
            marked.append(replace(start, lost_mount=former_mount))
            continue
        marked.append(start)
        if start.problem or start.is_closed or name not in mounts:
            continue
        if mounts[name]:
            noted[name] = (mounts[name], start.began)
        else:
            noted.pop(name, None)
    if noted != before and not IS_DRY_RUN.get():
        with suppress(EtcdpilotError, OSError):
            state.note(MANUAL_MOUNTS, noted)
    return tuple(marked)


def note_losses(evidence: ClusterEvidence, state: StateFolder) -> None:
    """Record the results of comparing the cluster with its backups, unless this is a dry run."""
    if evidence.past and not IS_DRY_RUN.get():
        note_marks(state, evidence.past.backups.marks)


def own_shells(evidence: ClusterEvidence, context: ClusterContext) -> list[DataShell]:
    """Return a shell beside the data of each working member of the cluster file.

    Members in pods have none: reading a volume takes a pod of ours, and `doctor` creates none.
    """
    from etcdpilot.drivers.registry import driver_of

    wanted, shells = context.wanted, []
    if not wanted.abilities.has_shell:
        return []
    for member in wanted.members:
        host, driver = evidence.host(member.name), driver_of(wanted, member.name, context.hosts)
        if host and isinstance(host.observed, Known):
            others = tuple(each.paths.data for each in wanted.members if each.host == member.host)
            shells.append(DataShell(driver.run_script, driver.member_location(), others))
    return [shell for shell in shells if works(shell.place, evidence)]


def installed_shells(evidence: ClusterEvidence) -> list[DataShell]:
    """Return a shell beside the data of each working member of an external cluster.

    Members in pods, and those whose data directory is not an absolute path, are left out.
    """
    shells = []
    for member in members_with_shell(evidence):
        if not member.data.startswith("/"):
            continue
        unused = sorted({*member.seen.unused_data, *member.seen.distant_data})
        shell = DataShell(
            member.machine.run,
            locate_member(member),
            tuple(member.data_on_host),
            tuple(unused),
            compose_directory(member),
        )
        if works(shell.place, evidence):
            shells.append(shell)
    return shells


def compose_directory(member: InstalledMember) -> str:
    """Return the directory of the Compose file that starts this member, or an empty string."""
    is_composed = member.engine and member.engine.service and member.files
    return member.files[-1].path.rpartition("/")[0] if is_composed else ""


async def read_data_start(shell: DataShell, *, needs_age: bool = False) -> DataStart:
    """Find out on its host how a member's data began, and which older copies lie beside it.

    The WAL and the copies are read only with `needs_age`, or if other data lies nearby. Copies do
    not count after a rejoin or an accepted loss. A failure of the host is the result's `problem`.
    """
    run, place, others, unused, project = shell
    try:
        async with asyncio.timeout(scaled(SEARCH_SECONDS)):
            report = answers(await run("looking beside its data", DATA_START, place.data, *others))
            if not (report["searched"] or report["closed"]):
                return DataStart(place.name, "it ended early")
            start = DataStart(
                place.name,
                is_closed=bool(report["closed"]),
                restored_at=min(map(int, filter(str.isdecimal, report["restored"])), default=None),
                has_rejoined=bool(report["rejoined"]),
                is_accepted=bool(report["accepted"]),
            )
            is_intended = start.has_rejoined or start.is_accepted
            has_doubt = bool(report["beside"] or unused) and not is_intended
            if start.is_closed or not (needs_age or has_doubt):
                return start
            from etcdpilot.observing.starts.nearby_copies import with_nearby_copies

            start = await with_nearby_copies(start, run, place, others, unused, project)
            return replace(start, copies=()) if is_intended else start
    except HostFailed as error:
        return DataStart(place.name, error.what.removesuffix("."))
    except TimeoutError:
        return DataStart(place.name, "its host did not answer in time")


def first_change_time(state: StateFolder) -> float:
    """Return the time of the first entry in the journal, in seconds since 1970, or 0."""
    with suppress(EtcdpilotError, ValueError):
        for entry in entries(state):
            return datetime.fromisoformat(entry.at).timestamp()
    return 0.0


def reconcile_with_notes(past: PastData, evidence: ClusterEvidence, state: StateFolder) -> PastData:
    """Return `past` with the abandoned copies that were noted before, and note the present ones.

    It also accepts the missed backups after which somebody has restored a snapshot on purpose.
    """
    with suppress(EtcdpilotError, OSError):  # a user who may only read still gets the finding
        past = replace(past, noted=state.read(OLDER_DATA))
        searched = tuple(
            f"{start.member}:" for start in past.starts if not (start.problem or start.is_closed)
        )
        keys = {key for key in past.noted if not key.startswith(searched)}
        for start, copy in abandoned_copies(replace(evidence, past=past)):
            keys.add(start.key_of(copy))
        if IS_DRY_RUN.get():
            return past
        if keys != set(past.noted):
            state.note(OLDER_DATA, tuple(sorted(keys)))
        superseded = [mark for mark in past.backups.missed if is_restored_since(mark, past)]
        accept_marks(state, superseded, present_revision(evidence))
    return past


def note_detached(evidence: ClusterEvidence, state: StateFolder) -> None:
    """Record which members do not use their data directory, for `status`, which reads no host.

    Members whose hosts did not answer keep their record. Nothing is written in a dry run, or while
    a change runs.
    """
    if IS_DRY_RUN.get() or (evidence.desired and evidence.desired.is_changing):
        return
    names = {
        start.location.name for start in evidence.starts if start.is_detached or start.unmounted
    }
    with suppress(EtcdpilotError, OSError):
        before = set(state.read(DETACHED))
        names |= before & {x.name for x in evidence.hosts if not isinstance(x.observed, Known)}
        if names != before:
            state.note(DETACHED, tuple(sorted(names)))


async def accept_losses(
    evidence: ClusterEvidence, state: StateFolder, shells: Sequence[DataShell]
) -> None:
    """Record that a person goes on with the present data. No copy or backup is touched.

    The consent to an empty start lies in that data, so it holds on every machine, and not for a
    later empty start.
    """
    assert evidence.past is not None
    accept_marks(state, evidence.past.backups.missed, present_revision(evidence))
    if abandoned_copies(evidence) or any(start.lost_mount for start in evidence.past.starts):
        for run, place, *_ in shells:
            await run("noting the accepted loss", ACCEPT_START, place.data)
