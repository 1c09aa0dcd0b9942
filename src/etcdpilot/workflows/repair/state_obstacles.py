"""Finds what a person must settle before the cluster of a cluster file can be repaired.

The table needs a cluster that exists, a current state and a login. Each of these has one exit.
"""

from copy import replace

from etcdpilot.clusterfile.loaded import FilePlace
from etcdpilot.files.user_files import folder_of, read_text
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import SHARED_STATE_UNUSABLE
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.errors import EtcdpilotError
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
from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.state.observation import BEFORE_RESTORE
from etcdpilot.model.state.unfinished_operations import OperationKind
from etcdpilot.planning.checks.ownership_checks import is_of_another_state, of_another_state
from etcdpilot.planning.commands.open_operations import refusal_by
from etcdpilot.planning.converge.member_changes import voting
from etcdpilot.planning.converge.returned_member_stops import returned_names
from etcdpilot.planning.repair.faults import INTERRUPTED, cause_of
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.state.shared_problems import not_shared_yet
from etcdpilot.workflows.change.edited_file import replace_text
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.cluster_file import read_file
from etcdpilot.workflows.repair.backup_offers import recovery_on_old_host
from etcdpilot.workflows.repair.managed_moves import ManagedMoves
from etcdpilot.workflows.repair.moves import NEW_CA
from etcdpilot.workflows.repair.repair_interface import RepairRun
from etcdpilot.workflows.repair.step_finder import task_for


def obstacle_before_goal(context: ClusterContext, diagnosis: Diagnosis) -> ManualTask | None:
    """Return a task if a person must act before any repair can be planned, or None.

    That is so if the state is outdated, unusable or not shared yet, or if the cluster does not
    exist or is being destroyed.
    """
    desired, cause = diagnosis.evidence.desired, next(iter(diagnosis.findings), INTERRUPTED)
    if desired is None or diagnosis.evidence.outdated:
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


def obstacle_before_table(context: ClusterContext, moves: ManagedMoves) -> NextStep | None:
    """Return the task or question that must be settled before the rule table is asked, or None.

    That is a failing API of Kubernetes, hosts of another state, an unfinished first start or
    migration, or a refused password. During an interrupted rebuild or with separate histories, only
    the first counts.
    """
    inputs, cause = moves.inputs, cause_of(moves.diagnosis, Move(Cure.CALL_PERSON))
    for name, host in inputs.observed.hosts:  # give up no member because Kubernetes fails
        if not (isinstance(host, Unknown) and host.is_api_failure):
            continue
        if name not in voting(inputs.observed):
            what = f"The pod of {name} could not be read: {host.why.rstrip('.')}."
            remedy = Remedy(what, host.remedy, "When Kubernetes answers:", Command("doctor"))
            return ManualTask(cause, remedy)
    if moves.picture.is_rebuilding or moves.picture.histories:
        return None
    names = sorted(inputs.wanted.names)
    if strangers := tuple(name for name in names if is_of_another_state(name, inputs)):
        return task_for(cause, of_another_state(inputs, strangers).error)
    for operation in moves.operations:
        if operation.kind in (OperationKind.FIRST_START, OperationKind.MOVE_IN):
            return task_for(cause, refusal_by(operation, inputs.wanted.name).error)
    for denial in inputs.observed.etcd.refusing.values():
        known = ManualTask(cause, Remedy(denial.remedy))
        if not context.connection.can_reset_password:
            return known
        text = "Is the password of root lost? A new one locks out whoever uses the old one."
        reset = Repair.asking(cause, RepairRequest(Deed.RESET_PASSWORD))
        reset = replace(reset, options=(("--reset-password",),))
        return Question(cause, Topic.STATE, text, (known, reset), denial.remedy)
    return None


async def without_any_host(
    question: Question, context: ClusterContext, moves: ManagedMoves
) -> Question:
    """Reword the question about lost hosts for a cluster in which no member's host answers.

    "Yes" leads to the old host of a moved member, if that has data. For a cluster of one host, it
    leads to a restore on the new members of the cluster file, or the manager words the answers if
    there are none. Otherwise the question is unchanged.
    """
    inputs = moves.inputs
    if remedy := await recovery_on_old_host(context, inputs):
        return replace(
            question, answers=(question.answers[0], ManualTask(question.cause, "Yes: " + remedy))
        )
    if len(inputs.observed.hosts) > 1 or inputs.recorded.is_between_clusters:
        return question
    if moves.hosts_in_file.keys() > inputs.wanted.names:
        restore = Command("restore latest").option("--lost", *inputs.wanted.names)
        remedy = Remedy("Yes: Restore a backup on the new members of the cluster file:", restore)
        return replace(question, answers=(question.answers[0], ManualTask(question.cause, remedy)))
    return replace(
        question, wording=inputs.wanted.manager.for_silent_only_member(*inputs.wanted.names)
    )


def after_stops_of_returned(step: NextStep, inputs: PlanningInput) -> NextStep:
    """Begin a step with the stop of the members which run with the data from before a restore.

    Those may accept writes, so they must not run on while a person decides.
    """
    lines: list[str | Command] = []
    for name in returned_names(inputs):
        machine = inputs.wanted.machine(name)
        host = inputs.observed.reachable[name]
        if host.runs:
            lines.append(f"{name} runs with the data {BEFORE_RESTORE}. Stop it on {machine.host}:")
            lines.append(platform_of(inputs.wanted).stop_command(machine, host))
    if not lines:
        return step
    if isinstance(step, Question):
        return replace(step, answers=(ManualTask(step.cause, Remedy(*lines)), *step.answers))
    return replace(step, remedy=Remedy(*lines, step.remedy))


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
