"""Says what the timer and the operator may do of the move that the rule table has chosen.

The policy chooses no repair. It permits the move now, delays it, or leaves it to a person.
"""

from collections.abc import Collection, Iterator
from datetime import datetime

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.member_refs import retired
from etcdpilot.model.next_step import NextStep, Question, Topic, moves_in
from etcdpilot.model.plans.plans import Plan, PlannedStep, PlanningInput, Refusal
from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.upkeep_policy import (
    NEW_VOLUME,
    Action,
    AutomaticChange,
    ChangeHistory,
    LastingProblem,
    UpkeepPolicy,
)
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import Step
from etcdpilot.planning.checks.data_checks import lost_data
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.converge.member_changes import clear

LOOKS = 3  # in a row, before a member counts as dead: it may only be restarting each time
# These give up the seat of a member that does not work.
UNSEATING = (Cure.REMOVE, Cure.REJOIN, Cure.REPLACE_HOST)


def move_of(step: NextStep | None) -> Move | None:
    """Return the move that a step makes, or would make if a silent host is gone for good.

    Time can answer that question. Every other one is for a person.
    """
    if isinstance(step, Question) and step.topic is not Topic.LOST_HOST:
        return None
    return next(iter(moves_in(step)), None)


def proposes_rebuild(step: NextStep | None) -> bool:
    """Tell whether a rebuild is next, and needs only a person's consent to its plan.

    One that leaves members out is not proposed: only a person knows that their hosts are gone.
    """
    is_about_loss = isinstance(step, Question) and step.topic is Topic.DATA_LOSS
    return is_about_loss and Move(Cure.REBUILD) in moves_in(step)


def automatic_change(
    move: Move, inputs: PlanningInput, unconnected: Collection[int]
) -> AutomaticChange | None:
    """Return what may be done of this move without a person, or None if it is left to one.

    That is to free space, to remove a member that has never started, and to replace one whose host
    or volume is gone. `unconnected` has the IDs of the members to which the others report no
    connection: without that, perhaps only this machine cannot reach the host.
    """
    if move.cure is Cure.FREE_SPACE:
        return AutomaticChange(Action.NOSPACE)
    if move.cure not in UNSEATING or move.members[0] not in inputs.entries:
        return None
    name, wanted = move.members[0], inputs.wanted
    entry = inputs.entries[name]
    if has_never_started(name, inputs):
        return AutomaticChange(Action.LEARNERS, name, as_hex(entry.id))
    if (
        name not in wanted.names
        or inputs.observed.membership.state_of(name) is not MemberState.DOWN
    ):
        return None
    spare = NEW_VOLUME if wanted.abilities.provisions_volumes else ""
    has_lost_host = name in inputs.observed.unreachable and entry.id in unconnected
    if has_lost_host or (spare and name in lost_data(inputs)):
        return AutomaticChange(Action.REPLACE, name, as_hex(entry.id), spare)
    return None


def has_never_started(name: str, inputs: PlanningInput) -> bool:
    """Tell whether a member was added and has never run, unless a replacement waits for it."""
    replaces = name in inputs.wanted.names and inputs.wanted.member(name).retire
    is_added = inputs.observed.membership.state_of(name) is MemberState.ADDED
    return is_added and not inputs.entries[name].name and not replaces


def interrupted_replacement(wanted: ClusterSpec, history: ChangeHistory) -> AutomaticChange | None:
    """A replacement that is in the cluster file already, and that was not completed."""
    for made in reversed(history.changes):
        change = made.change
        if change.action is not Action.REPLACE or change.member not in wanted.names:
            continue
        member = wanted.member(change.member)
        if change.host in (member.host, NEW_VOLUME) and member.retire == change.member_id:
            return None if made.ended else change
    return None


def changes_to_make(
    wanted: ClusterSpec, policy: UpkeepPolicy, history: ChangeHistory, now: datetime
) -> Iterator[tuple[AutomaticChange, str]]:
    """Each with the reason why it has to wait, which may be empty."""
    unfinished = interrupted_replacement(wanted, history)
    if unfinished:
        yield unfinished, ""
    for problem in history.problems:
        if problem.change.action is Action.REPLACE and not (policy.spares or problem.change.host):
            continue  # `doctor` says what to do about a dead member
        yield problem.change, reason_to_look_again(problem, policy, now)


def reason_to_look_again(problem: LastingProblem, policy: UpkeepPolicy, now: datetime) -> str:
    """Why a problem is not repaired yet; empty if it has lasted long enough."""
    if problem.change.action is Action.NOSPACE:
        return ""
    replaces = problem.change.action is Action.REPLACE
    place = problem.change.host or "a spare host"
    repair = f"replace it with a new member on {place}" if replaces else "remove it"
    if problem.change.action not in policy.automatic:
        repair = f"propose to {repair}"
    minutes = int((policy.repair_after - (now - problem.since)).total_seconds() // 60) + 1
    if minutes > 0:
        return f"{problem.change.title}. If this lasts for another {minutes} minutes, a later `upkeep run` will {repair}"
    if problem.looks < LOOKS:
        return f"{problem.change.title}. If `upkeep run` finds this {LOOKS} times, it will {repair}"
    return ""


def free_spares(wanted: ClusterSpec, policy: UpkeepPolicy) -> tuple[str, ...]:
    """Spare hosts without a member, in the order of the cluster file."""
    used = {member.host for member in (*wanted.members, *wanted.former)}
    return tuple(host for host in policy.spares if host not in used)


def remove_learner_plan(inputs: PlanningInput, change: AutomaticChange) -> Plan:
    """Remove a learner that has never started. It has no data and no vote."""
    why = "it was added, but has never started"
    steps: list[Step] = [RemoveMember(change.member, change.member_id, because=why)]
    steps += clear(change.member, inputs)
    return plan_of(inputs, steps)


def is_still_dead(plan: Plan, member: str) -> bool:
    """Whether the replaced member has not come back; also if it was removed already."""
    return plan.start.state_of(retired(member)) is not MemberState.VOTING


def other_changes(plan: Plan, member: str) -> Iterator[Refusal]:
    """A replacement does not carry out what somebody else has changed in the cluster file, and
    does not stop other members, even if they are back with old data."""
    own = {member, retired(member)}
    for each in plan.steps:
        if not is_part_of_replacement(each, own):
            yield Refusal(
                f"{member} is not replaced, because other changes are due.",
                f"They need this step: {each.step}.",
                Remedy("Apply them first:", Command("apply")),
                "REF-008",
            )
            return


def is_part_of_replacement(each: PlannedStep, own: set[str]) -> bool:
    """Steps that disturb no member, and those that change only the replaced one and its
    successor."""
    step = each.step
    if Trait.PAUSES_MEMBER in step.traits:
        return False
    if step.traits & (Trait.HARMLESS | Trait.PART_OF_RENEWAL):
        return True
    moved = {name for name, _ in set(each.relies_on.states) ^ set(each.leaves.states)}
    changed = moved | set(step.hosts)
    return bool(changed) and changed <= own
