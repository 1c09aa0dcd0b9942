"""Stops, starts and restarts members, and moves the leadership. The cluster file stays as it is."""

from __future__ import annotations

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.planning.commands.down import member_stop_plan
from etcdpilot.planning.commands.up import member_start_plan
from etcdpilot.state.records import STOPPED
from etcdpilot.workflows.change import operations
from etcdpilot.workflows.change.interface import Change, Goal
from etcdpilot.workflows.change.planning_input import look_at_whole_cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext


def restart(names: frozenset[str] = frozenset()) -> Change:
    """All members, or only these."""

    async def plan(context: ClusterContext) -> Plan:
        require_members(context, names)
        return await operations.restart(context, names)

    return Change("restart", plan=plan, goal=Goal.KEEP_HEALTHY)


def move_leader(to: str | None) -> Change:
    """To this member, or to any other voter."""

    async def plan(context: ClusterContext) -> Plan:
        require_members(context, frozenset(() if to is None else (to,)))
        return await operations.move_leader(context, to)

    return Change("member move-leader", plan=plan, goal=Goal.KEEP_HEALTHY)


def stop(name: str) -> Change:
    """Record the stop before it happens, so that nothing starts the member after a kill."""

    async def plan(context: ClusterContext) -> Plan:
        if context.wanted.abilities.follows_manager:
            what = (
                f"{context.wanted.manager.name} manages {name}, so etcdpilot does not keep it down."
            )
            raise Refused(what, remedy=context.wanted.manager.before_reboot, code="REF-010")
        return member_stop_plan(await look_at_voters(context, (name,)), name)

    def record(context: LockedContext) -> None:
        member_id = dict(context.identity.member_ids)[name]
        context.state.write(
            STOPPED, {**context.state.read(STOPPED), member_id: context.clock.now()}
        )

    return Change(f"member stop {name}", plan, record=record, goal=Goal.STOP)


def start(names: tuple[str, ...]) -> Change:
    async def plan(context: ClusterContext) -> Plan:
        return member_start_plan(await look_at_voters(context, names), names)

    return Change(f"member start {' '.join(names)}", plan, goal=Goal.KEEP_HEALTHY)


async def look_at_voters(context: ClusterContext, names: tuple[str, ...]) -> PlanningInput:
    require_members(context, frozenset(names))
    inputs = await look_at_whole_cluster(context)
    if joining := sorted(set(names) - inputs.observed.membership.voters):
        remedy = Remedy("Let it join first:", Command("apply"))
        raise Refused(f"{joining[0]} is not a voter yet.", remedy=remedy, code="I23")
    return inputs


def require_members(context: ClusterContext, names: frozenset[str]) -> None:
    if unknown := sorted(names - context.wanted.names):
        raise SpecError(
            f"There is no member {unknown[0]}.",
            remedy=f"Members: {', '.join(sorted(context.wanted.names))}.",
        )
