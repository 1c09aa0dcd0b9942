"""Frees space in the databases: compaction and defragmentation."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from etcdpilot.model.plans import Plan
from etcdpilot.model.upkeep import DefragmentMember
from etcdpilot.observing.recorded_state import remember_identity
from etcdpilot.planning.space import Worth, defrag_plan, nospace_plan
from etcdpilot.state.paused import paused_programs
from etcdpilot.workflows import opening
from etcdpilot.workflows.opening import ClusterContext

if TYPE_CHECKING:
    pass


KEPT_REVISIONS = 1000  # of the history, when a full database is compacted


async def defragment(
    context: ClusterContext, worth: Worth, only: frozenset[str] = frozenset()
) -> Plan:
    """The plan that defragments the members, one at a time, the leader last. Members that this run
    has already defragmented are left out."""
    recorded = replace(remember_identity(context.identity), paused=paused_programs(context.state))
    inputs = await opening.look(context, recorded)
    done = frozenset(step.member for step in context.done if isinstance(step, DefragmentMember))
    return defrag_plan(inputs, worth, only, done)


async def make_room(
    context: ClusterContext, keep: int = KEPT_REVISIONS, up_to: int = 0, *, prove: bool = True
) -> Plan:
    """The plan that repairs a cluster that is read-only because its database is full."""
    inputs = await opening.look(context, remember_identity(context.identity))
    return nospace_plan(inputs, keep, up_to, prove=prove)
