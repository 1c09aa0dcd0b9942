"""Protects members whose volumes were deleted, and exist only until these members stop."""

from collections.abc import Collection, Iterator, Sequence

from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import Step, StopForMaintenance
from etcdpilot.platforms.registry import platform_of

STOPPING = Trait.RESTARTS | Trait.MAY_COST_QUORUM


def deleted_volume_refusals(inputs: PlanningInput, steps: Sequence[Step]) -> Iterator[Refusal]:
    """Refuse to stop such a member, also for a restore or `destroy`, which promise to keep its
    volume. It can still be replaced or removed, because a quorum then has its writes."""
    stopping: set[str] = set()
    for step in steps:
        if step.traits & STOPPING or isinstance(step, StopForMaintenance):
            stopping.update(step.hosts)
    return refusals_to_stop(inputs, stopping)


def refusals_to_stop(inputs: PlanningInput, names: Collection[str]) -> Iterator[Refusal]:
    for name, host in inputs.observed.reachable.items():
        if name in names:
            yield from platform_of(inputs.wanted).volume_refusals(name, host)
