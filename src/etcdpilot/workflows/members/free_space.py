"""Frees space in the databases: compaction and defragmentation."""

from copy import replace

from etcdpilot.applying.freeing_space import explain_fullest, with_quotas
from etcdpilot.model.errors import LeftUnhealthy
from etcdpilot.model.etcd.space import NEARLY_FULL, Compaction
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.reports.clearance import Clearance
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.steps.space_steps import DefragmentMember
from etcdpilot.model.steps.step_facts import DataEffect
from etcdpilot.observing.members.member_status import ask
from etcdpilot.observing.state_reading import remember_identity
from etcdpilot.planning.commands.space_plans import Worth, defrag_plan, nospace_plan
from etcdpilot.state.consumer_records import paused_programs
from etcdpilot.workflows.change import planning_input
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.members.start_and_stop import require_members

KEPT_REVISIONS = Compaction.OLD_HISTORY.value


async def look(context: ClusterContext, recorded: RecordedState) -> PlanningInput:
    inputs = await planning_input.look(context, recorded)
    etcd = await with_quotas(inputs.observed.etcd, context.wanted, context.connection)
    return replace(inputs, observed=replace(inputs.observed, etcd=etcd))


async def defragment(
    context: ClusterContext, worth: Worth, only: frozenset[str] = frozenset()
) -> Plan:
    """The plan that defragments the members, one at a time, the leader last. Members that this run
    has already defragmented are left out."""
    require_members(context, only)
    recorded = replace(remember_identity(context.identity), paused=paused_programs(context.state))
    inputs = await look(context, recorded)
    done = frozenset(step.member for step in context.done if isinstance(step, DefragmentMember))
    return defrag_plan(inputs, worth, only, done)


async def make_room(
    context: ClusterContext, keep: int = KEPT_REVISIONS, up_to: int = 0, *, prove: bool = True
) -> Plan:
    """The plan that repairs a cluster that is read-only because its database is full."""
    observe = (
        look if prove else planning_input.look
    )  # otherwise only the alarm counts, not the quota
    inputs = await observe(context, remember_identity(context.identity))
    plan = nospace_plan(inputs, keep, up_to, prove=prove)
    return replace(plan, clearance=Clearance(DataEffect.DROPS_HISTORY))


async def still_nearly_full(context: ClusterContext) -> LeftUnhealthy | None:
    observed = await ask(context.connection)
    fullest = await explain_fullest(NEARLY_FULL, observed, context.connection, context.wanted)
    if fullest is None:
        return None
    name, why, remedy = fullest
    what = f"Writes work, but the database of {name} is still nearly full."
    return LeftUnhealthy(what, why=why, remedy=remedy)
