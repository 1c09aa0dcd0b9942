"""Finds the next step for a cluster with a cluster file.

The table needs a cluster that exists, a current state and a login. Each of these has one exit.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from copy import replace

from etcdpilot.clusterfile.loaded import FilePlace
from etcdpilot.diagnosing.member_views import member_views
from etcdpilot.files.user_files import folder_of, read_text
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import SHARED_STATE_UNUSABLE
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.next_step import (
    Deed,
    ManualTask,
    NextStep,
    Question,
    Repair,
    RepairRequest,
    Topic,
)
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.repair_picture import Cure, HostState, Move, Picture
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.state.observation import BEFORE_RESTORE
from etcdpilot.model.state.operations import OpenOperation, OperationKind
from etcdpilot.observing.starts.log_endings import log_report
from etcdpilot.planning.checks.ownership import is_of_another_state, of_another_state
from etcdpilot.planning.commands.open_operations import refusal_by
from etcdpilot.planning.converge.members import voting
from etcdpilot.planning.converge.returned import returned_names
from etcdpilot.planning.repair.classifier import Wishes, classify
from etcdpilot.planning.repair.faults import INTERRUPTED, cause_of
from etcdpilot.planning.repair.member_verdicts import PlatformFacts
from etcdpilot.planning.repair.table import is_healthy
from etcdpilot.platforms.registry import platform_of
from etcdpilot.state.restores import unfinished
from etcdpilot.state.shared_problems import not_shared_yet
from etcdpilot.workflows.change.edited_file import replace_text
from etcdpilot.workflows.change.lost_hosts import recorded_lost
from etcdpilot.workflows.change.lost_members import probe_lost_members
from etcdpilot.workflows.change.open_operations import binding_operations
from etcdpilot.workflows.change.outdated_copies import REVERT
from etcdpilot.workflows.change.planning_input import look
from etcdpilot.workflows.change.repair_goal import RepairGoal, displaced_members, goal_of
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.cluster_file import read_file
from etcdpilot.workflows.doctor.diagnose import diagnose
from etcdpilot.workflows.repair.interface import Attempts, RepairRun
from etcdpilot.workflows.repair.lost_hosts import probed, recorded_as_gone
from etcdpilot.workflows.repair.moves import NEW_CA
from etcdpilot.workflows.repair.next_step import blocking_disk_fault, next_step, task_for
from etcdpilot.workflows.repair.own.backups import recovery_on_old_host, with_best_backup
from etcdpilot.workflows.repair.own.own_members import OwnMembers
from etcdpilot.workflows.repair.own.own_moves import OwnMoves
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
        yield OwnMembers(goal, context, diagnosis, inputs, picture, moves, machine)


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


async def own_next_step(platform: OwnMembers, run: RepairRun | None = None) -> NextStep | None:
    """Return the next repair, question or task for a cluster file, or None if it is healthy.

    Obstacles such as an outdated state come before the rule table. A question gets the probes of
    silent hosts and the best backup. A question or a task begins with the stop of members that run
    with the data from before a restore.
    """
    context, inputs, diagnosis = platform.context, platform.inputs, platform.diagnosis
    if not diagnosis.is_bad and is_healthy(platform.picture):
        return None
    if step := obstacle_before_goal(context, diagnosis) or entry_step(platform):
        return step
    gone = platform.picture.names(lambda member: member.host is HostState.SILENT)
    attempts = run.attempts if run else Attempts()
    probes, step = await asyncio.gather(
        probe_lost_members(context, gone), next_step(platform, attempts)
    )
    if step is None or isinstance(step, Repair):
        return step
    are_all_gone = not platform.picture.has_quorum and inputs.wanted.names <= set(gone)
    if isinstance(step, Question) and are_all_gone:
        return await without_any_host(step, platform)
    step = await probed(step, probes, context)
    if run is None or not run.backup:
        step = await with_best_backup(step, context, inputs, names_kept=run is None)
    stops = stops_of_returned(inputs)
    if not stops:
        return step
    if isinstance(step, Question):  # they must not run on while a person decides
        return replace(step, answers=(ManualTask(step.cause, stops), *step.answers))
    return replace(step, remedy=Remedy(stops, step.remedy))


def obstacle_before_goal(context: ClusterContext, diagnosis: Diagnosis) -> ManualTask | None:
    """Return a task if a person must act before any repair can be planned, or None.

    That is so if the state is outdated, unusable or not shared yet, the cluster does not exist or
    is being destroyed, or a member runs with data that no repair can judge.
    """
    desired, disk_fault = diagnosis.evidence.desired, blocking_disk_fault(diagnosis)
    cause = disk_fault or next(iter(diagnosis.findings), INTERRUPTED)
    if desired is None or diagnosis.evidence.outdated or disk_fault:
        return ManualTask(cause, Remedy(cause.remedy))
    if desired.being_destroyed:
        refusal = desired.plan.refusals[0]
        return ManualTask(cause, Remedy(refusal.what, refusal.remedy))
    if desired.state_problem:
        what, _, advice = desired.state_problem
        cause = next(
            (finding for finding in diagnosis.findings if finding.rule == SHARED_STATE_UNUSABLE),
            cause,
        )
        return ManualTask(cause, Remedy(what, advice))
    shared = context.wanted.state
    if shared and not shared.signed_by:
        return task_for(cause, not_shared_yet(shared.place.store))
    if not (desired.exists or desired.restoring):  # to build a cluster is no repair
        return ManualTask(cause, Remedy(cause.remedy))
    return None


def entry_step(platform: OwnMembers) -> NextStep | None:
    """Return the task or question that must be settled before the rule table is asked, or None.

    That is a failing API of Kubernetes, hosts of another state, an unfinished first start or
    migration, or a refused password. During an interrupted rebuild or with separate histories, only
    the first counts.
    """
    inputs, cause = platform.inputs, cause_of(platform.diagnosis, Move(Cure.CALL_PERSON))
    for name, host in inputs.observed.hosts:  # give up no member because Kubernetes fails
        if not (isinstance(host, Unknown) and host.is_api_failure):
            continue
        if name not in voting(inputs.observed):
            what = f"The pod of {name} could not be read: {host.why.rstrip('.')}."
            remedy = Remedy(what, host.remedy, "When Kubernetes answers:", Command("doctor"))
            return ManualTask(cause, remedy)
    if platform.picture.is_rebuilding or platform.picture.histories:
        return None
    names = sorted(inputs.wanted.names)
    if strangers := tuple(name for name in names if is_of_another_state(name, inputs)):
        return task_for(cause, of_another_state(inputs, strangers).error)
    for operation in platform.own_moves.operations:
        if operation.kind in (OperationKind.FIRST_START, OperationKind.MOVE_IN):
            return task_for(cause, refusal_by(operation, inputs.wanted.name).error)
    for denial in inputs.observed.etcd.refusing.values():
        known = ManualTask(cause, Remedy(denial.remedy))
        if not platform.context.connection.can_reset_password:
            return known
        text = "Is the password of root lost? A new one locks out whoever uses the old one."
        reset = Repair.asking(cause, RepairRequest(Deed.RESET_PASSWORD))
        reset = replace(reset, options=(("--reset-password",),))
        return Question(cause, Topic.STATE, text, (known, reset), denial.remedy)
    return None


async def without_any_host(question: Question, platform: OwnMembers) -> Question:
    """Reword the question about lost hosts for a cluster in which no member's host answers.

    "Yes" leads to the old host of a moved member, if that has data. For a cluster of one host, it
    leads to a restore on the new members of the cluster file, or the manager words the answers if
    there are none. Otherwise the question is unchanged.
    """
    context, inputs = platform.context, platform.inputs
    if remedy := await recovery_on_old_host(context, inputs):
        return replace(
            question, answers=(question.answers[0], ManualTask(question.cause, "Yes: " + remedy))
        )
    if len(inputs.observed.hosts) > 1 or inputs.recorded.is_between_clusters:
        return question
    if platform.own_moves.hosts_in_file.keys() > inputs.wanted.names:
        restore = Command("restore latest").option("--lost", *inputs.wanted.names)
        remedy = Remedy("Yes: Restore a backup on the new members of the cluster file:", restore)
        return replace(question, answers=(question.answers[0], ManualTask(question.cause, remedy)))
    return replace(
        question, wording=inputs.wanted.manager.for_silent_only_member(*inputs.wanted.names)
    )


def stops_of_returned(inputs: PlanningInput) -> Remedy:
    """Return the commands that stop the members which run with the data from before a restore.

    Those may accept writes. The remedy is empty if none runs.
    """
    lines: list[str | Command] = []
    for name in returned_names(inputs):
        machine = inputs.wanted.machine(name)
        host = inputs.observed.reachable[name]
        if host.runs:
            lines.append(f"{name} runs with the data {BEFORE_RESTORE}. Stop it on {machine.host}:")
            lines.append(platform_of(inputs.wanted).stop_command(machine, host))
    return Remedy(*lines)


def without_ca_key(
    cluster: Cluster, cause: Finding, error: EtcdpilotError, run: RepairRun
) -> Cluster:
    """Ask whether the CA key of an adopted cluster is lost, and write that into its cluster file.

    Return the cluster as the edited file describes it. Without a "yes", the question raises
    Refused. A dry run raises `error` and edits nothing.
    """
    from etcdpilot.clusterfile.edit import with_edit

    edits = [edit for edit in error.edits if isinstance(edit, SpecEdit)]
    elsewhere = Remedy("No: Start the host that has it, or set adopted.ca-key-file to a copy.")
    lost = Repair(cause, Remedy(f"Yes: {NEW_CA}", *edits), options=(("--new-ca",),))
    text = f"{error.what} Is it lost?"
    run.answer(Question(cause, Topic.STATE, text, (ManualTask(cause, elsewhere), lost)))
    if run.dry_run:
        raise error
    before = after = read_text(cluster.file)
    for edit in edits:
        after = with_edit(after, edit, FilePlace(str(cluster.file), str(folder_of(cluster.file))))
    replace_text(cluster.file, before, after)
    return replace(cluster, wanted=read_file(cluster.file)[0])
