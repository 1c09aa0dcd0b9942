"""Protects members that run on deleted or moved files, which they would not find again."""

from collections.abc import Iterator, Sequence

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.deleted_files import DEADLINE
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.steps.member_steps import PromoteLearner
from etcdpilot.model.steps.restore_steps import KeepDeletedFiles
from etcdpilot.model.steps.space_steps import DefragmentMember
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import Step, StopForMaintenance
from etcdpilot.platforms.registry import platform_of

DELETED = (
    "Its database or WAL was deleted or moved while it ran, and a new start would not find it."
)
WAY_OUT = Remedy(DEADLINE, "See how to save its keys:", Command("doctor"))


def with_deleted_data(inputs: PlanningInput) -> list[str]:
    return [name for name, host in inputs.observed.reachable.items() if host.runs_on_deleted_data]


def closing_refusal(name: str, *, is_defragmented: bool) -> Refusal:
    what = f"{name} would lose its data if it stopped."
    if is_defragmented:
        what = f"{name} could crash and lose its data if it were defragmented."
    return Refusal(what, DELETED, WAY_OUT, "DATA-021", members=(name,))


def deleted_data_refusals(inputs: PlanningInput, steps: Sequence[Step]) -> Iterator[Refusal]:
    """Refuse to stop or pause such a member, unless a quorum works without it. It can still be
    replaced or removed, and a restore copies its files first."""
    if any(Trait.ENDS_CLUSTER in step.traits for step in steps):
        return
    members = inputs.observed.membership
    stopping = {name for step in steps if expects_return(step) for name in step.hosts}
    defragmented = {step.member for step in steps if isinstance(step, DefragmentMember)}
    promoted = {step.member for step in steps if isinstance(step, PromoteLearner)}
    for name in with_deleted_data(inputs):
        votes = members.state_of(name) is MemberState.VOTING or name in promoted
        is_spare = members.quorum.holds and not votes
        if name in stopping and not is_spare:
            yield closing_refusal(name, is_defragmented=name in defragmented)


def keeping_steps(inputs: PlanningInput, stopping: Sequence[str]) -> Iterator[KeepDeletedFiles]:
    """Copy the data that would end with these members, because there is nothing to rename."""
    for name in stopping:
        holder = inputs.observed.reachable[name].holder_of_deleted_data
        if holder is not None:
            data = platform_of(inputs.wanted).data_place(inputs.wanted.machine(name))
            yield KeepDeletedFiles(name, holder, data)


def expects_return(step: Step) -> bool:
    """Tell whether this step makes members close their files, and open them again by path."""
    stops = step.traits & (Trait.RESTARTS | Trait.PAUSES_MEMBER | Trait.MAY_COST_QUORUM)
    return bool(stops) or isinstance(step, StopForMaintenance)


def deleted_data_warnings(inputs: PlanningInput) -> Iterator[Remedy]:
    for name in with_deleted_data(inputs):
        yield Remedy(f"Do not restart {name}. {DELETED}", WAY_OUT)
