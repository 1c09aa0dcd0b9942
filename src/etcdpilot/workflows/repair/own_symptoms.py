"""Collects the symptoms of the members of a cluster file."""

from collections.abc import Sequence
from dataclasses import replace

from etcdpilot.diagnosing.matched_members import MatchedMember
from etcdpilot.diagnosing.start_faults import failed_members
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.codes.names import TLS_PREFIX
from etcdpilot.model.member_refs import MemberRole, plain_name, retired, role_of
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.repair_picture import Seat
from etcdpilot.model.reports.diagnosis import Diagnosis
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
from etcdpilot.planning.repair.symptoms import ClusterSymptoms, MemberSymptoms, PlatformTraits
from etcdpilot.rendering.pods import STATEFUL_SET_FILE, placement
from etcdpilot.workflows.repair.interface import Attempts
from etcdpilot.workflows.repair.symptoms import cluster_symptoms, faults_in, member_symptoms


def own_symptoms(
    diagnosis: Diagnosis,
    inputs: PlanningInput,
    operations: Sequence[OpenOperation],
    attempts: Attempts,
) -> ClusterSymptoms:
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
            members[name] = MemberSymptoms(name, Seat.OUT, is_superseded=True)
    quorum = inputs.observed.membership.quorum
    if not quorum.holds:  # a rebuild must know of every host that may run an old member
        for name in sorted(silent_hosts(inputs) - members.keys()):
            members[name] = MemberSymptoms(name, Seat.OUT, is_unreachable=True)
    restore = next((each.restore for each in operations if each.restore), None)
    return replace(
        cluster_symptoms(diagnosis, members.values()),
        has_quorum=quorum.holds,
        traits=PlatformTraits(has_records=True),
        can_spare_member=quorum.is_complete and quorum.tolerance > 0,
        put_back=tuple(with_former_id(inputs)),
        has_bad_certificates=any(each.rule.startswith(TLS_PREFIX) for each in faults_in(diagnosis)),
        is_rebuilding=restore is not None,
        lost=restore.lost if restore else (),
        is_rescuing=any(each.kind is OperationKind.RESCUE for each in operations),
    )


def own_member(
    name: str, diagnosis: Diagnosis, inputs: PlanningInput, attempts: Attempts
) -> MemberSymptoms:
    evidence, members = diagnosis.evidence, inputs.observed.membership
    seat = Seat.LEARNER if name in members.learners else Seat.OUT
    if name in members.voters or not members.voters:  # with kubeadm, no list may be recorded
        seat = Seat.VOTER
    place = data.host_name(name, inputs.observed)
    failed = next((each for each in failed_members(evidence) if each.name == place), None)
    seen = MatchedMember(name, seat, members.standing_of(name), failed=failed)
    member = member_symptoms(seen, diagnosis, attempts)
    is_unasked = seat is Seat.LEARNER and is_added_by_others(name, inputs)  # by plans
    answers = any(each.name == name and each.answers for each in evidence.members)
    is_silent = place in silent_hosts(inputs) or place not in inputs.observed.reachable
    is_idle_here = not (is_silent or member.works)
    return replace(
        member,
        works=member.works or (is_unasked and answers),
        stays=name in inputs.wanted.names,
        is_retired=role_of(name) is MemberRole.RETIRED,
        is_held=name in dict(evidence.stops),
        is_unreachable=is_silent,
        is_spoiled=member.is_spoiled or (is_idle_here and is_unusable(name, inputs)),
        crashes_on_data=member.is_spoiled,
    )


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
