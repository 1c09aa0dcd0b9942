"""Stops, starts and restarts members, and moves the leadership. The cluster file stays as it is."""

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, unknown_member
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.spec.managers import BEFORE_REBOOT
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.planning.commands.restart_plans import (
    member_stop_plan,
    move_leader_plan,
    restart_plan,
)
from etcdpilot.planning.commands.up_plan import member_start_plan, start_plan
from etcdpilot.state.records import STOPPED
from etcdpilot.workflows.change.planning_input import look, look_at_whole_cluster, record_identity
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext


async def restart(context: ClusterContext, only: frozenset[str] = frozenset()) -> Plan:
    """Plan a rolling restart of all members or `only` these, without those already restarted."""
    require_members(context, only)
    restarted = (step for step in context.done if Trait.RESTARTS in step.traits)
    done = frozenset(name for step in restarted for name in step.hosts)
    others = context.wanted.names - only if only else frozenset[str]()
    inputs = await look(context, record_identity(context))
    return restart_plan(inputs, done | others)


async def move_leader(context: ClusterContext, to: str | None) -> Plan:
    """Plan to hand the leadership to this member, or to any other voter."""
    require_members(context, frozenset(() if to is None else (to,)))
    inputs = await look(context)
    return move_leader_plan(inputs, to)


async def stop(context: ClusterContext, name: str) -> Plan:
    if context.wanted.abilities.follows_manager:
        what = f"{context.wanted.manager.name} manages {name}, and starts it with its node."
        raise Refused(what, remedy=BEFORE_REBOOT, code="REF-010")
    return member_stop_plan(await look_at_voters(context, (name,)), name)


def record_stop(context: LockedContext, name: str) -> None:
    """Record the stop before it happens, so that nothing starts the member after a kill."""
    member_id = dict(context.identity.member_ids)[name]
    context.state.write(STOPPED, {**context.state.read(STOPPED), member_id: context.clock.now()})


async def start(context: ClusterContext, names: tuple[str, ...]) -> Plan:
    if context.wanted.abilities.follows_manager:  # its control plane may have to start too
        return start_plan(await look_at_voters(context, names))
    return member_start_plan(await look_at_voters(context, names), names)


async def look_at_voters(context: ClusterContext, names: tuple[str, ...]) -> PlanningInput:
    require_members(context, frozenset(names))
    inputs = await look_at_whole_cluster(context)
    if joining := sorted(set(names) - inputs.observed.membership.voters):
        remedy = Remedy("Let it join first:", Command("apply"))
        raise Refused(f"{joining[0]} is not a voter yet.", remedy=remedy, code="I23")
    return inputs


def require_members(context: ClusterContext, names: frozenset[str]) -> None:
    if unknown := sorted(names - context.wanted.names):
        raise unknown_member(unknown[0], sorted(context.wanted.names))
