"""Compares a cluster with its backups and with the older data beside its members."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from copy import replace
from datetime import datetime
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import quorum_of
from etcdpilot.diagnosing.database.past_data_rules import (
    abandoned_copies,
    is_restored_since,
    present_revision,
)
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.hosts.data_directory.data_start import ACCEPT_START, DATA_START
from etcdpilot.hosts.scripts.script_output import answers
from etcdpilot.model.errors import EtcdpilotError, HostFailed
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.past_data_signs import DataStart, PastData
from etcdpilot.model.spec.backup_settings import BackupComparison
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.journal import entries
from etcdpilot.state.last_backup import accept_marks, note_marks
from etcdpilot.state.records import DETACHED, MANUAL_MOUNTS, OLDER_DATA
from etcdpilot.workflows.context.dry_run import IS_DRY_RUN
from etcdpilot.workflows.doctor.look import Look, external_state
from etcdpilot.workflows.doctor.reached_members import ReachedMember, reached_members

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext

SEARCH_SECONDS = 15.0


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
    members = searchable_members(look.context, evidence)
    mounts = manual_mounts(evidence)
    needs_age = bool(backups.missed or any(mounts.values()) or noted_mounts(state))
    starts = await asyncio.gather(*(read_data_start(each, needs_age=needs_age) for each in members))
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


def searchable_members(context: ClusterContext, evidence: ClusterEvidence) -> list[ReachedMember]:
    """Return the working members that have a shell beside their data, whose path is known."""
    leaving = context.wanted.former_names
    members = (x for x in reached_members(context, evidence) if x.place.name not in leaving)
    return [each for each in members if each.works and each.run and each.place.data.startswith("/")]


def compose_directory(member: InstalledMember) -> str:
    """Return the directory of the Compose file that starts this member, or an empty string."""
    is_composed = member.engine and member.engine.service and member.files
    return member.files[-1].path.rpartition("/")[0] if is_composed else ""


async def read_data_start(member: ReachedMember, *, needs_age: bool = False) -> DataStart:
    """Find out on its host how a member's data began, and which older copies lie beside it.

    The WAL and the copies are read only with `needs_age`, or if other data lies nearby. Copies do
    not count after a rejoin or an accepted loss. A failure of the host is the result's `problem`.
    """
    run, place, others, etcd = member.run, member.place, member.neighbours, member.installed
    assert run is not None
    unused = tuple(sorted({*etcd.seen.unused_data, *etcd.seen.distant_data})) if etcd else ()
    project = compose_directory(etcd) if etcd else ""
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
            from etcdpilot.observing.starts.kept_copy_search import layout_at, with_older_data

            layout = await layout_at(run, place, others)
            start = await with_older_data(start, run, layout, unused, project)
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
    if IS_DRY_RUN.get() or evidence.is_changing:
        return
    names = {
        start.location.name for start in evidence.starts if start.is_detached or start.unmounted
    }
    with suppress(EtcdpilotError, OSError):
        before = set(state.read(DETACHED))
        names |= before & {x.name for x in evidence.hosts if not isinstance(x.observed, Known)}
        if names != before:
            state.note(DETACHED, tuple(sorted(names)))


async def accept_losses(evidence: ClusterEvidence, context: ClusterContext) -> None:
    """Record that a person goes on with the present data. No copy or backup is touched.

    The consent to an empty start lies in that data, so it holds on every machine, and not for a
    later empty start.
    """
    assert evidence.past is not None
    state = external_state(evidence, context.access) if context.access else context.state
    accept_marks(state, evidence.past.backups.missed, present_revision(evidence))
    if abandoned_copies(evidence) or any(start.lost_mount for start in evidence.past.starts):
        for member in searchable_members(context, evidence):
            assert member.run is not None
            await member.run("noting the accepted loss", ACCEPT_START, member.place.data)
