"""Restarts members and moves the leadership. The cluster file stays as it is."""

from __future__ import annotations

from etcdpilot.model.errors import SpecError
from etcdpilot.model.plans.plans import Plan
from etcdpilot.workflows.change import operations
from etcdpilot.workflows.change.interface import Change, Goal
from etcdpilot.workflows.context.cluster_context import ClusterContext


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


def require_members(context: ClusterContext, names: frozenset[str]) -> None:
    if unknown := sorted(names - context.wanted.names):
        raise SpecError(
            f"There is no member {unknown[0]}.",
            remedy=f"Members: {', '.join(sorted(context.wanted.names))}.",
        )
