"""Plan, apply, start, stop and restart: the operations that other workflows use."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable
from dataclasses import replace
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, StalePlanError
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.observing.recorded_state import remember_identity
from etcdpilot.state.schedules import missing_schedules
from etcdpilot.workflows.change.bootstrap import settle_bootstrap
from etcdpilot.workflows.change.planning_input import (
    look,
    look_at_whole_cluster,
    record_identity,
    record_member_ids,
)
from etcdpilot.workflows.change.returned_members import include_returned_hosts
from etcdpilot.workflows.context.cluster_context import (
    RELEASE,
    ClusterContext,
    LockedContext,
    journal_of,
)
from etcdpilot.workflows.context.machines import note_newcomers

if TYPE_CHECKING:
    from etcdpilot.model.plans.events import Event
    from etcdpilot.model.plans.plans import Plan, PlanningInput
    from etcdpilot.model.spec.cluster import ClusterSpec

STOPPING = Trait.MAY_COST_QUORUM | Trait.SWITCHES_FAILOVER


async def plan(context: ClusterContext) -> Plan:
    """Make a plan. For a new cluster this also chooses the token, which the plan needs."""
    await settle_bootstrap(context)
    await include_returned_hosts(context)
    return planned(context, await look_at_whole_cluster(context))


async def prepare(context: ClusterContext, agreed: Plan) -> None:
    """Get what the steps need: the passphrase of the authorities, and the release of etcd.
    SpecError without them. No host is changed."""
    from etcdpilot.applying.ca_signer import unlock
    from etcdpilot.applying.versions import fetch_programs
    from etcdpilot.workflows.context.prompts import ask_in_own_thread

    await ask_in_own_thread(lambda: unlock(agreed, context.wanted, context.state))
    await fetch_programs(agreed, context.wanted, context.hosts)


async def check_before_edit(context: ClusterContext, agreed: Plan, before: ClusterSpec) -> None:
    """The checks of steps whose cure is another change, which needs the cluster file as it was
    `before`."""
    from etcdpilot.applying.next_release import require_safe_leases
    from etcdpilot.applying.v2_data import require_no_v2_data
    from etcdpilot.model.etcd.v2_api import REMOVED
    from etcdpilot.model.steps.release_steps import CheckOldRelease, CheckStoredMembership

    if before.version is None or before.version.line >= REMOVED:
        return  # the step says how to set the file back
    for each in agreed.steps:
        if isinstance(each.step, CheckOldRelease) and agreed.start.quorum.holds:
            await require_safe_leases(each.step, context.wanted, context.connection)
        for name in each.step.members if isinstance(each.step, CheckStoredMembership) else ():
            if agreed.start.state_of(name) is MemberState.VOTING:
                await require_no_v2_data(name, context.wanted, context.hosts, context.clock)


async def apply(
    context: LockedContext,
    agreed: Plan,
    require_going_on: Callable[[int, int], None] | None = None,
) -> AsyncGenerator[Event]:
    """Carry out a plan. Hold the lock (`cluster_lock.py`) from before planning until this has
    ended. For `require_going_on`, see `applying.engine.carry_out`.

    Raises StalePlanError, after its event, if the cluster is not as the next step expects.
    """
    # Stopping must work whatever else in the state directory is damaged.
    traits = [each.step.traits for each in agreed.steps]
    only_stops = all(each & STOPPING and Trait.ENDS_CLUSTER not in each for each in traits)
    recorded = remember_identity(context.identity) if only_stops else record_identity(context)
    await prepare(context, agreed)  # its work in the background goes on during the imports
    from etcdpilot.applying.engine import carry_out
    from etcdpilot.applying.executor import StepExecutor
    from etcdpilot.model.plans.events import Done, PlanBecameStale, Waiting
    from etcdpilot.workflows.context.time_limit import TIME_LIMIT

    context.state.keep_assumed()
    note_newcomers(context.wanted, context.state)
    executor = StepExecutor(
        context.wanted,
        context.hosts,
        context.state,
        journal_of(context),
        context.clock,
        context.connection,
        recorded,
    )
    executor.lock = context.lock
    executor.begin(agreed)

    def after_step(done: int, steps: int) -> None:
        if require_going_on is not None:
            require_going_on(done, steps)
        TIME_LIMIT.require_time(agreed, done)

    try:
        with TIME_LIMIT.postponed():
            async for event in carry_out(agreed, executor, after_step):
                if isinstance(event, Done):
                    context.done.append(event.step)
                if isinstance(event, PlanBecameStale):
                    async for on in executor.roll_back_if_ended():
                        yield Waiting(event.number, event.step, on)
                yield event
                if isinstance(event, PlanBecameStale):
                    raise StalePlanError(
                        f"The cluster changed before step {event.number}, so this step was not carried out.",
                        why=f"The plan expected: {event.relied_on}. Now: {event.observed}.",
                        remedy="Run the same command again. It makes a new plan from the current state.",
                    )
        executor.finish()
    finally:
        context.connection = executor.connection
        if context.lock is not None:
            context.lock.end()


async def start(context: ClusterContext) -> Plan:
    """The plan that builds a local cluster, or that starts the stopped members of one that exists.

    Raises Refused for a cluster on real hosts that does not exist yet: it is built by `apply`,
    which asks.
    """
    from etcdpilot.planning.commands.up import is_housekeeping, start_plan

    await settle_bootstrap(context)
    inputs = await look_at_whole_cluster(context)
    whole = planned(context, inputs)
    if not inputs.has_formed:
        if context.wanted.abilities.is_created_by_up:
            return whole
        raise Refused(
            f"{context.wanted.name} does not exist yet, and `up` cannot create it on other machines.",
            why="`up` starts stopped members, and creates new clusters on this machine only.",
            remedy=Remedy("To create it on its hosts:", Command("apply")),
            code="TOOL-004",
        )
    starting = start_plan(inputs)
    if starting.steps:
        return starting
    if is_housekeeping(whole):
        return whole
    context.waiting = whole
    return starting


async def stop(context: ClusterContext) -> Plan:
    """The plan that stops every member; their data stays."""
    from etcdpilot.planning.commands.down import stop_plan

    inputs = await look(context, remember_identity(context.identity))
    # The next start needs all voters, also one that an interrupted command has just promoted.
    return stop_plan(record_member_ids(context, inputs), because="it was requested")


async def restart(context: ClusterContext, only: frozenset[str] = frozenset()) -> Plan:
    """The plan that restarts all members, or `only` these, one at a time, except those that this
    run has restarted."""
    from etcdpilot.planning.commands.restart import restart_plan

    restarted = (step for step in context.done if Trait.RESTARTS in step.traits)
    done = frozenset(name for step in restarted for name in step.hosts)
    others = context.wanted.names - only if only else frozenset[str]()
    return restart_plan(await look(context, record_identity(context)), done | others)


async def move_leader(context: ClusterContext, to: str | None) -> Plan:
    """The plan that hands the leadership to this member, or to any other voter."""
    from etcdpilot.planning.commands.move_leader import move_leader_plan

    inputs = await look(context, remember_identity(context.identity))
    return move_leader_plan(inputs, to)


def planned(context: ClusterContext, inputs: PlanningInput) -> Plan:
    from etcdpilot.applying.versions import source_refusals
    from etcdpilot.model.steps.steps import SaveSnapshot
    from etcdpilot.planning.commands.apply import plan as apply_plan

    if context.wanted.tls.issuer.provided_files is not None:
        from etcdpilot.observing.certificates.trust import with_trust

        recorded = with_trust(inputs.recorded, context.wanted, context.state.root, inputs.observed)
        inputs = replace(inputs, recorded=recorded)
    found = apply_plan(inputs, context.waived)
    building = not inputs.recorded.formed or any(
        isinstance(each.step, SaveSnapshot) for each in found.steps
    )
    warnings = [str(each) for each in context.warnings if building or each.path != RELEASE]
    missing = (each.warning for each in missing_schedules(context.wanted, context.state))
    return replace(
        found,
        refusals=(*found.refusals, *source_refusals(context.wanted, found)),
        warnings=(*warnings, *missing, *found.warnings),
    )
