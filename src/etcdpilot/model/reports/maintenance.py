"""Automatic maintenance: the tasks of one run, and what is recorded about them."""

from __future__ import annotations

from datetime import datetime, timedelta
from enum import Enum

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Advice
from etcdpilot.model.errors import EtcdpilotError, Refused
from etcdpilot.model.findings import Finding


class Task(Enum):
    """The tasks of a run, in their order. Certificates are first, because everything else needs
    connections; the backup comes before members are defragmented."""

    CERTIFICATES = "certificates"
    REPAIR = "repair"
    BACKUP = "backup"
    DEFRAGMENT = "defragment"
    COMPARE = "compare"
    TEST_RESTORE = "test-restore"
    DOCTOR = "doctor"
    NOTIFY = "notify"


class Outcome(Enum):
    DONE = "done"
    WAITING = "waiting"  # for another command, or for the time window; the next run tries again
    FAILED = "failed"  # somebody must do something


@dataclass(frozen=True, slots=True)
class Trouble:
    """Something that needs a person. `key` stays the same from run to run."""

    key: str
    what: str
    why: Advice = ""
    remedy: Advice = ""
    code: str = ""  # of a refusal or a finding

    @classmethod
    def of_error(cls, key: str, error: EtcdpilotError) -> Trouble:
        code = error.code if isinstance(error, Refused) else ""
        return cls(key, error.what, error.why, error.advice, code)

    @classmethod
    def of(cls, finding: Finding) -> Trouble:
        key, what = f"{finding.rule} {finding.where}", f"{finding.where}: {finding.what}"
        return cls(key, what, finding.why, finding.remedy, finding.rule)


@dataclass(frozen=True, slots=True)
class TaskResult:
    """`text`: what was done, or why the task waits."""

    task: Task
    outcome: Outcome
    text: Advice
    troubles: tuple[Trouble, ...] = ()


@dataclass(frozen=True, slots=True)
class TaskRecord:
    """The last try of a task, and when it was last completed."""

    result: TaskResult
    ended: datetime
    completed: datetime | None


@dataclass(frozen=True, slots=True)
class UpkeepRecord:
    """What is known between runs."""

    tasks: tuple[TaskRecord, ...] = ()

    def of(self, task: Task) -> TaskRecord | None:
        return next((each for each in self.tasks if each.result.task is task), None)

    def completed(self, task: Task) -> datetime | None:
        found = self.of(task)
        return found.completed if found else None

    def with_result(self, result: TaskResult, now: datetime) -> UpkeepRecord:
        completed = now if result.outcome is Outcome.DONE else self.completed(result.task)
        others = [each for each in self.tasks if each.result.task is not result.task]
        return UpkeepRecord((*others, TaskRecord(result, now, completed)))

    @property
    def troubles(self) -> tuple[Trouble, ...]:
        """The findings of `doctor` first, because they are often why other tasks have failed. What
        kept a task from its work, and `doctor` found as well, is there once."""
        order = [Task.DOCTOR, *Task]
        tasks = sorted(self.tasks, key=lambda each: order.index(each.result.task))
        every = (trouble for each in tasks for trouble in each.result.troubles)
        found = {(each.key, each.what): each for each in every}.values()
        return tuple(
            each
            for each in found
            if not any(other.what.endswith(f": {each.what}") for other in found)
        )

    @property
    def last_run(self) -> datetime | None:
        return max((each.ended for each in self.tasks), default=None)


EVERY_RUN = timedelta(0)
