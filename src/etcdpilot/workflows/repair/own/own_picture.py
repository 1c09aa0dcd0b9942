"""Aims the repair of a cluster file at the settings that last ran, and makes its picture."""

from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from copy import replace
from functools import partial

from etcdpilot.diagnosing.member_views import member_views
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.repair_picture import Picture
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.way_back import by_restore
from etcdpilot.model.state.operations import OpenOperation, OperationKind
from etcdpilot.observing.starts.log_endings import log_report
from etcdpilot.planning.repair.classifier import Wishes, classify
from etcdpilot.planning.repair.member_verdicts import PlatformFacts
from etcdpilot.state.restores import unfinished
from etcdpilot.workflows.change.lost_hosts import left_out, record_returns, recorded_lost
from etcdpilot.workflows.change.open_operations import binding_operations
from etcdpilot.workflows.change.outdated_copies import REVERT
from etcdpilot.workflows.change.planning_input import look
from etcdpilot.workflows.change.repair_goal import RepairGoal, displaced_members, goal_of
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.doctor.diagnose import diagnose
from etcdpilot.workflows.repair.interface import Attempts, RepairRun
from etcdpilot.workflows.repair.lost_hosts import recorded_as_gone
from etcdpilot.workflows.repair.own.own_members import OwnMembers
from etcdpilot.workflows.repair.own.own_moves import OwnMoves
from etcdpilot.workflows.repair.own.own_obstacles import obstacle_before_goal
from etcdpilot.workflows.repair.space import with_space_forecast

MOST_REDIAGNOSES = 2  # the first may show that members have moved, which changes the goal


@asynccontextmanager
async def own_platform(
    cluster: Cluster,
    context: ClusterContext,
    diagnosis: Diagnosis,
    run: RepairRun | None = None,
    effort: Effort | None = None,
) -> AsyncIterator[OwnMembers]:
    """Build the `RepairPlatform` of a cluster file from its diagnosis, with the cluster's picture.

    A repair aims at the settings that last ran. If those differ from the file, which `diagnosis` is
    of, the cluster is opened and diagnosed again with them.
    """
    inputs = inputs_of_file = await input_for_plans(context, diagnosis)
    state = context.state
    goal = RepairGoal(cluster)
    async with AsyncExitStack() as stack:
        rediagnoses = 0 if obstacle_before_goal(context, diagnosis) else MOST_REDIAGNOSES
        for _ in range(rediagnoses):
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
        planned = diagnosis
        if inputs is not diagnosis.inputs:  # moves must name the members as plans do
            members = member_views(diagnosis.evidence, inputs)
            planned = replace(diagnosis, inputs=inputs, members=members)
        gone = await recorded_as_gone(context, planned, run.lost if run else ())
        wishes = Wishes(run.named if run else (), tuple(gone))
        picture = own_picture(planned, operations, run.attempts if run else Attempts(), wishes)
        new_hosts = run.new_hosts if run else []
        hosts_in_file = {member.name: member.host for member in cluster.wanted.members}
        moves = OwnMoves(diagnosis, inputs, operations, new_hosts, hosts_in_file, gone)
        machine = inputs.wanted.abilities.machine
        platform = OwnMembers(goal, context, diagnosis, inputs, picture, moves, machine)
        if run is not None:
            note_for_summary(platform, run)
        yield platform


def note_for_summary(platform: OwnMembers, run: RepairRun) -> None:
    """Note what the repair leaves to other commands, and which hosts its way back leaves out."""
    report, goal = run.report, platform.goal
    report.edits = (*goal.left, *goal.inseparable)
    report.unfinished = list(platform.moves.unfinished())
    unrecorded = set(platform.absent).difference(left_out(platform.context))
    report.way_to = partial(by_restore, lost=sorted(unrecorded))
    if not run.dry_run:
        record_returns(platform.context, "repair")


def own_picture(
    diagnosis: Diagnosis, operations: Sequence[OpenOperation], attempts: Attempts, wishes: Wishes
) -> Picture:
    """Classify a diagnosis with the open operations, and the last lines of leaving members.

    A diagnosis does not read those logs. An interrupted restore has had its word about lost hosts.
    """
    inputs = diagnosis.inputs
    assert inputs is not None
    crashed = []
    for member in diagnosis.members:
        host = inputs.observed.reachable.get(inputs.observed.host_name(member.name))
        crash = log_report(host.service.log_tail).crash if host and not member.stays else None
        if crash and crash.fault.spoils_data:
            crashed.append(member.name)
    restore = next((operation.restore for operation in operations if operation.restore), None)
    if restore:
        wishes = replace(wishes, lost=(*restore.lost, *wishes.lost))
    is_rescuing = any(operation.kind is OperationKind.RESCUE for operation in operations)
    facts = PlatformFacts(unusable=crashed, is_rebuilding=bool(restore), is_rescuing=is_rescuing)
    return classify(diagnosis, attempts, wishes, facts)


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
