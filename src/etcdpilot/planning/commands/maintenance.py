"""Decides which tasks of the automatic maintenance are due."""

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta

from etcdpilot.model.reports.maintenance import EVERY_RUN, Outcome, Task, UpkeepRecord
from etcdpilot.model.spec.backups import interval_of
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.spec.upkeep_policy import AutomaticChange, ChangeHistory, UpkeepPolicy

MONDAY = datetime(2024, 1, 1, tzinfo=UTC)
DAILY, WEEKLY = timedelta(days=1), timedelta(weeks=1)
TRIES = 24  # of a task that fails, within its interval


def intervals(wanted: ClusterSpec) -> Mapping[Task, timedelta]:
    """How often each task runs. One that the cluster file does not ask for is missing."""
    notify = {Task.NOTIFY: EVERY_RUN} if wanted.upkeep and wanted.upkeep.notify else {}
    return {
        Task.CERTIFICATES: EVERY_RUN,
        Task.REPAIR: EVERY_RUN,
        Task.BACKUP: interval_of(wanted.backup.schedule) if wanted.backup else DAILY,
        Task.DEFRAGMENT: EVERY_RUN,
        Task.COMPARE: DAILY,
        Task.TEST_RESTORE: WEEKLY,
        Task.DOCTOR: EVERY_RUN,
        **notify,
    }


def default_schedule(wanted: ClusterSpec) -> str:
    """How often the timer should run: at least hourly, and so often that no backup is late and a
    short-lived certificate can be renewed in time, even if two runs fail."""
    needed = [timedelta(hours=1), intervals(wanted)[Task.BACKUP]]
    if wanted.has_hosts and wanted.encrypted:
        needed.append(wanted.tls.shortest_leaf_lifetime / 12)
    if wanted.upkeep and wanted.upkeep.spares:
        needed.append(wanted.upkeep.repair_after / 3)
    minutes = max(1, int(min(needed).total_seconds() // 60))
    return "hourly" if minutes == 60 else f"{minutes}m"


def due_tasks(
    every: Mapping[Task, timedelta], record: UpkeepRecord, now: datetime
) -> tuple[Task, ...]:
    """The tasks of this run."""
    return tuple(task for task in Task if task in every and is_due(task, every[task], record, now))


def is_due(task: Task, every: timedelta, record: UpkeepRecord, now: datetime) -> bool:
    """A task that had to wait is tried again in the next run, and one that failed after a part of
    its interval: a test restore costs too much to fail every hour."""
    last = record.of(task)
    if last is None or last.result.outcome is Outcome.WAITING or last.ended > now:
        return True
    if last.result.outcome is Outcome.FAILED:
        return now - last.ended >= every / TRIES
    return next_time(every, last.completed, now) <= now


def reason_to_wait(
    change: AutomaticChange, policy: UpkeepPolicy, history: ChangeHistory, now: datetime
) -> str:
    """Why a change that needs no person cannot begin yet; empty if it can. `now`: in the time zone
    of this machine."""
    if not change.action.is_limited:
        return ""
    if not policy.is_open(now):
        return f"Changes begin only in the time windows of the cluster file: {', '.join(policy.windows)}."
    if history.counted(now) >= policy.changes_per_day:
        return (
            f"{policy.changes_per_day} changes were made within 24 hours, which is the limit of the cluster file "
            "(upkeep.changes-per-day)."
        )
    return ""


def next_time(every: timedelta, last: datetime | None, now: datetime) -> datetime:
    """When the next period begins: a day at midnight UTC, a week on Monday.

    The time of the last run does not matter, so that runs which start a little later each day do
    not skip one. A missed period is caught up once.
    """
    if last is None or last > now:  # the clock was set back
        return now
    if every == EVERY_RUN:
        return last
    return MONDAY + ((last - MONDAY) // every + 1) * every
