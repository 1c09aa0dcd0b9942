"""Classifies the members of a cluster file for the table."""

from collections.abc import Sequence
from dataclasses import replace

from etcdpilot.diagnosing.start_faults import failed_members
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.member_refs import MemberRole, plain_name, retired, role_of
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.repair_picture import (
    Data,
    HostState,
    MemberPicture,
    Picture,
    Seat,
    ServiceState,
)
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.state.member_state import Standing
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.operations import OpenOperation, OperationKind
from etcdpilot.model.state.rollout import ChangedMember
from etcdpilot.observing.starts.log_endings import log_report
from etcdpilot.planning.checks import data
from etcdpilot.planning.checks.scattered import moved_members, new_address_refusals
from etcdpilot.planning.commands.recover_quorum import with_former_id
from etcdpilot.planning.converge.members import voting
from etcdpilot.planning.converge.membership import is_added_by_others
from etcdpilot.planning.converge.returned import returned_names
from etcdpilot.rendering.pods import STATEFUL_SET_FILE, placement
from etcdpilot.workflows.repair.interface import Attempts
from etcdpilot.workflows.repair.symptoms import (
    blocks_rejoin,
    compared_data,
    idle_service,
    picture_with,
)


def own_picture(
    diagnosis: Diagnosis,
    inputs: PlanningInput,
    operations: Sequence[OpenOperation],
    attempts: Attempts,
) -> Picture:
    """A successor counts only once the member that it replaces has left, or if it has joined,
    was removed again, or its host is silent."""
    listed = inputs.observed.membership.names
    names = listed | {name for name in inputs.wanted.names if retired(name) not in listed}
    moving = {
        plain_name(each) for each in inputs.wanted.former_names if each in voting(inputs.observed)
    }
    names |= inputs.wanted.names & moving & (silent_hosts(inputs) | with_removed_data(inputs))
    members = {name: own_member(name, diagnosis, inputs, attempts) for name in sorted(names)}
    voters = inputs.observed.membership.voters
    for name in (*returned_names(inputs), *(each.name for each in diagnosis.evidence.returned)):
        if name not in voters and retired(name) not in voters:
            members[name] = MemberPicture(
                name, HostState.UP, ServiceState.DOWN, Data.SUPERSEDED, Seat.OUT
            )
    has_quorum = inputs.observed.membership.quorum.holds
    if not has_quorum:  # a rebuild must know of every host that may run an old member
        for name in sorted(silent_hosts(inputs) - members.keys()):
            members[name] = MemberPicture(
                name, HostState.SILENT, ServiceState.DOWN, Data.UNKNOWN, Seat.OUT
            )
    picture = picture_with(diagnosis, members.values())
    restore = next((each.restore for each in operations if each.restore), None)
    is_rescuing = any(each.kind is OperationKind.RESCUE for each in operations)
    is_rescuing &= not (has_quorum and picture.names(lambda x: x.data is Data.UNUSABLE))
    return replace(
        picture.with_lost(restore.lost if restore else ()),
        has_quorum=has_quorum,
        is_rebuilding=restore is not None,
        is_expired=picture.is_expired or is_rescuing,
    )


def keeping_put_back(picture: Picture, inputs: PlanningInput, named: Sequence[object]) -> Picture:
    """Keep the data from before a restore that `--member` names, instead of setting it aside.

    People undo a restore by renaming the old data back. That is no choice between histories: the
    restore has had the consent to give this data up, and the other side may be gone.
    """
    contested = {name for history in picture.histories for name in history}
    for name in with_former_id(inputs):
        if name in named and name not in contested and not picture.is_rebuilding:
            everyone = [each.name for each in picture.members]
            return replace(picture.giving_up(everyone), histories=(), kept=name)
    return picture


def own_member(
    name: str, diagnosis: Diagnosis, inputs: PlanningInput, attempts: Attempts
) -> MemberPicture:
    wanted, members = inputs.wanted, inputs.observed.membership
    seat = Seat.LEARNER if name in members.learners else Seat.OUT
    if name in members.voters or not members.voters:  # with kubeadm, no list may be recorded
        seat = Seat.VOTER
    member = MemberPicture(
        name, HostState.UP, ServiceState.WORKS, Data.SOUND, seat, name in wanted.names
    )
    place, standing = data.host_name(name, inputs.observed), members.standing_of(name)
    failed = next((x for x in failed_members(diagnosis.evidence) if x.name == place), None)
    if seat is not Seat.OUT and standing.works:
        can_be_spared = members.quorum.is_complete and members.quorum.tolerance > 0
        if not (failed and failed.is_spoiled and can_be_spared):  # it works between its crashes
            return member
    is_unasked = seat is Seat.LEARNER and is_added_by_others(name, inputs)  # by plans
    if is_unasked and any(x.name == name and x.answers for x in diagnosis.evidence.members):
        return member
    is_held = name in dict(diagnosis.evidence.stops)
    is_silent = place in silent_hosts(inputs) or place not in inputs.observed.reachable
    if members.quorum.holds and role_of(name) is MemberRole.RETIRED:  # the user has given it up
        return member._replace(service=ServiceState.FAILS)
    if standing is Standing.NEVER_STARTED and not (member.stays or members.quorum.holds):
        return member._replace(service=ServiceState.DOWN, data=Data.UNUSABLE)
    if is_silent and not (is_held and members.quorum.holds):
        return member._replace(host=HostState.SILENT, service=ServiceState.DOWN, data=Data.UNKNOWN)
    if failed and failed.seen.unmounted:
        return member._replace(service=ServiceState.STUCK, data=Data.UNKNOWN)
    service = idle_service(name, standing, diagnosis, attempts)
    if not is_silent and (is_unusable(name, inputs) or (failed and failed.is_spoiled)):
        is_held |= failed is not None and blocks_rejoin(failed)
        member = member._replace(data=Data.UNUSABLE)
    elif member.stays and seat is Seat.VOTER:  # the gate compares what a former member has left
        member = member._replace(data=compared_data(name, diagnosis.evidence))
    return member._replace(service=ServiceState.STUCK if is_held else service)


def is_unusable(name: str, inputs: PlanningInput) -> bool:
    """Tell what a diagnosis leaves out. It does not read the logs of members that are leaving."""
    if name in data.lost_data(inputs) or not data.can_start(name, inputs.observed):
        return True
    if any(new_address_refusals(inputs)) and name in moved_members(inputs):
        return True
    host = inputs.observed.reachable[data.host_name(name, inputs.observed)]
    crash = None if name in inputs.wanted.names else log_report(host.service.log_tail).crash
    return crash is not None and crash.fault.spoils_data


def with_removed_data(inputs: PlanningInput) -> set[str]:
    """Name the hosts with the data of a removed member, such as a learner during NOSPACE."""
    listed = {as_hex(entry.id) for entry in inputs.entries.values()}
    return {
        name
        for name, host in inputs.observed.reachable.items()
        if host.data.cluster_id == inputs.recorded.cluster_id
        and host.data.member_id not in ("", *listed)
    }


def silent_hosts(inputs: PlanningInput) -> set[str]:
    """Include the pods that no node takes, unless a change may be at fault."""
    observed, hosts = inputs.observed, inputs.observed.reachable
    may_be_change = observed.membership.quorum.holds or not any(x.runs for x in hosts.values())
    stranded = [name for name, host in hosts.items() if host.is_stranded]
    if (rollout := inputs.recorded.rollout) and may_be_change:
        stranded = [x for x in stranded if keeps_placement(rollout.changed.get(x), hosts[x])]
    return {*observed.without_silent_nodes().unreachable, *stranded}


def keeps_placement(change: ChangedMember | None, host: HostObservation) -> bool:
    """Tell whether a pod is known to ask the same of a node as before the change."""
    for old in change.files if change and host.pod and not host.pod.is_outdated else ():
        if old.path.endswith(STATEFUL_SET_FILE) and (new := host.file(old.path)):
            return placement(old.text) == placement(new.text)
    return False
