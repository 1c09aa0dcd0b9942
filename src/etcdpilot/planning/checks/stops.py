"""Decides whether a plan may stop a member whose data would not survive that.

Such data is in deleted files, on a deleted claim, or in a container that a stop removes. Its member
can still be replaced or removed, because a quorum then has its writes.
"""

from collections.abc import Iterable, Iterator, Sequence
from copy import replace

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.database_files import DEADLINE
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.steps.member_steps import PromoteLearner
from etcdpilot.model.steps.restore_steps import KeepDeletedFiles
from etcdpilot.model.steps.step_facts import DataEffect, Trait, affected
from etcdpilot.model.steps.steps import Step
from etcdpilot.platforms.platform_registry import platform_of

DELETED = (
    "Its database or WAL was deleted or moved while it ran, and a new start would not find it."
)
WAY_OUT = Remedy(DEADLINE, "See how to save its keys:", Command("doctor"))


class PerishableData(Struct, frozen=True):
    """A member's data that exists only as long as the member runs."""

    member: str
    refusal: Refusal  # of a stop, with the way to save the data
    is_in_process: bool = False  # no path leads to it, but a step can copy its open files
    rescue: Step | None = None  # that step, for an external member


def in_deleted_files(name: str) -> PerishableData:
    """Describe the data of a member that runs on deleted files, with the refusal of its stop."""
    what = f"{name} would lose its data if it stopped."
    refusal = Refusal(what, DELETED, WAY_OUT, "DATA-021", members=(name,))
    return PerishableData(name, refusal, is_in_process=True)


def in_container(name: str) -> PerishableData:
    """Describe data in a tmpfs or a throwaway container, with the refusal of its member's stop."""
    what = f"{name} would lose its data if it stopped."
    why = "Its data is in a tmpfs, or in a container that is removed when it stops."
    remedy = Remedy("See how to move it to a volume:", Command("doctor"))
    return PerishableData(name, Refusal(what, why, remedy, "DATA-022", members=(name,)))


def deleted_files(inputs: PlanningInput) -> Iterator[PerishableData]:
    """Yield the perishable data of each member that runs on a deleted database or WAL."""
    for name, host in inputs.observed.reachable.items():
        if host.runs_on_deleted_data:
            yield in_deleted_files(name)


def deleted_volumes(inputs: PlanningInput) -> Iterator[PerishableData]:
    """Yield the perishable data of each member whose volume would be deleted when it stops."""
    for name, host in inputs.observed.reachable.items():
        for refusal in platform_of(inputs.wanted).volume_refusals(name, host):
            yield PerishableData(name, refusal)


def first_decisive_effect(data: PerishableData, steps: Sequence[Step]) -> DataEffect | None:
    """Return the first effect among the steps that destroys or rescues this data, or None.

    A stop of its member always counts. For deleted files that are still open, a defragmentation or
    a rescue of them counts too. Later steps meet other data.
    """
    decisive = {DataEffect.STOPS, DataEffect.DISMISSES}
    if data.is_in_process:
        decisive |= {DataEffect.REOPENS, DataEffect.RESCUES}
    for step in steps:
        for effect, names in step.effects.items():
            if effect in decisive and data.member in names:
                return effect
    return None


def stop_refusals(
    steps: Sequence[Step], members: Membership, perishable: Iterable[PerishableData]
) -> Iterator[Refusal]:
    """Refuse each stop or defragmentation that would destroy a member's perishable data.

    The deleted files of a non-voter are exempt while there is a quorum, which can spare them. That
    does not hold if it may serve as another side of a split.
    """
    promoted = {step.member for step in steps if isinstance(step, PromoteLearner)}
    for data in perishable:
        name, fate = data.member, first_decisive_effect(data, steps)
        votes = members.is_voting(name) or name in promoted
        is_spare = members.quorum.holds and not votes and plain_name(name) not in members.may_serve
        if data.is_in_process and is_spare:
            continue
        if fate is DataEffect.STOPS:
            yield data.refusal
        elif fate is DataEffect.REOPENS:
            what = f"{name} could crash and lose its data if it were defragmented."
            yield replace(data.refusal, what=what)


def needs_copy(data: PerishableData, steps: Sequence[Step], members: Membership) -> bool:
    """Tell whether these steps would free deleted files that may have writes of their own.

    A voter that answers and leaves has none: the gate compares it with those that stay. To copy
    its files would suspend it, which the quorum may not afford. Without a quorum, a hung member is
    not restarted at all: its process may have the only data, and a copy does not make that safe.
    """
    fate = first_decisive_effect(data, steps)
    if not data.is_in_process or fate not in (DataEffect.STOPS, DataEffect.DISMISSES):
        return False
    if any(Trait.ENDS_CLUSTER in step.traits for step in steps):
        return True
    if fate is DataEffect.STOPS and not members.quorum.holds:
        return False
    return not members.is_voting(data.member)


def stop_warnings(steps: Sequence[Step], perishable: Iterable[PerishableData]) -> Iterator[str]:
    """Warn that no copy is kept, for each member with perishable data that stops for good."""
    for data in perishable:
        if first_decisive_effect(data, steps) is DataEffect.DISMISSES:
            yield no_copy_warning(data.member)


def no_copy_warning(name: str) -> str:
    """Word the warning that no copy of this member's data can be kept."""
    return f"No copy of the data of {name} can be kept: it ends when that member stops."


# For `plan_of`, which sees the hosts of a cluster file.


def deleted_data_refusals(inputs: PlanningInput, steps: Sequence[Step]) -> Iterator[Refusal]:
    """Refuse steps that stop or defragment a member which runs on deleted files."""
    return stop_refusals(steps, inputs.observed.membership, deleted_files(inputs))


def deleted_volume_refusals(inputs: PlanningInput, steps: Sequence[Step]) -> Iterator[Refusal]:
    """Refuse steps that stop a member whose volume would then be deleted."""
    return stop_refusals(steps, inputs.observed.membership, deleted_volumes(inputs))


def unkept_data_warnings(inputs: PlanningInput, steps: Sequence[Step]) -> Iterator[str]:
    """Warn of each member whose data ends with these steps, without a copy being kept."""
    yield from stop_warnings(steps, (*deleted_files(inputs), *deleted_volumes(inputs)))
    yield from map(no_copy_warning, sorted(affected(steps, DataEffect.DELETES)))


def with_deleted_data(inputs: PlanningInput) -> list[str]:
    """Name the members that run on a deleted or moved database or WAL."""
    return [name for name, host in inputs.observed.reachable.items() if host.runs_on_deleted_data]


def keeping_steps(inputs: PlanningInput, stopping: Sequence[str]) -> Iterator[KeepDeletedFiles]:
    """Yield a step that rescues the deleted, open files of each stopping member that has any."""
    for name in stopping:
        holder = inputs.observed.reachable[name].holder_of_deleted_data
        if holder is not None:
            data = platform_of(inputs.wanted).data_place(inputs.wanted.machine(name))
            yield KeepDeletedFiles(name, holder, data)


def with_deleted_files_kept(inputs: PlanningInput, steps: tuple[Step, ...]) -> tuple[Step, ...]:
    """Copy the deleted files that these steps would free, first: a removed member exits at once."""
    members = inputs.observed.membership
    names = [each.member for each in deleted_files(inputs) if needs_copy(each, steps, members)]
    return (*keeping_steps(inputs, names), *steps)


def deleted_data_warnings(inputs: PlanningInput) -> Iterator[Remedy]:
    """Warn not to restart the members that run on deleted files."""
    for name in with_deleted_data(inputs):
        yield Remedy(f"Do not restart {name}. {DELETED}", WAY_OUT)
