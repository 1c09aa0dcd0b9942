"""Repairs lost members before a change that waits in the cluster file.

A restart, an upgrade or a change of TLS may be refused while a member is lost. With one lost
member, its replacement comes first in the plan, and makes the rest safe. With several, the repair
of each would be refused because of the others. So the plan is cut down to the removals, which pass
the general checks on their own, and the rest is planned afterwards: each command gets one member
further. Nothing is gained by a join before that, because etcd adds no member while a voter is down.
"""

from collections.abc import Iterable
from copy import replace

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Remedy
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.member_refs import MemberRole, plain_name, retired, role_of
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import Directory, TlsMode
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.steps.member_steps import MoveLeader, PromoteLearner, RemoveMember
from etcdpilot.model.steps.steps import Step
from etcdpilot.planning.checks.data_checks import crashing_members, lost_data
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.checks.running_releases import running_releases
from etcdpilot.planning.checks.version_checks import version_refusals
from etcdpilot.planning.converge.encryption import (
    PeerScheme,
    needs_tls_migration,
    peer_schemes,
    tls_migration_refusals,
)
from etcdpilot.planning.converge.member_changes import leave
from etcdpilot.planning.converge.membership_refusals import removal_warnings

WHOLE = "whole"  # if waived, a plan may end with its repair although the rest would be safe
REPAIR_FIRST = "These steps only deal with members that are down or missing. The other changes are planned afterwards."


def repair_first(refused: Plan, inputs: PlanningInput) -> Plan:
    """Cut a refused or doomed plan down to the removal of its dead members, to come first.

    A plan is doomed if it would start a crashing member. It is cut only if the cluster has a
    quorum, and the removals pass the general checks. Failing that, a refused change of release or
    TLS that blocks a repair gets advice on which edit to revert. Any other plan is returned as it
    is.
    """
    if not (inputs.has_formed and inputs.has_quorum):
        return refused
    # An alarm stops all other changes, and NOSPACE is not repaired while a member is down.
    is_blocked = refused.refusals and (lost_members(inputs) or inputs.observed.etcd.alarms)
    would_fail = not refused.refusals and crashing_members(inputs) - lost_data(inputs).keys()
    steps = removals(inputs) if is_blocked or would_fail else ()
    if steps and (repair := as_first_part(steps, inputs)):
        return repair

    waiting = members_to_repair(inputs)
    if not (refused.refusals and waiting):
        return refused
    present = settings_to_take_back(inputs)
    if not present:
        return refused
    first, *others = refused.refusals
    remedy = Remedy(first.remedy, advice_to_revert(waiting, present, inputs))
    facts = first.facts | {"present": first.facts.get("present", {}) | present}
    return replace(refused, refusals=(replace(first, remedy=remedy, facts=facts), *others))


def without_failed_successors(inputs: PlanningInput) -> Plan | None:
    """Plan to remove new members that cannot start, while those that they replace still work.

    That loses nothing, and the quorum gets no larger. The next plan lets them rejoin. Returns None
    if there are no such members or no quorum, or if the removal would be refused.
    """
    observed = inputs.observed
    crashing = {name for name, host in observed.reachable.items() if host.is_between_crashes}
    failed = crashing.union(lost_data(inputs))
    steps = [
        RemoveMember(
            name, as_hex(entry.id), because="it failed before the member that it replaces had left"
        )
        for name, entry in inputs.entries.items()
        if name in failed
        and observed.membership.is_voting(retired(name))
        and observed.membership.state_of(name) in (MemberState.DOWN, MemberState.ADDED)
    ]
    return as_first_part(tuple(steps), inputs) if steps and inputs.has_quorum else None


def before_other_removals(steps: Iterable[Step], inputs: PlanningInput) -> Plan | None:
    """Plan only the steps before the first removal of a working voter that nothing replaces.

    That removal needs a confirmation which only `apply` takes, and `apply` is refused until the
    repair is done. Returns None without such a removal, or if the steps before it are refused or
    repair nothing: they neither promote a learner nor remove a member that is down.
    """
    head: list[Step] = []
    for step in steps:
        if isinstance(step, RemoveMember) and is_given_up(step.member, inputs):
            break
        head.append(step)
    else:
        return None
    if head and isinstance(head[-1], MoveLeader):
        head.pop()
    if not any(
        isinstance(each, PromoteLearner)
        or (isinstance(each, RemoveMember) and each.member in leaving_down(inputs))
        for each in head
    ):
        return None
    return as_first_part(tuple(head), inputs)


def as_first_part(steps: tuple[Step, ...], inputs: PlanningInput) -> Plan | None:
    """Plan only these steps, and leave the rest to a new plan. Return None if they are refused."""
    repair = plan_of(inputs, steps, warnings=(*removal_warnings(inputs, steps), REPAIR_FIRST))
    return None if repair.refusals else replace(repair, continues=True)


def is_given_up(name: str, inputs: PlanningInput) -> bool:
    """Tell whether removing this member gives up a working voter that no other one replaces."""
    is_running = inputs.observed.membership.is_voting(name)
    return is_running and role_of(name) is not MemberRole.RETIRED


def lost_members(inputs: PlanningInput) -> tuple[str, ...]:
    """Name the cluster file's voters that are down, with an unreachable host or unusable data."""
    observed, without_data = inputs.observed, lost_data(inputs)
    return tuple(
        member.name
        for member in inputs.wanted.members
        if observed.membership.is_down(member.name)
        and (member.name in observed.unreachable or member.name in without_data)
    )


def leaving_down(inputs: PlanningInput) -> tuple[str, ...]:
    """Name the voters and learners that are down, and are to be removed or replaced."""
    states = inputs.observed.membership.states
    return tuple(
        name
        for name, state in states
        if state in (MemberState.DOWN, MemberState.ADDED) and name not in inputs.wanted.names
    )


def removals(inputs: PlanningInput) -> tuple[Step, ...]:
    """Return the steps that remove the members which are down and no longer wanted.

    A voter that is down only raises the quorum, so it can leave whatever else is refused. One that
    is replaced stays if no successor could join, which is so during a change of TLS.
    """
    may_join = not needs_tls_migration(inputs)
    steps: list[Step] = []
    for name in leaving_down(inputs):
        if may_join or role_of(name) is not MemberRole.RETIRED:
            steps += leave(name, inputs)
    return tuple(steps)


def members_to_repair(inputs: PlanningInput) -> tuple[str, ...]:
    """Name the members that are lost, are down and must leave, or have yet to become voters."""
    absent = inputs.wanted.names - inputs.observed.membership.voters
    lost = map(plain_name, (*lost_members(inputs), *leaving_down(inputs)))
    return tuple(sorted({*lost, *absent}))


def advice_to_revert(
    waiting: tuple[str, ...], present: dict[str, str], inputs: PlanningInput
) -> Remedy:
    """Advise to revert these settings in the cluster file, until the `waiting` members are back."""
    edits = {key: f"{key} to {value}" for key, value in present.items()}
    if "etcd.version" in edits and isinstance(inputs.wanted.source, Directory):
        edits["etcd.version"] += " (and etcd.source as it was)"
    return Remedy(
        f"To replace or add {listed(waiting)} first, revert the other change: in the cluster file, "
        f"set {listed(tuple(edits.values()))}. Make it again when all members run.",
        edits=[SpecEdit(key, value, is_guess=True) for key, value in present.items()],
    )


def settings_to_take_back(inputs: PlanningInput) -> dict[str, str]:
    """Return the present `etcd.version` and `tls.mode`, each only if its change is refused.

    A setting is left out unless all members have the same value for it.
    """
    present = {}
    running = set(running_releases(inputs.observed).values())
    if len(running) == 1 and any(version_refusals(inputs)):
        present["etcd.version"] = str(running.pop())
    if any(tls_migration_refusals(inputs)):
        is_encrypted = inputs.wanted.encrypted
        before = PeerScheme.HTTP if is_encrypted else PeerScheme.HTTPS
        if set(peer_schemes(inputs).values()) == {before}:
            present["tls.mode"] = (TlsMode.OFF if is_encrypted else TlsMode.MUTUAL).value
    return present
