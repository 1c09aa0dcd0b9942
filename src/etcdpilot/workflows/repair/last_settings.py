"""Aims the repair of a cluster file at the settings that last ran."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from copy import replace
from functools import partial

from etcdpilot.diagnosing.member_views import member_views
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.way_back import by_restore
from etcdpilot.model.state.unfinished_operations import OpenOperation
from etcdpilot.state.restores import unfinished
from etcdpilot.workflows.change.lost_hosts import left_out, record_returns, recorded_lost
from etcdpilot.workflows.change.operation_guard import binding_operations
from etcdpilot.workflows.change.outdated_copies import REVERT
from etcdpilot.workflows.change.planning_input import look
from etcdpilot.workflows.change.repair_goal import RepairGoal, displaced_members, goal_of
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.doctor.diagnose import diagnose
from etcdpilot.workflows.repair.lost_host_questions import recorded_as_gone
from etcdpilot.workflows.repair.managed_members import ManagedMembers
from etcdpilot.workflows.repair.repair_interface import Attempts, RepairRun
from etcdpilot.workflows.repair.space_measuring import with_space_forecast
from etcdpilot.workflows.repair.state_obstacles import obstacle_before_goal
from etcdpilot.workflows.repair.step_finder import blocking_disk_fault

MOST_REDIAGNOSES = 2  # the first may show that members have moved, which changes the goal


@asynccontextmanager
async def managed_platform(
    cluster: Cluster,
    context: ClusterContext,
    diagnosis: Diagnosis,
    run: RepairRun | None = None,
    effort: Effort | None = None,
) -> AsyncIterator[ManagedMembers]:
    """Build the `RepairPlatform` of a cluster file from its diagnosis.

    A repair aims at the settings that last ran. If those differ from the file, which `diagnosis` is
    of, the cluster is opened and diagnosed again with them.
    """
    inputs = inputs_of_file = await input_for_plans(context, diagnosis)
    state = context.state
    goal = RepairGoal(cluster)
    async with AsyncExitStack() as stack:
        obstacle = blocking_disk_fault(diagnosis) or obstacle_before_goal(context, diagnosis)
        for _ in range(0 if obstacle else MOST_REDIAGNOSES):
            earlier, displaced = goal, displaced_members(goal, diagnosis, inputs_of_file)
            goal = goal_of(cluster, state, inputs_of_file, displaced, diagnosis)
            if goal.basis == earlier.basis:
                break
            context = await stack.enter_async_context(goal.cluster.open())
            context = context.waiving(REVERT)  # the first diagnosis has checked the user's file
            if run is not None:
                await context.hosts.watch_lost({*run.lost, *recorded_lost(context)})
            diagnosis = await diagnose(
                context, Depth.HOSTS, effort=effort, is_for_repair=run is not None
            )
            inputs = await input_for_plans(context, diagnosis)
        if run is not None:
            diagnosis = await with_space_forecast(diagnosis, context.connection, run)
        operations = tuple(binding_operations(context.state, inputs.observed.membership))
        restore = None if diagnosis.is_bad else unfinished(context.state)
        if restore and restore.started:
            operations += (OpenOperation.of_restore(restore),)  # interrupted in its last checks
        if inputs is not diagnosis.inputs:  # moves must name the members as plans do
            members = member_views(diagnosis.evidence, inputs)
            diagnosis = replace(diagnosis, inputs=inputs, members=members)
        platform = ManagedMembers(
            goal.cluster,
            diagnosis,
            run.attempts if run else Attempts(),
            operations,
            new_hosts=run.new_hosts if run else (),
            hosts_in_file={member.name: member.host for member in cluster.wanted.members},
            gone=await recorded_as_gone(context, diagnosis, run.lost if run else ()),
            named=run.named if run else (),
            goal=goal,
            context=context,
        )
        if run is not None:
            note_for_summary(platform, run)
        yield platform


def note_for_summary(platform: ManagedMembers, run: RepairRun) -> None:
    """Note what the repair leaves to other commands, and which hosts its way back leaves out."""
    report, goal = run.report, platform.goal
    report.edits = (*goal.left, *goal.inseparable)
    report.unfinished = list(platform.unfinished())
    unrecorded = set(platform.absent).difference(left_out(platform.context))
    report.way_to = partial(by_restore, lost=sorted(unrecorded))
    if not run.dry_run:
        record_returns(platform.context, "repair")


async def input_for_plans(context: ClusterContext, diagnosis: Diagnosis) -> PlanningInput:
    """Return the planner's input of a diagnosis, or observe again if plans need more.

    They do if members are leaving, or one has answered under a name without an endpoint: plans need
    the hosts of leaving members, and give those members other names.
    """
    inputs = diagnosis.inputs
    assert inputs is not None
    answering = inputs.observed.etcd.answers.keys()
    if context.wanted.former or not answering <= context.connection.endpoints.keys():
        return await look(context, inputs.recorded)
    return inputs
