"""`upkeep run` within a round: the operator takes the place of its timer."""

from collections.abc import Collection
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from math import inf

from etcdpilot.console.error_output import unforeseen
from etcdpilot.features.operator.approval import digest_of
from etcdpilot.features.operator.backup_status import write_backup_list
from etcdpilot.features.operator.conditions import for_reader
from etcdpilot.features.operator.status_writer import ResourceReport, StatusDialog
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.status import Status
from etcdpilot.model.reports.upkeep_tasks import (
    EVERY_RUN,
    Outcome,
    Task,
    TaskResult,
    Trouble,
    UpkeepRecord,
)
from etcdpilot.model.spec.backup_settings import interval_of
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.planning.commands.maintenance_tasks import (
    default_schedule,
    due_tasks,
    intervals,
    next_time,
)
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.upkeep_notes import HISTORY, TASKS
from etcdpilot.workflows.change.change_interface import Change, ChangeOutcome, Dialog
from etcdpilot.workflows.change.execute import execute
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.doctor.diagnose import diagnose
from etcdpilot.workflows.upkeep.maintenance_run import run_alone
from etcdpilot.workflows.upkeep.unattended import MaintainedCluster

NEED_A_STORE = (Task.BACKUP, Task.TEST_RESTORE)
COSTLY = {*NEED_A_STORE, Task.COMPARE}


@dataclass
class RoundUpkeep:
    report: ResourceReport
    cluster: Cluster
    has_repaired: bool = False

    async def run(self, *, is_sick: bool, retries: bool) -> bool:
        """Run the tasks that are due, except the diagnosis. Tell whether there were any.

        In a sick cluster, repairs are looked for in every round. A task that has left a problem
        runs again at once if its cause may be gone: with `retries`, or after an outage.
        """
        record, recovered = open_record(self.cluster), healthy_since(self.report)
        due = set(due_tasks(every(self.cluster.wanted), record, datetime.now(UTC)))
        if is_sick or StateFolder(self.cluster.state).read(HISTORY).problems:
            due.add(Task.REPAIR)
        for problem in record.problems:
            last = record.of(problem.task)
            may_be_cured = recovered and (retries or last is None or last.ended < recovered)
            is_error, is_cheap = problem.trouble.severity.is_bad, problem.task not in COSTLY
            if (may_be_cured and (is_error or is_cheap)) or (is_error and is_cheap and not is_sick):
                due.add(problem.task)
        due.discard(Task.DOCTOR)
        if due:
            await self.run_tasks(due)
        return bool(due)

    async def run_tasks(self, tasks: Collection[Task]) -> list[TaskResult]:
        cluster, results = self.cluster, []

        def note(result: TaskResult) -> None:
            results.append(result)
            self.show(result)

        maintained = MaintainedCluster(
            cluster, self.change, cluster.open, self.diagnose, unforeseen
        )
        await run_alone(maintained, frozenset(tasks), note, scheduled=False)
        if any(x.task is Task.TEST_RESTORE and x.outcome is not Outcome.WAITING for x in results):
            await write_backup_list(self.report, cluster)
        return [each for each in results if each.task in tasks]

    def has_unconfirmed_errors(self, status: Status) -> bool:
        """Tell whether the last diagnosis has errors that this newer look does not show."""
        if not status.healthy and self.report.status.get("diagnosed") == self.situation(status):
            return False  # the outage would hide the same things from another one
        present = {Trouble.of(each).key for each in status.findings}
        stored = open_record(self.cluster).limited_to({Task.DOCTOR}).troubles
        return any(each.key not in present for each in stored)

    def is_diagnosis_due(self, status: Status) -> bool:
        """Tell whether its time has come, or a warning may have begun or ended."""
        record, now = open_record(self.cluster), datetime.now(UTC)
        has_news = self.report.status.get("diagnosed") != self.situation(status)
        is_time = Task.DOCTOR in due_tasks(every(self.cluster.wanted), record, now)
        return is_time or (has_news and status.healthy)

    async def renew_diagnosis(self, status: Status) -> None:
        situation = self.situation(status)
        await self.run_tasks({Task.DOCTOR})
        self.report.write({"diagnosed": situation})

    def situation(self, status: Status) -> str:
        """Return a digest of what warnings depend on, as far as each round knows that anyway."""
        facts: list[object] = [self.report.generation, self.report.status.get("finishedRequest")]
        facts += self.report.status.get("drift", ())
        facts += ((row.id, row.state, row.version) for row in status.members)
        facts += sorted(each.rule for each in status.findings)
        if backups := status.backups:
            is_copy_late = bool(backups.copy and backups.copy.behind_since)
            facts += (backups.overdue, backups.predates_restore, is_copy_late)
            facts += (backups.damage, backups.signers)
            if noted := backups.recording:
                facts += (noted.is_silent(datetime.now(UTC)), noted.gaps, noted.uncopied_since)
        return digest_of(*map(str, facts))

    async def change(self, change: Change, policy: Dialog) -> ChangeOutcome:
        dialog = StatusDialog(self.report, policy)
        outcome = await execute(self.cluster, change, dialog)
        self.has_repaired |= dialog.has_begun
        return outcome

    async def diagnose(self) -> Diagnosis:
        async with self.cluster.open() as context:
            return await diagnose(context, Depth.HOSTS)

    def show(self, result: TaskResult) -> None:
        self.report.on_progress()
        if result.outcome is Outcome.DONE and result.task in NEED_A_STORE:
            reason = "BackedUp" if result.task is Task.BACKUP else "BackupTested"
            self.report.event(reason, for_reader(result.text, self.report.name))


def open_record(cluster: Cluster) -> UpkeepRecord:
    return StateFolder(cluster.state).read(TASKS).limited_to(every(cluster.wanted))


def healthy_since(report: ResourceReport) -> datetime | None:
    """Return since when each round has seen all members work. None in an outage."""
    since = report.status.get("healthySince")
    return datetime.fromisoformat(since) if since else None


def every(wanted: ClusterSpec) -> dict[Task, timedelta]:
    """Rounds are more frequent than the runs of a timer, so each task has an interval. Without a
    store, a backup would end with the operator's pod."""
    timer = interval_of(default_schedule(wanted))
    return {
        task: timer if interval == EVERY_RUN else interval
        for task, interval in intervals(wanted).items()
        if wanted.backup is not None or task not in NEED_A_STORE
    }


def due_in(cluster: Cluster) -> float:
    """Seconds until the next backup or renewal. All else can wait for the next usual round."""
    record, now = StateFolder(cluster.state).read(TASKS), datetime.now(UTC)
    times = (
        (next_time(interval, record.completed(task), now) - now).total_seconds()
        for task, interval in every(cluster.wanted).items()
        if task in (Task.BACKUP, Task.CERTIFICATES)
    )
    return min((each for each in times if each > 0), default=inf)
