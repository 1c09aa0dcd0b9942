"""Examines the logs, processes, data and full disks of members, each only where there is cause.

A member that works gets only a quick check, unless it has just started or that check shows signs of
a fault.
"""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.hosts.data_directory.disk_usage", "etcdpilot.workflows.change.room"]

import asyncio
from contextlib import suppress
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import examination_of, is_restarting
from etcdpilot.diagnosing.faults.start_faults import has_run_less, member_for
from etcdpilot.diagnosing.members.host_rules import short_of_space
from etcdpilot.diagnosing.members.peer_rules import may_be_reconnecting
from etcdpilot.diagnosing.thresholds import JUST_STARTED, MANY_RESTARTS
from etcdpilot.hosts.data_directory.disk_usage import disk_use
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.starts import Probe, StartEvidence
from etcdpilot.model.spec.embedded_etcd import Embedded
from etcdpilot.model.state.installed import LogSource
from etcdpilot.model.state.unfinished_operations import OperationKind
from etcdpilot.workflows.change.member_copies import is_in_doubt, with_copies
from etcdpilot.workflows.change.member_locations import look_for_signs
from etcdpilot.workflows.change.room import MeasuredMember, fillers_of
from etcdpilot.workflows.doctor.look import Look
from etcdpilot.workflows.doctor.past_data_probes import note_detached
from etcdpilot.workflows.doctor.reached_members import ReachedMember, reached_members

if TYPE_CHECKING:
    from etcdpilot.drivers.driver_interface import Driver
    from etcdpilot.model.reports.disk_room import DiskFillers

SEARCH_SECONDS = 20.0


async def failed_starts(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Add what the hosts show of the members that fail, restart, or show signs of a fault.

    Nothing is examined during a change or a restore, when a member may be down for a moment. Of a
    cluster that has not formed, only crashes are judged, and the other logs are just shown.
    """
    desired = evidence.desired
    if desired and (desired.is_changing or desired.restoring):
        return evidence
    is_new = desired is not None and not desired.exists
    open_work = [each.kind for each in desired.unfinished] if desired else []
    if is_new and OperationKind.FIRST_START not in open_work:
        return evidence
    members = reached_members(look.context, evidence)
    of_members, of_servers = await asyncio.gather(
        asyncio.gather(*(examine_as_needed(member, evidence, look) for member in members)),
        asyncio.gather(*map(check_server, members)),
    )
    starts = tuple(filter(None, of_members))
    evidence = replace(evidence, servers=tuple(filter(None, of_servers)))
    if is_new:  # only why its first start fails; nothing is known to be lost
        crashed = tuple(x for x in starts if x.log_report.crash)
        blocks = (each.block for each in starts if each not in crashed)
        evidence, starts = replace(evidence, first_starts=tuple(filter(None, blocks))), crashed
    evidence = with_starts(evidence, starts)
    if look.own:
        note_detached(evidence, look.own.state)
    return evidence


async def examine_as_needed(
    member: ReachedMember, evidence: ClusterEvidence, look: Look
) -> StartEvidence | None:
    """Examine a member that gives cause, and check any other quickly. Of a pod, read the log."""
    if is_left_out(member, evidence):
        return None
    before = look.earlier.evidence.starts if look.earlier else ()
    earlier = next((each for each in before if each.location == member.place), None)
    if gives_cause(member, evidence):
        if member.run:
            return await examine(member, earlier)
        return await look_at_log(member.driver) if member.driver else None
    # The driver of a local member has seen all that the quick check would.
    uses_ssh = look.context.wanted.abilities.uses_ssh
    if member.host and not (uses_ssh or member.host.runs_on_deleted_data):
        return None
    return await check_quickly(member, earlier)


def is_left_out(member: ReachedMember, evidence: ClusterEvidence) -> bool:
    """Tell whether its host has no service for it, data from before a restore, or a stranger's."""
    host = member.host
    if host is None:
        return False
    is_new = evidence.desired is not None and not evidence.desired.exists
    has_old_data = host.data.cluster_id in {each.cluster_id for each in evidence.returned}
    return member.log is None or has_old_data or (is_new and not isinstance(host.marker, Known))


def gives_cause(member: ReachedMember, evidence: ClusterEvidence) -> bool:
    """Tell whether it fails, or has just started and may keep restarting.

    One that was found also does if it has the name of another, or is alone although it names peers.
    """
    has_just_started = has_run_less(JUST_STARTED, member_for(member.place, evidence), evidence)
    if member.installed is None:
        restarts = member.host.service.restarts if member.host else 0
        return not member.works or (has_just_started and restarts >= MANY_RESTARTS)
    is_alone = len(evidence.member_list) == 1 and len(member.installed.urls("initial-cluster")) > 1
    has_namesake = sum(each.name == member.place.name for each in evidence.installed) > 1
    return not member.works or has_just_started or is_alone or has_namesake


async def check_server(member: ReachedMember) -> StartEvidence | None:
    """Check the unit of RKE2, which can fail while the pod of its etcd works."""
    etcd = member.installed
    if not (etcd and isinstance(etcd.manager, Embedded) and member.works) or etcd.log.unit:
        return None
    of_unit = replace(member.place, log=LogSource(etcd.manager.unit))
    return await check_quickly(replace(member, place=of_unit), None)


async def check_quickly(
    member: ReachedMember, earlier: StartEvidence | None
) -> StartEvidence | None:
    """Check a working member, and examine it only if it shows signs of a fault.

    Return None without such signs, and evidence with an unknown log and data if the check fails.
    Old crashes in its log are ignored, because they are over.
    """
    signs = await look_for_signs(member.run, member.place) if member.run else Known(False)
    if isinstance(signs, Unknown):
        return StartEvidence(member.place, signs, signs, failed_probes=frozenset({Probe.HOST}))
    if not signs.value:
        return None
    examination = await examine(member, earlier)
    if not isinstance(examination.log, Known):
        return examination
    log = replace(examination.log.value, repeated=None, waiting=None)
    return replace(examination, log=Known(log))


async def examine(member: ReachedMember, earlier: StartEvidence | None) -> StartEvidence:
    """Read a member's log and process on its host, and also its data if it does not work."""
    from etcdpilot.observing.starts import failed_starts

    assert member.run is not None
    with_data = not member.works
    return await failed_starts.examine(
        member.run, member.place, with_data=with_data, earlier=earlier
    )


async def look_at_log(driver: Driver) -> StartEvidence:
    """Examine only the log of a member in a pod.

    Reading its data takes a pod of ours, and `doctor` creates none.
    """
    from etcdpilot.observing.starts.log_endings import log_report, plain_lines

    asked, data = driver.member_location(), Unknown("only a recovery reads the volume of a pod")
    try:
        host = await driver.inspect(log=True)
    except HostFailed as error:
        failure = Unknown(error.what.removesuffix("."))
        return StartEvidence(asked, failure, data, failed_probes=frozenset({Probe.LOG}))
    log = log_report(plain_lines("\n".join(host.service.log_tail)))
    return StartEvidence(asked, Known(log), data, runs=host.runs)


def with_starts(evidence: ClusterEvidence, starts: tuple[StartEvidence, ...]) -> ClusterEvidence:
    """Add the examinations of logs and data to the evidence.

    A member that does not answer also gets the count of connections that its host has seen, unless
    it is suspended or waits for a quorum.
    """
    evidence, members = replace(evidence, starts=starts), []
    for member in evidence.members:
        examination = examination_of(member, evidence)
        if (
            examination
            and examination.connections
            and not (member.answers or lets_clients_queue(examination))
        ):
            member = replace(member, connections=examination.connections)
        members.append(member)
    return replace(evidence, members=tuple(members))


def lets_clients_queue(examination: StartEvidence) -> bool:
    """Tell whether a member is suspended or waits for a quorum, so that connections pile up.

    Then many connections are the consequence of its silence, and not the cause.
    """
    return bool(examination.resume) or examination.log_report.awaits_quorum


def has_met_restart(evidence: ClusterEvidence) -> bool:
    """Tell whether a member was restarting or reconnecting while the evidence was collected.

    A restart during one of our own changes does not count.
    """
    if evidence.is_changing:
        return False
    is_any_restarting = any(is_restarting(each, evidence) for each in evidence.members)
    return is_any_restarting or may_be_reconnecting(evidence)


async def copies(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Compare the members' data, if it may have diverged.

    Only a repair that compares thoroughly creates pods to read volumes.
    """
    if not is_in_doubt(evidence):
        return evidence
    reads_volumes = look.is_for_repair and bool(look.effort)
    return await with_copies(evidence, look.connection, look.own, reads_volumes=reads_volumes)


async def fillers(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Search the disks that are short of space, and add to the evidence what fills them.

    If recent evidence has searched the same disks, its result is used instead.
    """
    names, recent = short_of_space(evidence), look.recent
    if recent is not None and names == dict(recent.fillers).keys():
        return replace(evidence, fillers=recent.fillers)
    members = [x for x in reached_members(look.context, evidence) if x.place.name in names]
    pairs = zip(members, await asyncio.gather(*map(search_disk, members)), strict=True)
    return replace(evidence, fillers=tuple((x.place.name, each) for x, each in pairs if each))


async def search_disk(member: ReachedMember) -> DiskFillers | None:
    """List what fills the fuller one of a member's data and WAL disks. None if that fails."""
    run, place = member.run, member.place
    with suppress(HostFailed, TimeoutError):
        async with asyncio.timeout(SEARCH_SECONDS):
            if run and isinstance(use := await disk_use(run, place), Known):
                disk = min(use.value.data, use.value.wal, key=lambda each: each.free)
                return await fillers_of(disk, [MeasuredMember(run, place, use.value)])
    return None
