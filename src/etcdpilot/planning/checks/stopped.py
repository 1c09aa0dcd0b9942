"""Finds the members that `member stop` keeps down, and refuses the plans that need them."""

from collections.abc import Iterator

from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.steps.member_steps import AddLearner
from etcdpilot.model.steps.step_facts import Trait, hosts_changed_by
from etcdpilot.model.steps.steps import StartMembers, Step
from etcdpilot.planning.checks.data_checks import lost_data, once_others_run


def is_started(wanted: ClusterSpec, host: HostObservation) -> bool:
    """Tell whether a member's etcd has a process, or would start by itself at boot."""
    has_process = host.runs or host.is_starting or host.is_stopping
    return has_process or (wanted.abilities.starts_at_boot and host.is_enabled)


def stopped_members(inputs: PlanningInput) -> tuple[str, ...]:
    """Name the members that `member stop` keeps down, unless they were started in another way."""
    down = inputs.wanted.names.intersection(inputs.observed.membership.unusable)
    hosts = inputs.observed.reachable
    started = {name for name, host in hosts.items() if is_started(inputs.wanted, host)}
    return tuple(name for name, _ in inputs.recorded.stops if name in down - started)


def stopped_warnings(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Remedy]:
    """Remind the user of each member that stays stopped for maintenance."""
    for name in staying_down(inputs, steps):
        yield f"{name} stays stopped for maintenance, until: " + Command("member start {}", name)


def staying_down(inputs: PlanningInput, steps: tuple[Step, ...]) -> tuple[str, ...]:
    """Name the members that are stopped for maintenance, and that these steps do not start."""
    starting = hosts_changed_by(steps, StartMembers)
    return tuple(name for name in stopped_members(inputs) if name not in starting)


def stopped_refusals(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Refusal]:
    """Refuse steps that need a member which is stopped for maintenance.

    A rolling change would leave it behind, etcd rejects new members, and a start may get no quorum
    without it. A restore or a rescue starts it, too.
    """
    stopped = staying_down(inputs, steps)
    if not stopped:
        return
    lost = lost_data(inputs)
    needing = [
        step for step in steps if Trait.PAUSES_MEMBER in step.traits or isinstance(step, AddLearner)
    ]
    without_them = once_others_run({*lost, *stopped}, inputs.observed)
    if once_others_run(lost, inputs.observed).holds and not without_them.holds:
        needing += [step for step in steps if isinstance(step, StartMembers)]
    if needing:
        yield Refusal(
            f"Cannot {needing[0].title} without {listed(stopped)}.",
            f"{mention('member stop')} keeps {listed(stopped)} down.",
            Remedy("End the maintenance first:", Command("member start {}", stopped)),
            "REF-060",
        )
