"""Makes every plan, and runs the safety checks that every plan passes.

A planner decides on the steps, and refuses what only it can know. A check that depends only on the
steps and on the state of the cluster belongs in `CHECKS`, so that no planner can forget it.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from copy import replace
from typing import Literal

from msgspec import Struct

from etcdpilot.model.advice import Advice
from etcdpilot.model.plans.plans import Plan, PlannedStep, PlanningInput, Refusal
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.steps.member_steps import PromoteLearner
from etcdpilot.model.steps.step_facts import DataEffect, Trait
from etcdpilot.model.steps.steps import StartMembers, Step
from etcdpilot.planning.checks.adopted_checks import program_warnings, static_pod_refusals
from etcdpilot.planning.checks.clocks import late_clock_refusals
from etcdpilot.planning.checks.data_checks import empty_restart_refusals
from etcdpilot.planning.checks.failover_checks import (
    with_failover_paused,
    with_held_patroni_started,
)
from etcdpilot.planning.checks.learner_checks import (
    learner_support_refusals,
    promotion_refusals,
)
from etcdpilot.planning.checks.lifetimes import expiry_refusals, reload_warnings
from etcdpilot.planning.checks.node_checks import node_refusals, with_control_plane
from etcdpilot.planning.checks.ownership_checks import (
    foreign_cluster_refusals,
    ownership_refusals,
    unreachable_host_refusals,
)
from etcdpilot.planning.checks.proof import (
    alarm_refusals,
    full_disk_refusals,
    login_refusals,
    planned_steps,
    proxy_refusals,
    quorum_refusals,
    stopped_majority_refusals,
)
from etcdpilot.planning.checks.quota_checks import lower_quota_refusals
from etcdpilot.planning.checks.scattered import separate_cluster_refusals
from etcdpilot.planning.checks.stopped import stopped_refusals, stopped_warnings
from etcdpilot.planning.checks.stops import (
    deleted_data_refusals,
    deleted_volume_refusals,
    unkept_data_warnings,
    with_deleted_files_kept,
)
from etcdpilot.planning.checks.suspects import suspect_refusals
from etcdpilot.planning.checks.systems import NEEDING, system_refusals, with_services_tried
from etcdpilot.planning.checks.version_checks import processor_refusals

Steps = tuple[Step, ...]
CheckName = Literal[
    "ownership",
    "one cluster",
    "login",
    "proxy",
    "hosts",
    "stopped members",
    "cluster ID",
    "learners",
    "promotions",
    "processors",
    "static pods",
    "nodes",
    "stopped majority",
    "alarms",
    "quota",
    "expiry",
    "clocks",
    "disk space",
    "empty restart",
    "deleted data",
    "deleted volumes",
    "systems",
    "suspect change",
    "quorum",
]
# The checks that a planner leaves out, each with the reason why its plan is safe without it.
OptOuts = Mapping[CheckName, str]
EVERY_PLAN = None


class GeneralCheck(Struct, frozen=True):
    """A safety check that runs for each plan in which a step has one of the `traits`."""

    name: CheckName
    traits: Trait | None
    refusals: Callable[[PlanningInput, Steps], Iterable[Refusal]]


# If one of these refuses, the observation is of another cluster, or is incomplete. The steps and
# all other refusals would be guesses, so the plan has none.
PREMISES = (
    GeneralCheck("ownership", EVERY_PLAN, lambda inputs, _: ownership_refusals(inputs)),
    GeneralCheck("one cluster", EVERY_PLAN, lambda inputs, _: separate_cluster_refusals(inputs)),
    GeneralCheck("login", EVERY_PLAN, login_refusals),
    GeneralCheck("proxy", EVERY_PLAN, proxy_refusals),
    GeneralCheck("hosts", EVERY_PLAN, unreachable_host_refusals),
)
CHECKS = (
    GeneralCheck("stopped members", EVERY_PLAN, stopped_refusals),
    GeneralCheck(
        "cluster ID", Trait.NEEDS_MAJORITY | Trait.ONLY_REQUESTS, foreign_cluster_refusals
    ),
    GeneralCheck("systems", NEEDING, system_refusals),
    GeneralCheck("learners", Trait.NEEDS_MAJORITY, learner_support_refusals),
    GeneralCheck("promotions", Trait.NEEDS_MAJORITY, promotion_refusals),
    GeneralCheck("processors", Trait.INSTALLS | Trait.RESTARTS, processor_refusals),
    GeneralCheck("static pods", Trait.INSTALLS | Trait.RESTARTS, static_pod_refusals),
    GeneralCheck(
        "nodes", Trait.STARTS | Trait.PART_OF_RENEWAL | Trait.MAY_COST_QUORUM, node_refusals
    ),
    GeneralCheck("stopped majority", Trait.MAY_COST_QUORUM, stopped_majority_refusals),
    GeneralCheck("alarms", Trait.BLOCKED_BY_ALARM, alarm_refusals),
    GeneralCheck("quota", Trait.BLOCKED_BY_ALARM, lower_quota_refusals),
    GeneralCheck("expiry", Trait.MEETS_PEERS_AGAIN, expiry_refusals),
    GeneralCheck("clocks", EVERY_PLAN, late_clock_refusals),
    GeneralCheck("disk space", Trait.RESTARTS, full_disk_refusals),
    GeneralCheck("empty restart", Trait.RESTARTS, empty_restart_refusals),
    GeneralCheck("deleted data", EVERY_PLAN, deleted_data_refusals),
    GeneralCheck("deleted volumes", EVERY_PLAN, deleted_volume_refusals),
    GeneralCheck("suspect change", Trait.STARTS, suspect_refusals),
    GeneralCheck("quorum", EVERY_PLAN, quorum_refusals),
)

NO_HOST_CHANGES: OptOuts = {
    "ownership": "No host changes, and the cluster ID shows that the right members are asked."
}
NOTHING_TO_DO: OptOuts = {"ownership": "Nothing changes. `apply` and `doctor` report such hosts."}


def plan_of(
    inputs: PlanningInput,
    steps: Iterable[Step] = (),
    refusals: Iterable[Refusal] = (),
    warnings: Iterable[Advice] = (),
    *,
    without: OptOuts | None = None,
) -> Plan:
    """Make a plan of these steps, and run all general safety checks on it, such as for quorum.

    This is the only way to make a `Plan` for a cluster. `without` names the checks to leave out.
    The planner's own `refusals` come first. They and the `warnings` are read only if the premises
    hold.
    """
    name = inputs.wanted.name
    start = inputs.observed.membership
    steps = tuple(steps)

    for premise in selected(PREMISES, steps, without or {}):
        if failed := tuple(premise.refusals(inputs, steps)):
            return with_safe_advice(Plan(name, start, (), failed), inputs)

    all_refusals = list(refusals)
    for check in selected(CHECKS, steps, without or {}):
        all_refusals += check.refusals(inputs, steps)

    if steps or not all_refusals:
        steps = with_control_plane(inputs, steps)
        steps = with_held_patroni_started(inputs, steps)
        steps = with_failover_paused(inputs, steps)
        steps = with_services_tried(inputs, steps)
        steps = with_deleted_files_kept(inputs, tuple(with_running_members(inputs, steps)))

    general_warnings = (*reload_warnings(inputs, steps), *program_warnings(inputs, steps))
    general_warnings += tuple(unkept_data_warnings(inputs, steps))
    if not all_refusals:
        general_warnings += tuple(stopped_warnings(inputs, steps))
    warnings = (*warnings, *general_warnings)

    planned = tuple(planned_steps(with_running_members(inputs, steps), start))
    plan = Plan(name, start, planned, tuple(all_refusals), warnings)
    return with_safe_advice(replace(plan, looked_at=inputs.looked_at), inputs)


def plan_on_files(steps: Sequence[Step]) -> Plan:
    """Make a plan of steps that change only files, for members that nobody has observed.

    No general check applies to it. What it gives up is still for the gate to judge.
    """
    assert not any(Trait.NEEDS_MAJORITY in step.traits for step in steps)
    nobody = Membership()
    return Plan("etcd", nobody, tuple(PlannedStep(step, nobody, nobody) for step in steps))


def with_safe_advice(plan: Plan, inputs: PlanningInput) -> Plan:
    """Return the plan after checking that the manual steps in its advice are safe for the cluster.

    A plan whose warnings and refusals advise no manual step is returned as it is.
    """
    if not plan.advises_steps_by_hand:
        return plan
    from etcdpilot.planning.checks.manual_step_checks import with_judged_advice  # few plans need it

    return with_judged_advice(plan, inputs)


def preceded_by(plan: Plan, steps: Sequence[Step]) -> Plan:
    """Put steps before a checked plan. They keep its members running, so its checks still hold."""
    for step in steps:
        assert Trait.HARMLESS in step.traits or DataEffect.RESCUES in step.effects
        assert step.during(plan.start) == plan.start
    return replace(plan, steps=(*planned_steps(steps, plan.start), *plan.steps))


def with_late_comparison(plan: Plan, voters: tuple[str, ...]) -> Plan:
    """Let each promotion of the plan wait until these voters have shown the same keys."""
    steps = []
    for planned in plan.steps:
        if isinstance(planned.step, PromoteLearner):
            planned = replace(planned, step=replace(planned.step, if_equal=voters))
        steps.append(planned)
    return replace(plan, steps=tuple(steps))


def cut_after(plan: Plan, count: int) -> Plan:
    """Keep the first `count` steps of a plan, and leave the rest to a second plan.

    Later steps that undo an earlier one are kept too. A checked plan is safe after each step.
    """
    steps = plan.bare_steps
    undoing = (each for each in steps[count:] if Trait.AFTER_FAILURE in each.traits)
    kept = planned_steps((*steps[:count], *undoing), plan.start)
    return replace(plan, steps=tuple(kept), continues=True)


def with_running_members(inputs: PlanningInput, steps: Steps) -> Iterator[Step]:
    """Yield the steps, and note in each start which of its members run already.

    A plan must not say that it starts a member that runs: that invites a restart, after which a
    member without a quorum does not even give a backup.
    """
    hosts, members = inputs.observed.reachable, inputs.observed.membership
    running = {name for name, host in hosts.items() if host.runs and not host.is_stopping}
    for step in steps:
        if isinstance(step, StartMembers):
            awaited = tuple(name for name in step.members if name in running)
            silent = tuple(name for name in awaited if members.standing_of(name).may_hang)
            yield replace(step, running=awaited, silent=silent)
            continue
        if not step.traits & (Trait.HARMLESS | Trait.INSTALLS) or Trait.STARTS in step.traits:
            running -= set(step.hosts)
        yield step


def selected(
    checks: Iterable[GeneralCheck], steps: Steps, without: OptOuts
) -> Iterator[GeneralCheck]:
    """Yield the checks that the traits of these steps call for, except those opted out of."""
    for check in checks:
        applies = check.traits is None or any(check.traits & step.traits for step in steps)
        if applies and not without.get(check.name):
            yield check
