"""Collects the symptoms of the members of a cluster file."""

from collections.abc import Sequence
from copy import replace

from etcdpilot.diagnosing.faults.matched_members import MatchedMember
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.code_names import TLS_PREFIX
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
from etcdpilot.planning.commands.recover_quorum import members_with_former_data
from etcdpilot.planning.converge.members import voting
from etcdpilot.planning.converge.membership import is_added_by_others
from etcdpilot.planning.converge.returned import returned_names
from etcdpilot.planning.repair.faults import faults_in
from etcdpilot.planning.repair.symptoms import ClusterSymptoms, MemberSymptoms, PlatformTraits
from etcdpilot.rendering.pods import STATEFUL_SET_FILE, placement
from etcdpilot.workflows.repair.interface import Attempts
from etcdpilot.workflows.repair.symptoms import cluster_symptoms, member_symptoms


def own_symptoms(
    diagnosis: Diagnosis,
    inputs: PlanningInput,
    operations: Sequence[OpenOperation],
    attempts: Attempts,
) -> ClusterSymptoms:
    """Collect the symptoms of a cluster with a cluster file, for the classifier."""
    names = sorted(relevant_names(inputs))
    members = {name: own_member(name, diagnosis, inputs, attempts) for name in names}
    voters = inputs.observed.membership.voters
    for name in (*returned_names(inputs), *(member.name for member in diagnosis.evidence.returned)):
        if name not in voters and retired(name) not in voters:
            members[name] = MemberSymptoms(name, Seat.OUT, is_superseded=True)
    quorum = inputs.observed.membership.quorum
    if not quorum.holds:  # a rebuild must know of every host that may run an old member
        for name in sorted(silent_hosts(inputs) - members.keys()):
            members[name] = MemberSymptoms(name, Seat.OUT, is_unreachable=True)
    restore = next((operation.restore for operation in operations if operation.restore), None)
    return replace(
        cluster_symptoms(diagnosis, members.values()),
        has_quorum=quorum.holds,
        traits=PlatformTraits(has_records=True),
        can_spare_member=quorum.is_complete and quorum.tolerance > 0,
        put_back=tuple(members_with_former_data(inputs)),
        has_bad_certificates=any(
            finding.rule.startswith(TLS_PREFIX) for finding in faults_in(diagnosis)
        ),
        is_rebuilding=restore is not None,
        lost=restore.lost if restore else (),
        is_rescuing=any(operation.kind is OperationKind.RESCUE for operation in operations),
    )


def relevant_names(inputs: PlanningInput) -> set[str]:
    """Name the members that a repair considers: those of the member list and the cluster file.

    The successor of a moving member counts if it is listed, or once that member has left the list.
    While that member still votes, it also counts if its host is silent, or it has joined and was
    removed again.
    """
    wanted, listed = inputs.wanted, inputs.observed.membership.names
    without_predecessor = {name for name in wanted.names if retired(name) not in listed}
    moving = {plain_name(name) for name in wanted.former_names if name in voting(inputs.observed)}
    stalled_successors = wanted.names & moving & (silent_hosts(inputs) | with_removed_data(inputs))
    return {*listed, *without_predecessor, *stalled_successors}


def own_member(
    name: str, diagnosis: Diagnosis, inputs: PlanningInput, attempts: Attempts
) -> MemberSymptoms:
    """Collect the symptoms of one member, from the diagnosis and from what the planner knows."""
    evidence, members = diagnosis.evidence, inputs.observed.membership
    seat = Seat.LEARNER if name in members.learners else Seat.OUT
    if name in members.voters or not members.voters:  # with kubeadm, no list may be recorded
        seat = Seat.VOTER
    place = data.host_name(name, inputs.observed)
    failed = next((member for member in failed_members(evidence) if member.name == place), None)
    matched = MatchedMember(name, seat, members.standing_of(name), failed=failed)
    member = member_symptoms(matched, diagnosis, attempts)
    is_unasked = seat is Seat.LEARNER and is_added_by_others(name, inputs)  # by plans
    answers = any(member.name == name and member.answers for member in evidence.members)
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
    """Tell whether a member that is down cannot start with its data, by the planner's facts.

    That is so if its data is lost or cannot start, or lists an old address while all members have
    new ones. For a leaving member, a crash on its data counts too: a diagnosis does not read those
    logs.
    """
    if name in data.lost_data(inputs) or not data.can_start(name, inputs.observed):
        return True
    if any(new_address_refusals(inputs)) and name in moved_members(inputs):
        return True
    host = inputs.observed.reachable[data.host_name(name, inputs.observed)]
    if name in inputs.wanted.names:
        return False
    crash = log_report(host.service.log_tail).crash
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
    """Name the members whose hosts are unreachable, or whose pods no node takes.

    During a rollout, such a pod counts only if its placement is known to be unchanged, because the
    change may be at fault. It always counts if other members run without a quorum.
    """
    observed, hosts = inputs.observed, inputs.observed.reachable
    may_be_change = observed.membership.quorum.holds or not any(
        each.runs for each in hosts.values()
    )
    stranded = [name for name, host in hosts.items() if host.is_stranded]
    rollout = inputs.recorded.rollout
    if rollout and may_be_change:
        stranded = [
            name for name in stranded if keeps_placement(rollout.changed.get(name), hosts[name])
        ]
    return {*observed.without_silent_nodes().unreachable, *stranded}


def keeps_placement(change: ChangedMember | None, host: HostObservation) -> bool:
    """Tell whether a pod is known to ask the same of a node as before the change."""
    if not (change and host.pod) or host.pod.is_outdated:
        return False
    for old in change.files:
        new = host.file(old.path)
        if new and old.path.endswith(STATEFUL_SET_FILE):
            return placement(old.text) == placement(new.text)
    return False
