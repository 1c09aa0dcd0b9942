"""Keeps the primary of Patroni while members of etcd stop, and starts a Patroni that a restore has
held back.

Patroni stops its primary if it cannot renew its lock in etcd. The restart of one member can be
enough for that: if the answer gets lost, or if Patroni has to log in again. While its automatic
failover is paused, the primary stays, and Patroni itself can be restarted. After an
interruption, the next plan resumes the failover.
"""

from collections.abc import Iterable

from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.steps.consumer_steps import (
    PauseFailover,
    RestartPatroni,
    ResumeFailover,
    UpdateConsumer,
)
from etcdpilot.model.steps.restore_steps import ProveRestored
from etcdpilot.model.steps.step_facts import Trait, has_step, membership_after
from etcdpilot.model.steps.steps import StartMembers, Step

INTERRUPTING = Trait.PAUSES_MEMBER | Trait.MAY_COST_QUORUM | Trait.INTERRUPTS_CLIENTS

Steps = tuple[Step, ...]


def with_failover_paused(inputs: PlanningInput, steps: Iterable[Step]) -> tuple[Step, ...]:
    """Wrap the steps in a pause and a resumption of Patroni's failover, if they interrupt etcd.

    Patroni keeps the pause in etcd. So it cannot pause while an alarm blocks writes, and the pause
    ends with the cluster. A Patroni that a restore holds back is left to the steps of that restore.
    """
    steps = tuple(step for step in steps if Trait.SWITCHES_FAILOVER not in step.traits)
    held = inputs.recorded.consumer_restarts.held_programs
    programs = {x.name: x for x in inputs.wanted.known_consumers if x.name not in held}
    pausing = tuple(name for name, consumer in programs.items() if consumer.pauses)
    paused = tuple(name for name in programs if is_paused_by_us(name, inputs))
    before = after = inputs.observed.membership
    for step in steps:
        after = step.after(after)
    if any(Trait.ENDS_CLUSTER in step.traits or isinstance(step, ProveRestored) for step in steps):
        return steps
    can_write = before.quorum.holds and not inputs.observed.etcd.alarms
    if pausing and can_write and any(step.traits & INTERRUPTING for step in steps):
        steps = (PauseFailover(pausing), *steps)
        paused = tuple(dict.fromkeys((*pausing, *paused)))
    elif restarts := restarts_in(steps, inputs):
        first, names = min(restarts), tuple(dict.fromkeys(restarts.values()))
        steps = (*steps[:first], PauseFailover(names), *steps[first:])
        paused = tuple(dict.fromkeys((*names, *paused)))
    if paused and after.quorum.holds:
        steps = (*steps, ResumeFailover(paused))
    return steps


def restarts_in(steps: tuple[Step, ...], inputs: PlanningInput) -> dict[int, str]:
    """Return the consumers that restart and can be paused, by the index of their update step."""
    held = inputs.recorded.consumer_restarts.held_programs
    names = {x.title: x.name for x in inputs.wanted.consumers if x.pauses and x.name not in held}
    return {
        index: names[step.consumer]
        for index, step in enumerate(steps)
        if isinstance(step, UpdateConsumer) and step.restarts and step.consumer in names
    }


def is_paused_by_us(program: str, inputs: PlanningInput) -> bool:
    """Tell whether etcdpilot has paused this consumer's failover, by the state or by its hosts."""
    from etcdpilot.rendering.patroni_commands import is_noted_as_paused

    hosts = (each for each in inputs.wanted.consumers if each.name == program)
    return program in inputs.recorded.paused or is_noted_as_paused(hosts, inputs.observed.consumers)


def with_held_patroni_started(inputs: PlanningInput, steps: Steps) -> Steps:
    """Add its restart to any plan that leaves etcd in service. Once tried, it waits for `apply`."""
    held = inputs.recorded.consumer_restarts.of(inputs.wanted.known_consumers).held
    programs = tuple(name for each in held if not each.why_left for name in each.programs)
    is_planned = has_step(steps, RestartPatroni)
    if programs and not is_planned and ends_in_service(inputs, steps):
        return (*steps, RestartPatroni(programs, "an interrupted restore has held it back"))
    return steps


def ends_in_service(inputs: PlanningInput, steps: Steps) -> bool:
    """Tell whether the cluster has a quorum after these steps, and no restore is to replace it."""
    after = membership_after(steps, inputs.observed.membership)
    starts = has_step(steps, StartMembers)
    ends = any(Trait.ENDS_CLUSTER in step.traits for step in steps)
    return after.quorum.holds and not ends and (starts or not inputs.recorded.is_between_clusters)
