"""Automatic maintenance: the tasks of one run, and the problems that they leave open."""

import re
from collections.abc import Collection, Iterable, Sequence
from copy import replace
from datetime import datetime, timedelta
from enum import Enum

from msgspec import Struct

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.code_names import CHANGE_IN_PROGRESS, EPHEMERAL_DATA, WRONG_HOST_CLOCK
from etcdpilot.model.errors import EtcdpilotError, Refused
from etcdpilot.model.findings import Finding, Severity, by_severity
from etcdpilot.model.json_values import AwareTime

UNCHECKED = "unchecked"  # begins the key of a skipped check
LOCK = "lock"  # ends it, if another command has the lock

CLOCK_FIRST = (
    "The clocks of this machine and the hosts differ. Correct that first. Only if this remains:"
)
NEXT_CHECK = "Wait until the member can be checked again."

# A little less than a day, so that even a daily timer sends a warning within two days.
LASTING = timedelta(hours=23)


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


class Trouble(Struct, frozen=True):
    """An error or a warning that a task has found.

    `key` is its identity: it names the place, and stays the same from run to run.
    """

    key: str
    what: str
    why: Advice = ""
    remedy: Advice = ""
    code: str = ""  # of a refusal or a finding
    severity: Severity = Severity.ERROR
    deadline: AwareTime | None = None
    is_lasting: bool = False  # a warning that cannot pass by itself, so it is sent at once
    count: int = 1  # of the findings with this key

    @classmethod
    def of_error(cls, key: str, error: EtcdpilotError) -> Trouble:
        code = error.code if isinstance(error, Refused) else ""
        return cls(key, error.what, error.why, error.advice, code)

    @classmethod
    def of(cls, finding: Finding) -> Trouble:
        place = finding.where
        if " and " in place and not (finding.severity.is_bad or finding.deadline):
            place = "cluster"  # it stays the same warning while members come and go
        return cls(
            f"{finding.rule} {place} {finding.about}".strip(),
            f"{finding.where}: {finding.what}",
            finding.why,
            finding.remedy,
            finding.rule,
            finding.severity,
            finding.deadline,
        )

    def repeats(self, other: Trouble) -> bool:
        """Tell whether both report one fault under different keys, as when it fails two tasks."""
        if self.key == other.key:
            return False
        if self.what == other.what:
            return self.why == other.why
        return self.what.endswith(f": {other.what}") or other.what.endswith(f": {self.what}")

    @property
    def is_finding(self) -> bool:
        return self.key.startswith(f"{self.code} ")

    @property
    def is_about_change(self) -> bool:
        """Tell whether it says only that another command was changing the cluster."""
        return self.code == CHANGE_IN_PROGRESS or self.key == f"{UNCHECKED} {LOCK}"

    @property
    def is_skipped_check(self) -> bool:
        return self.key.startswith(f"{UNCHECKED} ")


class SkippedCheck(Struct, frozen=True):
    """What a task could not check. Its earlier problems there stay open.

    With `what`, it is also a warning. Leave that empty if another problem tells the reason.
    """

    place: str = ""  # as the keys of problems name it; empty: everywhere
    what: str = ""
    why: Advice = ""
    remedy: Advice = ""
    codes: tuple[str, ...] = ()  # only problems whose code begins with one of these
    about: str = ""  # tells its warning from others of this place
    except_codes: tuple[str, ...] = ()  # these were checked nevertheless
    except_keys: tuple[str, ...] = ()  # and these problems

    def covers(self, trouble: Trouble) -> bool:
        """Tell whether the task may have missed this problem."""
        if self.codes and not trouble.code.startswith(self.codes):
            return False
        if trouble.code.startswith(self.except_codes) or trouble.key in self.except_keys:
            return False
        if not self.place:
            return True
        is_there = re.search(rf"(^| ){re.escape(self.place)}($|[ ,:])", trouble.key)
        return is_there is not None and not trouble.is_skipped_check

    def warning(self, task: Task) -> Trouble:
        subject = f"{self.place} {self.about}".strip() or task.value
        key = f"{UNCHECKED} {subject}"
        return Trouble(key, self.what, self.why, self.remedy, severity=Severity.WARNING)


NOTHING_CHECKED = SkippedCheck()


class TaskResult(Struct, frozen=True):
    """The evidence of one task. `text`: what was done, or why the task waits."""

    task: Task
    outcome: Outcome
    text: Advice
    troubles: tuple[Trouble, ...] = ()
    unchecked: tuple[SkippedCheck, ...] = ()

    @property
    def skipped_checks(self) -> tuple[SkippedCheck, ...]:
        """List them. A task that waits has checked nothing, unless it says otherwise."""
        if self.unchecked or self.outcome is not Outcome.WAITING:
            return self.unchecked
        again = Command("upkeep run --only {}", self.task.value)
        what = f"The maintenance task `{self.task.value}` cannot run."
        return (SkippedCheck("", what, self.text, Remedy("Remove the cause, and run it:", again)),)


class OpenProblem(Struct, frozen=True):
    """A problem that `task` has found, and that no evidence has ended."""

    trouble: Trouble
    task: Task
    since: AwareTime
    last_seen: AwareTime
    is_confirmed: bool = True  # False if the last try of its task could not check it

    @property
    def key(self) -> str:
        return self.trouble.key


def with_clock_first(problem: OpenProblem) -> OpenProblem:
    """Put a condition before the advice for an expiry: a wrong clock may have invented that, and
    would issue an invalid certificate."""
    trouble = problem.trouble
    if trouble.deadline is None:
        return problem
    return replace(problem, trouble=replace(trouble, remedy=Remedy(CLOCK_FIRST, trouble.remedy)))


def problems_after(
    before: Sequence[OpenProblem], result: TaskResult, now: datetime
) -> tuple[OpenProblem, ...]:
    """Return the open problems after one task.

    A problem ends only if a task that had found it has checked again, and has not found it. So a
    host that dies does not end the expiry of its certificate.
    """
    task, skipped = result.task, result.skipped_checks
    warnings = [each.warning(task) for each in skipped if each.what]
    present = by_key((*result.troubles, *warnings))
    own_wait = NOTHING_CHECKED.warning(task).key  # each try shows whether the task still waits
    confirmed = []
    for key, trouble in present.items():
        since = min([now, *(each.since for each in before if each.key == key)])
        confirmed.append(OpenProblem(trouble, task, since, now))
    unconfirmed, ended = [], []
    for problem in before:
        if problem.task is not task or problem.key in present:
            continue
        if problem.key != own_wait and any(each.covers(problem.trouble) for each in skipped):
            unconfirmed.append(replace(problem, is_confirmed=False))
        else:
            ended.append(problem.trouble)
    others = [x for x in before if x.task is not task and not ends_with(x, ended)]
    return (*others, *confirmed, *(after_claims(each, ended) for each in unconfirmed))


def after_claims(problem: OpenProblem, ended: Sequence[Trouble]) -> OpenProblem:
    """Drop the advice to save a member's deleted claim first, once that claim is gone."""
    members = (x.key.removeprefix(f"{x.code} ") for x in ended if x.code == EPHEMERAL_DATA)
    if not any(SkippedCheck(member).covers(problem.trouble) for member in members):
        return problem
    return replace(problem, trouble=replace(problem.trouble, remedy=NEXT_CHECK))


def ends_with(problem: OpenProblem, ended: Sequence[Trouble]) -> bool:
    """Tell whether the evidence of another task also counts for this problem.

    It does if the problem's own task cannot check, and for a failure that the cured fault had
    caused: otherwise that would be sent as news before its task is tried again.
    """
    if not problem.is_confirmed and any(each.key == problem.key for each in ended):
        return True
    return not problem.trouble.is_finding and any(map(problem.trouble.repeats, ended))


def by_key(troubles: Iterable[Trouble]) -> dict[str, Trouble]:
    """Join those with the same key, so that none hides another. Information is no problem."""
    groups: dict[str, list[Trouble]] = {}
    for trouble in dict.fromkeys(troubles):
        if trouble.severity is not Severity.INFO:
            groups.setdefault(trouble.key, []).append(trouble)
    return {key: joined(group) for key, group in groups.items()}


def joined(troubles: Sequence[Trouble]) -> Trouble:
    if len(troubles) == 1:
        return troubles[0]
    worst_first = sorted(troubles, key=lambda each: each.severity.rank)
    worst = worst_first[0]
    advice = {(worst.why, worst.remedy): worst.remedy}
    for each in worst_first:
        advice.setdefault((each.why, each.remedy), Remedy(each.what, each.why, each.remedy))
    return replace(
        worst,
        what=" ".join(dict.fromkeys(each.what for each in worst_first)),
        remedy=Remedy(*advice.values()),
        deadline=min((each.deadline for each in troubles if each.deadline), default=None),
        count=len(troubles),
    )


class TaskRecord(Struct, frozen=True):
    """The last try of a task, and when it was last completed."""

    result: TaskResult
    ended: AwareTime
    completed: AwareTime | None
    waits_since: AwareTime | None = None


class UpkeepRecord(Struct, frozen=True):
    """What is known between runs."""

    tasks: tuple[TaskRecord, ...] = ()
    problems: tuple[OpenProblem, ...] = ()
    begun: Task | None = None  # a long task that runs now, or in which the last run was killed

    def of(self, task: Task) -> TaskRecord | None:
        return next((each for each in self.tasks if each.result.task is task), None)

    def completed(self, task: Task) -> datetime | None:
        found = self.of(task)
        return found.completed if found else None

    def with_result(self, result: TaskResult, now: datetime) -> UpkeepRecord:
        completed = now if result.outcome is Outcome.DONE else self.completed(result.task)
        others = [each for each in self.tasks if each.result.task is not result.task]
        problems = problems_after(self.problems, result, now)
        last, waits_since = self.of(result.task), None
        if result.outcome is Outcome.WAITING:
            waits_since = last.waits_since if last and last.waits_since else now
        tasks = (*others, TaskRecord(result, now, completed, waits_since))
        return replace(self, tasks=tasks, problems=problems)

    def without_problems(self, keys: Collection[str]) -> UpkeepRecord:
        problems = tuple(each for each in self.problems if each.key not in keys)
        return replace(self, problems=problems)

    def limited_to(self, tasks: Collection[Task]) -> UpkeepRecord:
        """Forget the tasks that a person has switched off, and their problems."""
        return replace(
            self,
            tasks=tuple(each for each in self.tasks if each.result.task in tasks),
            problems=tuple(each for each in self.problems if each.task in tasks),
        )

    @property
    def distinct_problems(self) -> tuple[OpenProblem, ...]:
        """List each problem once, also one that `doctor` has found and that has failed a task.

        Errors come first, and among them those of `doctor`: they often explain the others.
        """
        order = [Task.DOCTOR, *Task]

        def position(each: OpenProblem) -> tuple[bool, bool, int]:
            return not each.trouble.severity.is_bad, not each.is_confirmed, order.index(each.task)

        distinct: list[OpenProblem] = []
        for problem in sorted(self.problems, key=position):
            if not any(
                x.key == problem.key or x.trouble.repeats(problem.trouble) for x in distinct
            ):
                distinct.append(problem)
        if any(each.trouble.code == WRONG_HOST_CLOCK for each in distinct):
            return tuple(map(with_clock_first, distinct))
        return tuple(distinct)

    @property
    def troubles(self) -> tuple[Trouble, ...]:
        """List the open errors."""
        return tuple(x.trouble for x in self.distinct_problems if x.trouble.severity.is_bad)

    @property
    def last_run(self) -> datetime | None:
        return max((each.ended for each in self.tasks), default=None)


EVERY_RUN = timedelta(0)


# The open problems as people get them: errors, warnings, and warnings that they have accepted.


class AcceptedWarning(Struct, frozen=True):
    """A person's decision to live with a warning. It also holds if that ends and returns."""

    key: str
    what: str
    at: AwareTime
    reason: str = ""
    deadline: AwareTime | None = None
    count: int = 1

    @classmethod
    def of(cls, warning: Trouble, now: datetime, reason: str = "") -> AcceptedWarning:
        return cls(warning.key, warning.what, now, reason, warning.deadline, warning.count)

    def covers(self, trouble: Trouble) -> bool:
        """Tell whether it is this warning: no error, no other deadline, no further finding."""
        if self.key == trouble.code:  # accepted with --always
            return not trouble.severity.is_bad
        is_same = (trouble.key, trouble.deadline) == (self.key, self.deadline)
        return is_same and not trouble.severity.is_bad and trouble.count <= self.count


class ProblemList(Struct, frozen=True):
    """What the timer, the operator, the dashboard and the metrics report."""

    errors: tuple[OpenProblem, ...] = ()
    warnings: tuple[OpenProblem, ...] = ()
    accepted: tuple[OpenProblem, ...] = ()
    keys: frozenset[str] = frozenset()  # of all, also of those that only repeat another

    @classmethod
    def of(cls, record: UpkeepRecord, decisions: Sequence[AcceptedWarning] = ()) -> ProblemList:
        errors, warnings, accepted = [], [], []
        for problem in record.distinct_problems:
            if problem.trouble.severity.is_bad:
                errors.append(problem)
            elif any(each.covers(problem.trouble) for each in decisions):
                accepted.append(problem)
            else:
                warnings.append(problem)
        keys = frozenset(each.key for each in record.problems)
        return cls(tuple(errors), tuple(warnings), tuple(accepted), keys)

    @property
    def lasting_warnings(self) -> tuple[OpenProblem, ...]:
        """List those that are worth a message."""
        return tuple(filter(is_lasting, self.warnings))

    def demoting_accepted(self, findings: Sequence[Finding]) -> tuple[Finding, ...]:
        """Return the findings, with those that a person has accepted as mere information."""
        keys, judged = {each.key for each in self.accepted}, []
        for each in findings:
            is_accepted = each.severity is Severity.WARNING and Trouble.of(each).key in keys
            judged.append(replace(each, severity=Severity.INFO) if is_accepted else each)
        return tuple(by_severity(judged))

    def beyond(self, findings: Sequence[Finding]) -> tuple[OpenProblem, ...]:
        """List the errors and warnings that these findings do not show."""
        shown = {Trouble.of(each).key for each in findings}
        return tuple(each for each in (*self.errors, *self.warnings) if each.key not in shown)


def is_lasting(warning: OpenProblem) -> bool:
    if warning.trouble.is_lasting or warning.trouble.deadline:
        return True
    return warning.last_seen - warning.since >= LASTING


def is_named(key: str, name: str) -> bool:
    """Tell whether `name` is this key or its first words, such as the code of a finding."""
    return f"{key} ".casefold().startswith(f"{name} ".casefold())
