"""Decides which messages the automatic maintenance sends.

An error is sent at once, again if it changes, every week, and when it ends. A warning is sent once,
when it has lasted. A deadline is sent at once, and repeated as it nears.
"""

import re
import zlib
from collections.abc import Iterator, Sequence
from copy import replace
from datetime import datetime, timedelta

from etcdpilot.model.advice import UNSELECTED, Advice, Command, Remedy, rendered
from etcdpilot.model.findings import Severity
from etcdpilot.model.reports.maintenance import OpenProblem
from etcdpilot.model.reports.problems import ProblemList
from etcdpilot.model.spec.upkeep_policy import Event, Notice, Proposal, SentNotices
from etcdpilot.model.units import roughly, time_text

WAITS = " A change waits for your consent."
DAY = timedelta(days=1)
WEEK = 7 * DAY
REMINDER_DAYS = (90, 30, 14, 7, 3, 1, 0)  # before a deadline
URGENT = 14 * DAY
KEPT_WORDINGS = 5  # after so many errors with one key, at most one more is sent in a day
# What differs between two reports of one error: amounts, and words with a digit or a slash.
VARYING = re.compile(r"(?<!\S)([\d.,]+ [A-Za-z]+|\S*[\d/]\S*)")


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
