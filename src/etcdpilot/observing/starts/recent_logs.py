"""Reads the last hour of a member's log: its events as `explain` sees them, and its warnings."""

from bisect import bisect_left
from collections.abc import Collection, Sequence
from datetime import datetime, timedelta
from itertools import takewhile

from etcdpilot.catalog.log_summary import LogSummary, safe_line
from etcdpilot.catalog.lookup import MessageKind
from etcdpilot.hosts.scripts.etcd_search import OWN_KILL
from etcdpilot.hosts.scripts.uninstall import END_OF_LOG
from etcdpilot.libs.log_formats import LogTime, parse_record, parse_time, unwrap
from etcdpilot.model.reports.logs import LogEvent
from etcdpilot.model.reports.member_blocks import LogExcerpt
from etcdpilot.observing.starts.log_endings import SERVES
from etcdpilot.observing.starts.log_excerpts import TimedText, warnings_of

KILLED = ("status=9/KILL", "Failed with result 'signal'.")
HOUR = timedelta(hours=1)
JUST_NOW = timedelta(minutes=2)
MOST_WEIGHED = 1000  # lines
QUIET = timedelta(seconds=45)  # etcd repeats a lasting complaint at least every 30 seconds
RETRY = timedelta(seconds=12)  # a peer is probed every 5 seconds, and Patroni retries after 10


def events_in(
    member: str, lines: Sequence[str], now: datetime, ahead: timedelta = timedelta()
) -> tuple[LogEvent, ...]:
    """Return causes before their consequences. The clock of the log is `ahead` of ours."""
    lines = without_own_kills(last_hour(lines, now + ahead))
    tallies = [
        each
        for each in LogSummary(lines).ordered()
        if not (each.is_probe or each.is_leftover or each.kind is MessageKind.HARMLESS)
    ]
    events = []
    for tally in tallies:
        # In a file, a panic has no time of its own.
        beside = last_time(lines[: tally.line], now) or now + ahead
        first, last = ((moment(each) or beside) - ahead for each in (tally.first, tally.last))
        is_failure = tally.kind in (MessageKind.FAILURE, MessageKind.INTERNAL)
        ends_process = tally.level == "fatal" or (is_failure and tally.until == "serves")
        ends_process |= tally.entry.id == "systemd-signal"
        event = LogEvent(
            member,
            tally.entry.id,
            tally.entry.cure,
            safe_line(tally.match.sentence),
            safe_line(tally.example),
            tally.entry.todo,
            first,
            last,
            tally.count,
            tally.episodes,
            is_over=tally.is_over or (now - last > QUIET and not ends_process),
            repeats_now=not tally.is_over and now - last <= RETRY,
            ends_process=ends_process,
            refused=tally.refused,
            hosts=frozenset(each.strip("[]") for each in tally.hosts),
            follows=frozenset(each.entry.id for each in tallies if tally.can_follow(each)),
        )
        events.append(event)
    return tuple(events)


def present_warnings(
    lines: Sequence[str], now: datetime, ahead: timedelta, gone: Collection[str]
) -> LogExcerpt | None:
    """Return the warnings that a member keeps logging, whether the catalogue knows them or not.

    `gone` has the IDs of the members that are down. All their peers keep saying so.
    """

    def timed(line: str) -> TimedText:
        at = last_time([line], now)
        return unwrap(line).text, at and at - ahead

    recent = last_hour(lines[-MOST_WEIGHED:], now + ahead, JUST_NOW)
    others = [line for line in recent if not any(member_id in line for member_id in gone)]
    # The many lines of a start are weighed only if they are to be shown.
    since_serving = list(takewhile(lambda line: not SERVES.search(line), reversed(others)))
    if not warnings_of(map(timed, reversed(since_serving)), now):
        return None
    return warnings_of(map(timed, others), now)


def without_own_kills(lines: Sequence[str]) -> list[str]:
    """Leave out what systemd says directly after etcdpilot has announced a kill."""
    return [
        line
        for at, line in enumerate(lines)
        if not (line.endswith(KILLED) and OWN_KILL in "".join(lines[max(at - 4, 0) : at]))
    ]


def last_hour(lines: Sequence[str], now: datetime, span: timedelta = HOUR) -> Sequence[str]:
    """Cut off older lines, and those of an earlier member that had the same unit.

    A line without a time goes with the one before it.
    """

    def is_recent(number: int) -> bool:
        time = last_time(lines[: number + 1], now)
        return time is not None and time > now - span

    first_recent = bisect_left(range(len(lines)), True, key=is_recent)
    ends = [number for number, line in enumerate(lines, 1) if line.endswith(END_OF_LOG)]
    return lines[max([first_recent, *ends]) :]


def last_time(lines: Sequence[str], now: datetime) -> datetime | None:
    times = (parse_time(parse_record(unwrap(each)).time, now) for each in reversed(lines))
    return next(filter(None, map(moment, times)), None)


def moment(time: LogTime) -> datetime | None:
    """Read a time without a zone as ours. Only etcd 3.4 writes one into a file."""
    return time.at.replace(tzinfo=None).astimezone() if time.at and time.lacks else time.at
