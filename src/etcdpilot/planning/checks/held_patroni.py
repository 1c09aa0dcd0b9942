"""Starts a Patroni that a restore has held back, if that restore was interrupted or cancelled."""

from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.steps.consumer_steps import RestartPatroni
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import StartMembers, Step

Steps = tuple[Step, ...]


def with_held_patroni_started(inputs: PlanningInput, steps: Steps) -> Steps:
    """Add its restart to any plan that leaves etcd in service. Once tried, it waits for `apply`."""
    held = inputs.recorded.consumer_restarts.of(inputs.wanted.known_consumers).held
    programs = tuple(name for each in held if not each.why_left for name in each.programs)
    is_planned = any(isinstance(step, RestartPatroni) for step in steps)
    if programs and not is_planned and ends_in_service(inputs, steps):
        return (*steps, RestartPatroni(programs, "an interrupted restore has held it back"))
    return steps


def ends_in_service(inputs: PlanningInput, steps: Steps) -> bool:
    """Tell whether the cluster has a quorum after these steps, and no restore is to replace it."""
    after = inputs.observed.membership
    for step in steps:
        after = step.after(after)
    starts = any(isinstance(step, StartMembers) for step in steps)
    ends = any(Trait.ENDS_CLUSTER in step.traits for step in steps)
    return after.quorum.holds and not ends and (starts or not inputs.recorded.is_between_clusters)
