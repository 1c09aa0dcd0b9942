"""Decides which tasks of the automatic maintenance are due, and which messages it sends."""

import re
import zlib
from collections.abc import Iterator, Mapping, Sequence
from copy import replace
from datetime import UTC, datetime, timedelta

from etcdpilot.model.advice import UNSELECTED, Advice, Command, Remedy, rendered
from etcdpilot.model.findings import Severity
from etcdpilot.model.reports.upkeep_tasks import (
    EVERY_RUN,
    OpenProblem,
    Outcome,
    ProblemList,
    Task,
    UpkeepRecord,
)
from etcdpilot.model.spec.backup_settings import interval_of
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.upkeep_policy import (
    AutomaticChange,
    ChangeHistory,
    Event,
    Notice,
    Proposal,
    SentNotices,
    UpkeepPolicy,
)
from etcdpilot.model.units import roughly, time_text

MONDAY = datetime(2024, 1, 1, tzinfo=UTC)
TRIES = 24  # of a task that fails, within its interval

WAITS = " A change waits for your consent."
DAY = timedelta(days=1)
WEEK = 7 * DAY
REMINDER_DAYS = (90, 30, 14, 7, 3, 1, 0)  # before a deadline
URGENT = 14 * DAY
KEPT_WORDINGS = 5  # after so many errors with one key, at most one more is sent in a day
# What differs between two reports of one error: amounts, and words with a digit or a slash.
VARYING = re.compile(r"(?<!\S)([\d.,]+ [A-Za-z]+|\S*[\d/]\S*)")


def intervals(wanted: ClusterSpec) -> Mapping[Task, timedelta]:
    """How often each task runs. One that the cluster file does not ask for is missing."""
    notify = {Task.NOTIFY: EVERY_RUN} if wanted.upkeep and wanted.upkeep.notify else {}
    return {
        Task.CERTIFICATES: EVERY_RUN,
        Task.REPAIR: EVERY_RUN,
        Task.BACKUP: interval_of(wanted.backup.schedule) if wanted.backup else DAY,
        Task.DEFRAGMENT: EVERY_RUN,
        Task.COMPARE: DAY,
        Task.TEST_RESTORE: WEEK,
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


# Decides which messages the automatic maintenance sends.
#
# An error is sent at once, again if it changes, every week, and when it ends. A warning is sent
# once, when it has lasted. A deadline is sent at once, and repeated as it nears.


def still_known(sent: SentNotices, problems: ProblemList, now: datetime) -> SentNotices:
    """Forget what has ended silently, and complete what earlier releases have sent."""
    present = {each.key: each for each in (*problems.errors, *problems.warnings)}
    known = []
    for notice in sent.notices:
        if notice.at is None and notice.key in present:
            current = problem_notice(present[notice.key], now)
            is_finding = present[notice.key].trouble.is_finding
            known.append(current if is_finding else with_wording_of(notice, current))
        elif notice.key in problems.keys or not ends_silently(notice):
            known.append(notice)
    return replace(sent, notices=tuple(known))


def ends_silently(notice: Notice) -> bool:
    """Tell whether it was a warning, or routine: a deadline that never became urgent."""
    if notice.deadline and notice.at and notice.deadline - notice.at >= URGENT:
        return notice.severity is not Severity.CRITICAL
    return notice.severity is Severity.WARNING


def with_wording_of(earlier: Notice, notice: Notice) -> Notice:
    return replace(notice, wordings=(wording(Remedy(earlier.what, earlier.why)),))


def new_notices(
    problems: ProblemList, proposals: Sequence[Proposal], sent: SentNotices, now: datetime
) -> Iterator[Notice]:
    """Yield the messages that are due, the most urgent first."""
    known = {each.key: each for each in still_known(sent, problems, now).notices}
    for problem in problems.errors:
        yield from news_of(problem, known.get(problem.key), now)
    proposed = {each.key: each for each in map(proposal_notice, proposals)}
    yield from (each for each in proposed.values() if each.key not in known)
    for problem in (*problems.warnings, *problems.accepted):
        before = known.get(problem.key)
        if before and before.severity is not Severity.WARNING:
            what = f"Now only a warning: {problem.trouble.what}"
            yield replace(problem_notice(problem, now), event=Event.RECOVERY, what=what)
        elif problem in problems.lasting_warnings:
            yield from news_of(problem, before, now)
    for key, notice in known.items():
        if key not in problems.keys and key not in proposed:
            word = "No longer proposed" if notice.event is Event.PROPOSAL else "Solved"
            yield Notice(Event.RECOVERY, key, f"{word}: {notice.what.removesuffix(WAITS)}")


def news_of(problem: OpenProblem, before: Notice | None, now: datetime) -> Iterator[Notice]:
    notice = problem_notice(problem, now)
    if before is None:
        yield notice
    elif is_worse(notice, before) or is_nearer(notice, before) or is_other_error(notice, before):
        wordings = tuple(dict.fromkeys((*before.wordings, *notice.wordings)))
        yield replace(notice, wordings=wordings[-KEPT_WORDINGS:])
    elif problem.trouble.severity.is_bad and before.at and now - before.at >= WEEK:
        why = Remedy(f"This is still open, since {time_text(problem.since)}.", notice.why)
        yield replace(notice, why=why, wordings=before.wordings)


def is_worse(notice: Notice, before: Notice) -> bool:
    assert notice.severity and before.severity
    return notice.severity.rank < before.severity.rank or notice.count > before.count


def is_nearer(notice: Notice, before: Notice) -> bool:
    """Tell whether a reminder is due, or the problem has another deadline now."""
    if notice.deadline is None:
        return False
    if before.deadline is None or abs(notice.deadline - before.deadline) > DAY:
        return True
    return reminders_passed(notice) != reminders_passed(before)


def reminders_passed(notice: Notice) -> int:
    assert notice.deadline and notice.at
    return sum(notice.deadline - notice.at < days * DAY for days in REMINDER_DAYS)


def is_other_error(notice: Notice, before: Notice) -> bool:
    assert notice.at and before.at
    if set(notice.wordings) <= set(before.wordings):
        return False
    return len(before.wordings) < KEPT_WORDINGS or abs(notice.at - before.at) >= DAY


def wording(text: Advice) -> str:
    """Make a digest of an error. Those of hosts and stores differ only in their words."""
    words = VARYING.sub("", rendered(text, UNSELECTED)).split()
    return f"{zlib.crc32(' '.join(words).encode(errors='replace')):08x}"


def problem_notice(problem: OpenProblem, now: datetime) -> Notice:
    trouble = problem.trouble
    why = Remedy(trouble.why, *circumstances(problem, now))
    # The `why` of a finding may quote a log.
    text = trouble.what if trouble.is_finding else Remedy(trouble.what, trouble.why)
    can_change = trouble.severity.is_bad and trouble.deadline is None
    return Notice(
        Event.PROBLEM,
        trouble.key,
        trouble.what,
        why,
        trouble.remedy,
        task=problem.task.value,
        severity=trouble.severity,
        deadline=trouble.deadline,
        at=now,
        count=trouble.count,
        wordings=(wording(text),) if can_change else (),
    )


def circumstances(problem: OpenProblem, now: datetime) -> Iterator[str]:
    """Say how old the evidence is, and how much time is left."""
    if not problem.is_confirmed:
        yield f"That was on {time_text(problem.last_seen)}. It could not be checked since."
    deadline = problem.trouble.deadline
    if deadline and now < deadline:
        yield f"Deadline: {time_text(deadline)}, in {roughly(deadline - now)}."
    elif deadline:
        yield f"The deadline passed on {time_text(deadline)}."


def proposal_notice(proposal: Proposal) -> Notice:
    return Notice(
        Event.PROPOSAL,
        f"proposal {proposal.change.key}",
        f"{proposal.title}.{WAITS}",
        "\n".join(proposal.steps),
        Remedy("To apply it:", Command("apply {}", proposal.file)),
    )
