"""Picks the lines of a log that a person would read first, by their levels and their places.

No line has to be known for that. The catalogue only helps to leave out harmless ones.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from copy import replace
from datetime import UTC, datetime, timedelta
from enum import IntEnum
from itertools import pairwise
from typing import NamedTuple

from etcdpilot.catalog.log_summary import ALARMING, STACK
from etcdpilot.catalog.lookup import LONGEST, MessageKind, recognise
from etcdpilot.libs.log_formats import Envelope, LogRecord, message_of, parse_record, parse_time
from etcdpilot.model.redaction import redacted
from etcdpilot.model.reports.member_blocks import VARYING, LogExcerpt, QuotedLine
from etcdpilot.model.unreachable import PROBE_NAME
from etcdpilot.observing.starts.log_endings import (
    AT_ONCE,
    BEGINS,
    FATAL,
    NEXT_RUN,
    OF_REQUEST,
    OF_SYSTEMD,
    SERVES,
    STOPS,
)

MOST_LATEST, MOST_FIRST = 4, 2
TAIL_END, TAIL_START = 30, 90  # lines of the log's end, and of the start of its last run
ALIKE = 5  # lines that differ only in numbers may be a list, such as that of the members
REPEATED, LASTING = 3, timedelta(seconds=4)  # lines of a warning, and from the first to the last
PAUSE = timedelta(seconds=7)  # beyond the longest gap between its lines, after which it has ended
NEAR = timedelta(minutes=5)  # before the end of a run
# systemd says these of every run. The state of the unit shows what they add.
ROUTINE = re.compile(
    r"^(?:Start|Stopp)(?:ing|ed) |^Failed to start |Main process exited|Failed with result"
    r"|Scheduled restart|repeated too quickly|Consumed |Deactivated succ|Succeeded|hold-?off time"
    r"|RestartSec=|Control process exited|remains running after|left-over process|This usually ind"
)
# These are about a member's clients, or about our own probes of its ports.
OF_CALLERS = re.compile(
    r"rejected connection(?: on client|.*(?:EOF|reset by peer|didn't provide a cert|bad record MAC))"
    r"|ignoring common name"
)
USAGE = re.compile(r"^\s*Usage\b", re.IGNORECASE)  # a list of all options follows
FRAME = re.compile(r"\s|\[signal |runtime stack|\w{2,6} +0x[0-9a-f]+$")
# A manager says these because etcd is down, and not why.
CONSEQUENCE = re.compile(r":6443\b|/apis?/|CrashLoopBackOff|etcd-client|retrying of unary invoker")
NAMED_FIELDS = ("path", "address", "url", "remote-addr")

TimedText = tuple[str, datetime | None]


class Weight(IntEnum):
    """Says how much a line is likely to tell. The heaviest lines of a run are shown."""

    NONE = 0
    PLAIN = 1  # without a level, as a script writes it
    WARNING = 2
    ERROR = 3
    FATAL = 4


class WeighedLine(NamedTuple):
    """Holds a line as it was logged, with its message and its weight."""

    raw: str
    words: str
    at: datetime | None
    weight: Weight
    has_level: bool

    @property
    def gist(self) -> str:
        """Return what it shares with its repetitions."""
        return VARYING.sub("", self.words)

    @property
    def quoted(self) -> QuotedLine:
        """Return it fit to be shown."""
        return QuotedLine(redacted(self.words), self.at, self.weight is Weight.WARNING)


def excerpt_of(log: Iterable[TimedText]) -> LogExcerpt:
    """Return the first and the latest failure since the member last served, and the log's end."""
    lines = weighed_lines(log)
    served, since_serving = split_at_serving(lines)
    start_that_worked = runs_in(served)[-1]
    usual = {line.gist for line in start_that_worked}
    runs = runs_in(since_serving)
    failures = [chosen for run in runs if (chosen := telling_lines(run, usual))]
    if failures[1:] and served and any(STOPS.search(line.raw) for line in failures[0]):
        del failures[0]  # it was stopped, and has failed only after that
    failures = failures or recent_crashes(lines)
    written = [line for line in lines if line.raw != NEXT_RUN and not is_frame(line.raw)]
    latest = heaviest(failures[-1], MOST_LATEST) if failures else []
    if not (latest or served):
        latest = last_words(written)
    said = {line.gist for line in failures[-1]} if failures else set()
    first = heaviest(failures[0], MOST_FIRST) if failures else []
    return LogExcerpt(
        tuple(line.quoted for line in first if line.gist not in said),
        tuple(line.quoted for line in latest),
        tail_of(lines),
        failing_since=failures[0][-1].at if failures else None,
        served_at=served[-1].at if served else None,
    )


def split_at_serving(lines: list[WeighedLine]) -> tuple[list[WeighedLine], list[WeighedLine]]:
    """Split a log after the last line with which the member began to serve."""
    end = max((at for at, line in enumerate(lines, 1) if SERVES.search(line.raw)), default=0)
    return lines[:end], lines[end:]


def tail_of(lines: Sequence[WeighedLine]) -> tuple[QuotedLine, ...]:
    """Return the start of the last run and the end of the log, folded, with lines of all levels."""
    tail: list[tuple[WeighedLine, int]] = []
    for run in reversed(runs_in(lines)):
        own = folded([line for line in run if not is_frame(line.raw)])
        tail = [*own, *tail][-TAIL_END:] if tail else own
        if len(tail) >= TAIL_END:
            break
    quoted = [replace(line.quoted, count=count) for line, count in tail]
    if between := quoted[TAIL_START:-TAIL_END]:
        quoted[TAIL_START:-TAIL_END] = [QuotedLine(f"… {len(between)} more lines …")]
    return tuple(quoted)


def by_gist(lines: Iterable[WeighedLine]) -> dict[str, list[WeighedLine]]:
    """Group the lines with their repetitions."""
    groups = defaultdict(list)
    for line in lines:
        groups[line.gist].append(line)
    return groups


def folded(run: Sequence[WeighedLine]) -> list[tuple[WeighedLine, int]]:
    """Keep only the last of many alike lines, with their number. Others may stand between them."""
    groups, kept = by_gist(run), []
    for line in run:
        alike = groups[line.gist]
        if len(alike) <= ALIKE:
            kept.append((line, 1))
        elif line is alike[-1]:
            kept.append((line, len(alike)))
    return kept


def warnings_of(log: Iterable[TimedText], now: datetime) -> LogExcerpt | None:
    """Return the warnings that a member which serves keeps logging `now`, if there are any."""
    lines = weighed_lines(log)
    _, since_serving = split_at_serving(lines)
    groups = by_gist(line for line in since_serving if line.weight >= Weight.WARNING).values()
    present = [x[-1] for x in groups if goes_on(x, now) and not is_harmless(x[-1])]
    if not present:
        return None
    latest = tuple(line.quoted for line in heaviest(present, MOST_FIRST))
    return LogExcerpt(latest=latest, longer=tail_of(lines))


def goes_on(alike: Sequence[WeighedLine], now: datetime) -> bool:
    """Tell whether a line is repeated, not only in one burst, and the next one is still due."""
    times = [line.at for line in alike if line.at]
    if len(times) < REPEATED or times[-1] - times[0] < LASTING:
        return False
    longest_gap = max(later - earlier for earlier, later in pairwise(times))
    return now - times[-1] <= longest_gap + PAUSE


def recent_crashes(lines: Sequence[WeighedLine]) -> list[list[WeighedLine]]:
    """Return the fatal lines of the last minutes, if there are several.

    A crash loop is not over because its newest run has begun to serve, as that of k3s does.
    """
    fatal = [[line] for line in near_the_end(lines) if line.weight is Weight.FATAL and line.at]
    return fatal if fatal[1:] else []


def last_error(log: Iterable[TimedText], *, about: str = "") -> QuotedLine | None:
    """Return the line of a manager's log that tells most. With `about`, only one that names it."""
    failed = [run for run in runs_in(weighed_lines(log)) if any(x.weight for x in run)]
    runs = failed if about else failed[-1:]
    lines = [line for run in runs for line in run if line.weight and about in line.raw]
    if about:
        lines = [x for x in lines if x.weight >= Weight.ERROR and not CONSEQUENCE.search(x.raw)]
    if not lines:
        return None
    near = near_the_end(lines)
    return max(reversed(near), key=lambda x: (x.weight, not CONSEQUENCE.search(x.raw))).quoted


def weighed_lines(log: Iterable[TimedText]) -> list[WeighedLine]:
    """Parse the lines. One without a time has that of the line before it.

    Lines that quote a client's request are left out, and so is etcd's list of its options.
    """
    lines: list[WeighedLine] = []
    now, last_time, is_usage = datetime.now(UTC), None, False
    for whole, at in log:
        raw = whole[:LONGEST]
        if not raw.strip() or (OF_REQUEST.search(raw) and not FATAL.match(raw)):
            continue
        record = parse_record(Envelope(raw))
        is_own_line = record.level or begins_run(raw) or OF_SYSTEMD.match(raw)
        is_usage = not is_own_line and (is_usage or bool(USAGE.match(raw)))
        if is_usage:
            continue
        logged = parse_time(record.time[:40], now)
        last_time = at or (None if logged.lacks else logged.at) or last_time
        weight = weight_of(raw, record)
        lines.append(WeighedLine(raw, words_in(record), last_time, weight, bool(record.level)))
    return lines


def words_in(record: LogRecord) -> str:
    """Return the message and its error. Of other fields, only those that name a place are kept."""
    if record.form != "zap":
        return record.words
    return message_of(dict(record.fields), *NAMED_FIELDS) or record.words


def weight_of(raw: str, record: LogRecord) -> Weight:
    """Weigh a line by its level, or else by its words."""
    if FATAL.search(raw) or record.level == "fatal":
        return Weight.FATAL
    if STOPS.search(raw) and not OF_SYSTEMD.match(raw):
        return Weight.ERROR
    if OF_SYSTEMD.match(raw):
        return Weight.NONE if ROUTINE.search(raw) else Weight.ERROR
    if raw == NEXT_RUN or OF_CALLERS.search(record.words) or PROBE_NAME in raw or is_frame(raw):
        return Weight.NONE
    is_alarming = bool(ALARMING.search(record.words))
    if not record.level:
        return Weight.ERROR if is_alarming else Weight.PLAIN
    if record.level == "info":
        return Weight.WARNING if is_alarming else Weight.NONE
    return Weight.ERROR if record.level == "error" else Weight.WARNING


def is_frame(raw: str) -> bool:
    """Tell whether a line belongs to a stack."""
    return bool(
        FRAME.match(raw) or (STACK.match(raw) and "." in raw) or raw.startswith("goroutine")
    )


def begins_run(raw: str) -> bool:
    """Tell whether a line is the first one of a process."""
    return bool(BEGINS.search(raw) or AT_ONCE.search(raw))


def runs_in(lines: Sequence[WeighedLine]) -> list[list[WeighedLine]]:
    """Split a log at the starts of etcd. What a script says before one belongs to it."""
    runs: list[list[WeighedLine]] = [[]]
    has_etcd_spoken = False  # in the present run
    for line in lines:
        if line.raw == NEXT_RUN or (has_etcd_spoken and begins_run(line.raw)):
            runs.append([])
            has_etcd_spoken = False
        if line.raw != NEXT_RUN:
            runs[-1].append(line)
            has_etcd_spoken |= line.has_level or line.weight is Weight.FATAL
    return runs


def telling_lines(run: Sequence[WeighedLine], usual: set[str]) -> list[WeighedLine]:
    """Return the distinct lines near the end of a run that a start which works does not have."""
    stops = [number for number, line in enumerate(run) if STOPS.search(line.raw) and line.weight]
    if stops:  # etcd complains of every connection that it closes
        run = [x for at, x in enumerate(run) if at <= stops[0] or OF_SYSTEMD.match(x.raw)]
    distinct: dict[str, WeighedLine] = {}
    for line in near_the_end([each for each in run if each.weight]):
        if line.weight is Weight.FATAL or line.gist not in usual:
            distinct.pop(line.gist, None)
            distinct[line.gist] = line
    lines = [line for line in distinct.values() if not is_harmless(line)]
    return [line for line in lines if not is_echo(line, lines)]


def near_the_end(lines: Sequence[WeighedLine]) -> list[WeighedLine]:
    """Drop the lines that are much older than the last one."""
    end = lines[-1].at if lines else None
    return [line for line in lines if not (end and line.at and end - line.at > NEAR)]


def is_harmless(line: WeighedLine) -> bool:
    """Tell whether the catalogue knows a warning as a remark. An error after it still counts."""
    match = recognise(line.words) if line.weight is Weight.WARNING else None
    return bool(match and match.entry.kind is MessageKind.HARMLESS and ": " not in line.words)


def is_echo(line: WeighedLine, others: Sequence[WeighedLine]) -> bool:
    """Tell whether another line says it too: etcd logs an error as a warning, and then as fatal."""
    error = line.words.removeprefix("panic: ")
    if line.weight is not Weight.FATAL:
        error = error.partition(": ")[2] or error
    heavier = (x for x in others if (x.weight, len(x.words)) > (line.weight, len(line.words)))
    return any(error in each.words for each in heavier)


def heaviest(lines: Sequence[WeighedLine], most: int) -> list[WeighedLine]:
    """Return the heaviest lines, of equal ones the latest, in the order of the log."""
    numbers = sorted(range(len(lines)), key=lambda number: (lines[number].weight, number))
    return [lines[number] for number in sorted(numbers[-most:])]


def last_words(lines: Sequence[WeighedLine]) -> list[WeighedLine]:
    """Return the last line of a start that has neither failed nor served."""
    return [line for line in lines if not OF_SYSTEMD.match(line.raw)][-1:]
