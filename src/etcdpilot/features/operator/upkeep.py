"""`upkeep run` within a round: the operator takes the place of its timer."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from math import inf

from etcdpilot.console.errors import unforeseen
from etcdpilot.features.operator.conditions import StatusProblem
from etcdpilot.features.operator.kubectl_advice import for_reader
from etcdpilot.features.operator.status_writer import ResourceReport, StatusDialog
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.maintenance import EVERY_RUN, Outcome, Task, TaskResult, UpkeepRecord
from etcdpilot.model.spec.backups import interval_of
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.planning.commands.maintenance import (
    default_schedule,
    due_tasks,
    intervals,
    next_time,
)
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.upkeep import HISTORY, TASKS
from etcdpilot.workflows.change.execute import execute
from etcdpilot.workflows.change.interface import Change, ChangeOutcome, Dialog
from etcdpilot.workflows.context.selected_cluster import SelectedCluster
from etcdpilot.workflows.doctor.diagnose import diagnose_cluster
from etcdpilot.workflows.upkeep.maintenance import run_alone
from etcdpilot.workflows.upkeep.unattended import MaintainedCluster

NEED_A_STORE = (Task.BACKUP, Task.TEST_RESTORE)
COSTLY = {*NEED_A_STORE, Task.COMPARE}


@dataclass
class RoundUpkeep:
    report: ResourceReport
    cluster: SelectedCluster
    has_repaired: bool = False

    async def run(self, *, is_sick: bool, is_new: bool) -> bool:
        """Whether a task was due. In a sick cluster, repairs are looked for in every round. A task
        that has failed is tried at once if its cause may be gone: if the spec `is_new`, or the
        members have recovered."""
        cluster, state = self.cluster, StateFolder(self.cluster.state)
        record = state.read(TASKS)
        due = set(due_tasks(every(cluster.wanted), record, datetime.now(UTC)))
        if is_sick or state.read(HISTORY).problems:
            due |= {Task.REPAIR}
        failed = {x.result.task for x in record.tasks if x.result.outcome is Outcome.FAILED}
        if not is_sick:
            due |= (failed if is_new else failed - COSTLY) & every(cluster.wanted).keys()
        if due:
            maintained = MaintainedCluster(
                cluster.wanted, cluster.state, self.change, cluster.open, self.diagnose, unforeseen
            )
            await run_alone(maintained, frozenset(due), self.show, scheduled=False)
        return bool(due)

    async def change(self, change: Change, policy: Dialog) -> ChangeOutcome:
        dialog = StatusDialog(self.report, policy)
        outcome = await execute(self.cluster.file, self.cluster.state, change, dialog)
        self.has_repaired |= dialog.has_begun
        return outcome

    async def diagnose(self) -> Diagnosis:
        async with self.cluster.open() as context:
            return await diagnose_cluster(context)

    def show(self, result: TaskResult) -> None:
        self.report.on_progress()
        if result.outcome is Outcome.DONE and result.task in NEED_A_STORE:
            reason = "BackedUp" if result.task is Task.BACKUP else "BackupTested"
            self.report.event(reason, for_reader(result.text, self.report.name))


def left_to_people(cluster: SelectedCluster, *, is_sick: bool) -> list[StatusProblem]:
    """By the last try of each task. A sick cluster has a newer diagnosis than that of its task."""
    tasks = StateFolder(cluster.state).read(TASKS).tasks
    wanted = every(cluster.wanted).keys() - ({Task.DOCTOR} if is_sick else set())
    record = UpkeepRecord(tuple(each for each in tasks if each.result.task in wanted))
    return [StatusProblem("UpkeepFailed", x.what, x.why, x.remedy) for x in record.troubles]


def every(wanted: ClusterSpec) -> dict[Task, timedelta]:
    """Rounds are more frequent than the runs of a timer, so each task has an interval. Without a
    store, a backup would end with the operator's pod."""
    timer = interval_of(default_schedule(wanted))
    return {
        task: timer if interval == EVERY_RUN else interval
        for task, interval in intervals(wanted).items()
        if wanted.backup is not None or task not in NEED_A_STORE
    }


def due_in(cluster: SelectedCluster) -> float:
    """Seconds until the next backup or renewal. All else can wait for the next usual round."""
    record, now = StateFolder(cluster.state).read(TASKS), datetime.now(UTC)
    times = (
        (next_time(interval, record.completed(task), now) - now).total_seconds()
        for task, interval in every(cluster.wanted).items()
        if task in (Task.BACKUP, Task.CERTIFICATES)
    )
    return min((each for each in times if each > 0), default=inf)
