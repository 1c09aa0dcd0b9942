"""Plans, asks and applies, and does so again if the cluster has changed in the meantime."""

from collections.abc import Awaitable, Callable
from contextlib import aclosing
from copy import replace
from datetime import timedelta

from etcdpilot.model.advice import THEN_AGAIN, Command, Remedy
from etcdpilot.model.code_names import WOULD_LOSE_WRITES
from etcdpilot.model.errors import ClusterFailed, HostFailed, StalePlanError, VotersDiffer
from etcdpilot.model.next_step import RESTORES
from etcdpilot.model.plans.events import Done, Event, Planned
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.plans.saved_plans import first_difference, without_reason
from etcdpilot.model.state.generations import Generation
from etcdpilot.model.steps.step_facts import DataEffect, Trait, affected, hosts_with_trait
from etcdpilot.planning.checks.guard_files import without_guard_files
from etcdpilot.workflows.change import lost_hosts, operation_guard, operations
from etcdpilot.workflows.change.change_interface import Agreement, Change, CheckedPlan, Goal, Stage
from etcdpilot.workflows.change.lost_members import require_lost
from etcdpilot.workflows.change.peer_reach import with_peers_in_reach
from etcdpilot.workflows.change.recording_generations import StageGenerations
from etcdpilot.workflows.change.room import with_room_to_join
from etcdpilot.workflows.change.way_back_notice import record_given_up
from etcdpilot.workflows.context.cluster_context import ClusterContext

FRESH = timedelta(seconds=3)
ATTEMPTS = 5  # plans, if the cluster keeps changing, for example because members are starting
ATTEMPTS_PER_MEMBER = 2  # one with a fatal configuration ends and starts until it is corrected


async def follow_plans(
    stage: Stage,
    after_agreement: Callable[[Plan], Awaitable[None]],
    generations: StageGenerations | None = None,
    *,
    edits: bool = False,
) -> tuple[Plan, Plan]:
    """Plan, ask and apply until nothing is left to do. Return the first plan and the last one.

    It plans again, a limited number of times, if a plan `continues` or becomes stale, but never for
    a saved plan. At that limit it raises StalePlanError. `after_agreement` is called once, before
    the first step. If the stage `edits` the cluster file, the user is asked even about a plan
    without steps.
    """
    change = stage.change
    newest = generations.newest if generations else None
    is_saved_plan = change.expected is not None
    first: Plan | None = None
    agreed: Plan | None = None
    attempts = ATTEMPTS + ATTEMPTS_PER_MEMBER * len(stage.context.wanted.members)
    for attempt in range(1, attempts + 1):
        checked, agreed = await agreed_plan(stage, agreed, newest, edits=edits)
        context, plan = stage.context, checked.plan
        if first is None:
            first = plan
            await after_agreement(plan)
        lost_hosts.assume_back(context, hosts_with_trait(plan.bare_steps, Trait.STARTS))
        context.state.keep_assumed()
        if not plan.steps:
            break
        await record_beginning(stage, checked, generations)
        try:
            await follow_plan(stage, checked, generations)
            if not plan.continues or is_saved_plan:
                break
        except ClusterFailed, HostFailed:
            if not plan.precaution or is_saved_plan:
                raise
            stage.context = stage.context.waiving(plan.precaution)
        except StalePlanError as error:
            needs_repair = isinstance(error, VotersDiffer) and not change.repair_id
            if attempt == attempts or is_saved_plan or needs_repair:
                raise
    else:
        raise StalePlanError(
            f"The change is not finished after {attempts} plans.",
            why="The cluster needed further steps after each of them.",
            remedy=Remedy("Find out why:", Command("doctor"), THEN_AGAIN),
        )
    assert first is not None
    operation_guard.close_finished_operations(stage.context, change.command, plan)
    return first, plan


async def agreed_plan(
    stage: Stage, agreed: Plan | None, newest: Generation | None, *, edits: bool
) -> tuple[CheckedPlan, Plan]:
    """Make the next plan and get the user's agreement. Return it, and the last plan agreed to.

    The two differ if an earlier answer covers the new plan. If the user took long to answer and the
    plan touches data, it is made again, because the comparison of the copies is out of date.
    """
    for _ in range(ATTEMPTS):
        checked = await checked_plan(stage.context, stage.change)
        plan = checked.plan
        context = stage.context = stage.context.for_plan(plan)
        if agreed is None:
            plan = await stage.change.with_retention(context, plan, newest)
        asked_at = context.clock.now()
        agreed = await get_agreement(stage, plan, agreed, edits=edits)
        if context.clock.now() - asked_at < FRESH or not touches_data(plan, context):
            break
    assert agreed is not None
    return replace(checked, plan=plan), agreed


def touches_data(plan: Plan, context: ClusterContext) -> bool:
    """Tell whether the plan stops members, or starts, fills or gives up a copy of the data.

    The stops of a restore do not count, because its steps compare the data again.
    """
    from etcdpilot.planning.checks.copy_checks import affected_members

    effects: set[DataEffect] = set()
    for step in plan.bare_steps:
        effects.update(step.effects)
    stops = not effects.isdisjoint((DataEffect.STOPS, DataEffect.DISMISSES))
    compares_again = DataEffect.RESTORES in effects  # a restore does so in its own steps
    return affected_members(plan, context.done).is_any or (stops and not compares_again)


async def plan_if_allowed(
    context: ClusterContext, change: Change, *, is_trial: bool = False
) -> Plan:
    """Return the checked plan of a change, for callers that only show or judge it."""
    return (await checked_plan(change.on_its_terms(context), change, is_trial=is_trial)).plan


async def checked_plan(
    context: ClusterContext, change: Change, *, is_trial: bool = False
) -> CheckedPlan:
    """Make the plan of a change, and pass it through the checks that need I/O, such as the gate.

    Raises Refused if an open operation forbids its command. A trial skips most of these checks:
    it is never carried out, and follows a diagnosis that has compared the copies already.
    """
    await operation_guard.require_allowed(context, change.command)
    cautions: tuple[str, ...] = ()
    lost_hosts.assume_lost(context, change.lost_hosts)
    if change.command in RESTORES:
        cautions = await require_lost(context, change.lost.union(lost_hosts.left_out(context)))
        lost_hosts.assume_lost(context, lost_hosts.hosts_of_members(context, change.lost))

    plan = await change.plan(context)
    context = context.for_plan(plan)
    plan = await change.limit(context, plan)
    plan = plan.with_warnings(*cautions)

    checked = CheckedPlan(plan)
    if is_trial:
        plan = await with_trial_checked(plan, context)
    elif plan.steps:
        from etcdpilot.workflows.change.gate import through_gate

        checked = await through_gate(plan, context, change.consent, change.read_copies)
        plan = await with_room_to_join(checked.plan, context, change.rejoining, change.volumes)
        if context.installed:
            plan = await with_peers_in_reach(plan, context, change.rejoining)
    if context.wanted.abilities.uses_ssh and not is_trial and not plan.changes_nothing:
        from etcdpilot.workflows.change.preconditions import with_preconditions

        plan = await with_preconditions(plan, context)
    return replace(checked, plan=replace(plan, looked_at=context.wanted))


async def with_trial_checked(plan: Plan, context: ClusterContext) -> Plan:
    """Refuse a trial plan that defragments an external member whose files are deleted.

    For a member that works, this takes one request. Other stops are judged in the real plan.
    """
    if not (context.installed and affected(plan.bare_steps, DataEffect.REOPENS)):
        return plan
    from etcdpilot.workflows.change.gate import with_stops_judged

    return await with_stops_judged(plan, context)


async def get_agreement(stage: Stage, plan: Plan, agreed: Plan | None, *, edits: bool) -> Plan:
    """Show the plan and ask, unless the answer to the `agreed` plan holds for this one too.

    Returns the last plan that the user has agreed to. Raises Refused if the plan is not safe or the
    user declines, and StalePlanError if it differs from the saved plan.
    """
    change = stage.change
    if agreed is None:
        require_as_saved(plan, change.expected)
    elif not plan.refusals and is_covered(plan, agreed, change.agreement):
        return agreed
    if stage.shows_empty or not plan.changes_nothing:
        stage.dialog.show_plan(plan)
    require_no_refusals(plan)
    if plan.steps or plan.retention or edits or change.agreement is Agreement.GOAL_AND_SEQUEL:
        await stage.dialog.ask(stage.context, plan)
    return plan


def is_covered(plan: Plan, agreed: Plan, agreement: Agreement) -> bool:
    """Tell whether the user's answer to the `agreed` plan also holds for this new one.

    With GOAL it always does, and with GOAL_AND_SEQUEL unless there is a new warning. With STEPS,
    each step that is not harmless must be among the agreed ones.
    """
    if agreement is Agreement.GOAL_AND_SEQUEL:  # a warning may say that no copy can be kept
        return set(map(str, plan.warnings)) <= set(map(str, agreed.warnings))
    if agreement is not Agreement.STEPS:
        return True
    agreed_steps = [without_reason(step) for step in agreed.bare_steps]
    return all(
        Trait.HARMLESS in step.traits or without_reason(step) in agreed_steps
        for step in plan.bare_steps
    )


def require_no_refusals(plan: Plan) -> None:
    """Raise Refused with the first reason why the plan may not be carried out."""
    if plan.refusals:
        error = plan.refusals[0].error
        if error.code == WOULD_LOSE_WRITES:
            raise error.with_loss(plan.loss)
        raise error


def require_as_saved(plan: Plan, saved: Plan | None) -> None:
    """Raise StalePlanError if there is a saved plan, and this one differs from it."""
    if saved is None:
        return
    if difference := first_difference(without_guard_files(saved), without_guard_files(plan)):
        raise outdated_plan(difference)


def outdated_plan(difference: str) -> StalePlanError:
    """Build the error for a saved plan that no longer fits the cluster."""
    return StalePlanError(
        "The saved plan is out of date. Nothing was done.",
        why=f"Since it was made, {difference}.",
        remedy=Remedy("Create a new plan and check it:", Command("plan --out plan.json")),
    )


async def record_beginning(
    stage: Stage, checked: CheckedPlan, generations: StageGenerations | None
) -> None:
    """Record that steps will follow, so that the next command knows of an interruption."""
    if generations is not None:
        await generations.begin(checked.plan)
    stage.change.record(stage.context)
    await record_given_up(stage.context, checked.given_up)
    if stage.change.goal is Goal.MATCH_FILE:
        operation_guard.record_open_operations(stage.context, stage.change.command)


async def follow_plan(
    stage: Stage,
    checked: CheckedPlan,
    generations: StageGenerations | None = None,
    *,
    steps_before: int = 0,
) -> None:
    """Apply a plan, and show and record its events. Its steps are numbered after `steps_before`.

    Raises Refused if somebody asks to stop. The current step is finished first.
    """

    def show(event: Event) -> None:
        """Record an event, and show it with its step number counted across plans."""
        stage.record.note(event)
        if not steps_before:
            stage.dialog.show_event(event)
        elif not isinstance(event, Planned):
            stage.dialog.show_event(replace(event, number=steps_before + event.number))

    plan, record = checked.plan, stage.record
    record.begin(plan)
    events = operations.apply(
        stage.context,
        plan,
        record.require_going_on,
        show,
        compared=checked.compared,
        own_units=stage.own_units,
        volumes=stage.change.volumes,
        is_automatic=stage.change.is_automatic,
        save_snapshot=stage.change.save_snapshot,
    )
    async with aclosing(events):
        async for event in events:
            try:
                if isinstance(event, Done):
                    stage.context = replace(stage.context, done=(*stage.context.done, event.step))
                    if generations is not None:
                        await generations.after_step()
            finally:
                show(event)
