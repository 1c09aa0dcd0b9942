"""Gives `status` the verdict and the first remedy of `doctor`.

`status` has no advice of its own. If its answers give cause, it runs the diagnosis. It does not if
they are harmless, or if the only fault is a minority that lets every question time out: then some
rules of `doctor` judge the answers that are there, so that nobody waits for those members twice.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import standings_of_voters
from etcdpilot.files.file_locks import open_handle, try_lock
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.state.member_state import Port, Standing
from etcdpilot.state.directory import StateFolder, root_without_file
from etcdpilot.state.journal import unfinished_step
from etcdpilot.state.last_backup import marks_of
from etcdpilot.state.records import DETACHED, OLDER_DATA
from etcdpilot.workflows.change.other_identity import outdated_identity
from etcdpilot.workflows.change.status import (
    status_of_cluster,
    status_of_external_cluster,
    unfinished_work,
)
from etcdpilot.workflows.doctor import status_certificates

if TYPE_CHECKING:
    from etcdpilot.etcd.cluster_connection import ClientConfig
    from etcdpilot.model.reports.diagnosis import Diagnosis
    from etcdpilot.model.reports.status import MemberRow, Status
    from etcdpilot.workflows.context.cluster_context import ClusterContext

# Gets a status that is not healthy, before the diagnosis begins.
Meanwhile = Callable[["Status"], None]


async def judged_cluster(context: ClusterContext, meanwhile: Meanwhile) -> Status:
    """Return the status of a cluster with a cluster file, with doctor's findings if it gives cause.

    `meanwhile` gets an unhealthy status at once, before the slower diagnosis begins.
    """

    async def read_status() -> Status:
        """Ask the members and hosts for the status, and add a change that runs meanwhile."""
        since = datetime.now(UTC)
        status = await status_of_cluster(context, with_hosts=True)
        return status if context.lock else with_running_change(status, context.state, since)

    status = await read_status()
    if await outdated_identity(context):
        status = as_misled(status)
    elif seems_misled(status, context):
        from etcdpilot.workflows.change.outdated_copies import HINT_SECONDS, find_outdatedness

        outdated = await find_outdatedness(context, HINT_SECONDS)
        if isinstance(outdated, Known) and outdated.value.misleads:
            status = as_misled(status)
    work = unfinished_work(context.state.root)
    is_interrupted = not status.is_missing and unfinished_step(context.state)
    if not (work.destruction or work.restore or is_interrupted or gives_cause(status)):
        status, is_certificate_due = await status_certificates.check_managed(status, context)
        if not (is_certificate_due or await may_have_hidden_fault(status, context)):
            return replace(status, has_unread_hosts=context.wanted.abilities.uses_ssh)
    from etcdpilot.workflows.doctor.diagnose import diagnose_cluster

    diagnose = partial(diagnose_cluster, context, effort=Effort.NONE, reads_backup=False)
    return await diagnosed(status, read_status, diagnose, meanwhile)


async def may_have_hidden_fault(status: Status, context: ClusterContext) -> bool:
    """Tell whether a cluster that answers well may have closed ports, or may lose or lack data."""
    return (
        has_lost_its_secret(status, context)
        or await has_faulty_route(context)
        or await may_lack_data(status, context)
        or runs_on_deleted_data(context)
        or await has_faulty_objects(status, context)
    )


def has_lost_its_secret(status: Status, context: ClusterContext) -> bool:
    """Tell whether members in pods answer, although their state is gone."""
    has_members = context.wanted.abilities.holds_state and not status.is_missing
    return has_members and context.state.identity() is None


async def has_faulty_route(context: ClusterContext) -> bool:
    """Tell whether an SSH tunnel hides a client port that is closed to the other hosts too.

    If no tunnel leads around a closed port, tell instead whether SSH refuses a needed tunnel.
    """
    routes = context.hosts.routes
    if not routes.around_closed_ports:
        return any(tunnel.is_refused for tunnel in routes.needed)
    from etcdpilot.workflows.doctor.firewalls import try_behind_tunnels

    ports = await try_behind_tunnels(context.hosts, routes.around_closed_ports)
    return any(port.reach.is_closed for port in ports)


def with_running_change(status: Status, state: StateFolder, since: datetime) -> Status:
    """Add the change that has run `since` the members were asked, and fit the findings to it.

    For an idle, healthy cluster this costs only the test of one file's lock.
    """
    if status.healthy and not has_locked_run(state):
        return status
    from etcdpilot.workflows.doctor.running_change import running_change

    change = running_change(state, since)
    if change is None:
        return status
    from etcdpilot.diagnosing.members.running_change import during

    return replace(status, change=change, findings=during(change, status.findings, status.failed))


def has_locked_run(state: StateFolder) -> bool:
    """Tell whether a command still runs, by the lock on the newest record of a run."""
    newest = max(state.root.glob("runs/*.jsonl"), default=None)
    if newest is not None:
        with suppress(OSError), open_handle(newest, os.O_RDONLY) as handle:
            return not try_lock(handle, shared=True)
    return False


async def may_lack_data(status: Status, context: ClusterContext) -> bool:
    """Tell whether a cluster with a quorum shows signs that it lacks data which it once had.

    It uses only what needs no new login: earlier notes, the backups, and open SSH sessions.
    """
    state = context.state
    if not status.quorum.holds:
        return False
    if state.read(OLDER_DATA) or state.read(DETACHED):
        return True
    if marks := marks_of(state):
        from etcdpilot.observing.members.own_backups import compare_with_backups

        if (await compare_with_backups(marks, context.connection)).missed:
            return True
    names = [tunnel.member for tunnel in context.hosts.routes.needed]
    if not (names and status.healthy):
        return False
    from etcdpilot.drivers.registry import driver_of
    from etcdpilot.workflows.change.failed_starts import shows_signs

    drivers = (driver_of(context.wanted, name, context.hosts) for name in names)
    checks = (shows_signs(each.run_script, each.member_location()) for each in drivers)
    return any(await asyncio.gather(*checks))


async def has_lost_writes(status: Status, config: ClientConfig, state: StateFolder) -> bool:
    """Tell whether an external cluster lacks writes of its backups, or of older data on its hosts.

    It judges as `doctor` does, by the answers that `status` already has.
    """
    if not (status.inquiry and status.observed and (config.installed or marks_of(state))):
        return False
    with suppress(EtcdpilotError, OSError):
        noted = state.read(OLDER_DATA)
        if noted and config.installed:  # `doctor` also searches other volumes
            return True
    from etcdpilot.diagnosing.database.past_data import with_lost_writes
    from etcdpilot.workflows.doctor.past_data import past_of_external

    members, entries = status.inquiry.members, status.observed.members
    evidence = ClusterEvidence(status.name, datetime.now(UTC), members, entries)
    evidence = replace(evidence, installed=config.installed)
    past = await past_of_external(evidence, config)
    return bool(with_lost_writes((), replace(evidence, past=past)))


def runs_on_deleted_data(context: ClusterContext) -> bool:
    """Tell whether a local member still runs although its data directory was deleted.

    Members on other hosts are not checked: a login to each would make `status` slow.
    """
    if not context.wanted.abilities.lives_in_its_folder:
        return False
    from etcdpilot.hosts.processes import any_has_deleted_data

    return any_has_deleted_data([member.paths.data for member in context.wanted.members])


async def has_faulty_objects(status: Status, context: ClusterContext) -> bool:
    """Tell whether a claim may be missing or being deleted, or the client Service broken."""
    if status.is_missing or not context.wanted.abilities.provisions_volumes:
        return False
    from etcdpilot.workflows.doctor.pod_claims import may_cut_off_clients, may_lack_claims

    claims = may_lack_claims(context.wanted, status.quorum.voters)
    return any(await asyncio.gather(claims, may_cut_off_clients(context.wanted)))


async def judged_external_cluster(config: ClientConfig, name: str, meanwhile: Meanwhile) -> Status:
    """Return the status of a cluster without a file, with doctor's findings if it gives cause.

    `meanwhile` gets an unhealthy status at once, before the slower diagnosis begins.
    """
    since = datetime.now(UTC)
    status, has_signs = await asyncio.gather(
        status_of_external_cluster(config, name), hosts_show_signs(config)
    )
    if status.id:
        state = StateFolder(config.state or root_without_file(status.id))
        status = with_running_change(status, state, since)
        has_signs = has_signs or await has_lost_writes(status, config, state)
    has_logs = has_signs or (bool(config.installed) and not status.healthy)
    has_peers = any("," in member.options.get("initial-cluster", "") for member in config.installed)
    is_alone = len(status.members) == 1 and (has_peers or len(config.urls) > 1)
    if not (has_logs or is_alone or gives_cause(status)):
        status, is_certificate_due = status_certificates.check_external(status, config)
        if not is_certificate_due:
            return status
    from etcdpilot.workflows.doctor.external import diagnose_external_cluster

    read_status = partial(status_of_external_cluster, config, name)
    diagnose = partial(diagnose_external_cluster, config, name, effort=Effort.NONE)
    return await diagnosed(status, read_status, diagnose, meanwhile)


async def hosts_show_signs(config: ClientConfig) -> bool:
    """Tell whether a quick check of the members' hosts shows a reason for a full diagnosis.

    Such reasons are signs of a fault on a host, a failing health check, and a closed client port.
    """
    if not config.installed:
        return False
    from etcdpilot.workflows.change.failed_starts import locate_member, shows_signs

    checks = [shows_signs(each.machine.run, locate_member(each)) for each in config.installed]
    return any(await asyncio.gather(*checks, keeps_clients_away(config)))


async def keeps_clients_away(config: ClientConfig) -> bool:
    """Tell whether a member fails its health check, or its client port is closed to other hosts."""
    if any(member.fails_its_check for member in config.installed):
        return True
    if not any(member.machine.login for member in config.installed):
        return False
    from etcdpilot.workflows.doctor.firewalls import try_configured_ports

    return any(each.reach.is_closed for each in await try_configured_ports(config.installed))


def seems_misled(status: Status, context: ClusterContext) -> bool:
    """Tell whether the cluster file or the state of this machine may be outdated.

    The signs are members that differ from the file, or that listen and give this machine no answer.
    Only then are the hosts asked.
    """
    if status.healthy or status.inquiry is None or status.observed is None:
        return False
    if not isinstance(status.observed.members, Known):
        return any(each.client_port.accepts for each in status.inquiry.signs.values())
    listed: set[str] = set()
    for entry in status.observed.members.value:
        listed.update(entry.peer_urls)
    wanted: set[str] = set()
    for member in context.wanted.members:
        wanted.update(member.advertise_peer_urls)
    return listed != wanted or status.id != context.identity.cluster_id


def as_misled(status: Status) -> Status:
    """Mark the status as that of an outdated machine, which cannot tell that a member has failed.

    Members that do not seem to work are shown as unreachable.
    """
    rows = []
    for row in status.members:
        rows.append(row if row.works else replace(row, state=Standing.UNSEEN.word, works=None))
    return replace(status, members=tuple(rows), is_misled=True)


def gives_cause(status: Status) -> bool:
    """Tell whether the status shows something that only a full diagnosis can explain.

    That is an outdated machine, an overdue backup, answers that disagree, an alarm, a returned
    member, no quorum, or another fault. A minority of voters that merely time out does not count,
    nor does a cluster that is not built.
    """
    if status.is_missing or status.is_misled:
        return status.is_misled
    if status.backups is not None and status.backups.overdue and status.backups.newest:
        return True
    if status.healthy:
        return status.is_bad or status.fails_leases or answers_disagree(status)
    if status.alarms or status.returned or not status.quorum.holds:
        return True
    failed = [row for row in status.members if not row.is_fine]
    return not failed or not all(times_out(row, status) for row in failed)


def answers_disagree(status: Status) -> bool:
    """Tell whether members name different leaders, or different revisions for one log entry."""
    statuses = status.observed.statuses if status.observed else ()
    answers = [answer.value for _, answer in statuses if isinstance(answer, Known)]
    leaders = {answer.leader for answer in answers}
    positions = {
        (answer.raft_applied_index, answer.revision)
        for answer in answers
        if answer.raft_applied_index
    }
    indexes = {index for index, _ in positions}
    return len(leaders) > 1 or len(indexes) < len(positions)


def times_out(row: MemberRow, status: Status) -> bool:
    """Tell whether the member of this row is a voter that hangs, or whose host is silent."""
    if status.inquiry is None or row.name not in status.inquiry.signs or not row.is_voter:
        return False
    signs = status.inquiry.signs[row.name]
    if status.inquiry.standings[row.name] is Standing.SILENT and signs.peer_port is Port.RESPONDS:
        return False  # it runs, and has a fault that can be found
    is_silent = status.inquiry.standings[row.name] in (Standing.SILENT, Standing.HIDDEN)
    return is_silent and signs.client_port in (Port.HANGS, Port.NO_CONNECTION)


def with_explained_silence(status: Status, diagnosis: Diagnosis) -> Status:
    """Show members as unreachable instead of leaderless, where the diagnosis has found that.

    To `status` alone, a mute client port suggests a missing leader.
    """
    voters, rows = standings_of_voters(diagnosis.evidence), []
    for row in status.members:
        state = voters.get(row.name, Standing.NO_LEADER)
        if row.state == Standing.NO_LEADER.word and state in (Standing.SILENT, Standing.UNSEEN):
            mute = ("its client port does not answer",)
            row = replace(row, state=state.word, works=state.works, errors=mute)
            status = replace(status, quorum=diagnosis.quorum)
        rows.append(row)
    return replace(status, members=tuple(rows))


async def diagnosed(
    status: Status,
    read_status: Callable[[], Awaitable[Status]],
    diagnose: Callable[[], Awaitable[Diagnosis]],
    meanwhile: Meanwhile,
) -> Status:
    """Run the diagnosis, and return the status with its findings.

    A diagnosis waits for an election. If members have recovered in that time, the status is read
    again. If the diagnosis fails, the status says why.
    """
    may_be_electing = status.quorum.may_be_electing
    if not (status.healthy or may_be_electing):
        meanwhile(status)
    try:
        diagnosis = await diagnose()
        has_recovered = diagnosis.quorum.is_complete and not status.quorum.is_complete
        if has_recovered or (may_be_electing and diagnosis.quorum.holds):
            status = await read_status()
        elif may_be_electing:
            status = with_explained_silence(status, diagnosis)
        status = replace(status, change=status.change or diagnosis.change)
        return replace(status.judged_by(diagnosis.findings), diagnosis=diagnosis)
    except EtcdpilotError as error:  # such as a damaged record that the members do not need
        return replace(status, undiagnosed=error.what)
