"""Sharpens the meaning of a line by its error, its other fields, and the lines before it."""

import re

from etcdpilot.catalog.entry import MessageKind, entries
from etcdpilot.catalog.lookup import Match, recognise
from etcdpilot.catalog.tally import SOURCES
from etcdpilot.libs.log_formats import LogRecord
from etcdpilot.libs.log_times import LogTime

LARGE_ANSWER, MANY_KEYS = 4_000_000, 5000
# etcd 3.4 has no fields. A client chooses the key in this line, so only its end counts.
OLD_RESULT = re.compile(r' with result "([^"]*)" took too long \((\S+)\) to execute$')
ANSWER = re.compile(r"range_response_count:(\d{1,12}) size:(\d{1,12})")
DURATION = re.compile(r"(?:(\d{1,6})m)?(\d{1,9}(?:\.\d+)?)(m?s)")
OWN_HOST = re.compile(r"localhost|127\.0\.|0\.0\.0\.0|\[::1?\]|/:")
NEVER_HARMLESS = ("certificates", "dns", "other-clusters")
UNKNOWN_PEER = re.compile("failed to find (?:remote peer|member)")


def meaning(name: str, *values: str) -> Match:
    return Match(entries()[name], values, is_fallback=False)


class LineContext:
    """Remembers the last election and the last start of each member, and whether it is stopping."""

    def __init__(self) -> None:
        self._elected: dict[str, LogTime] = {}
        self._started: dict[str, tuple[tuple[str, ...], str]] = {}  # by source: who, and where
        self._had_data: dict[tuple[str, ...], tuple[LogTime, str]] = {}
        self._stopping: set[str] = set()

    def note_stop(self, source: str) -> None:
        """Ignore its unknown peers until its next start: a member drops all peers as it stops."""
        if len(self._stopping) < SOURCES:
            self._stopping.add(source)

    def meanings(self, match: Match, record: LogRecord, source: str, time: LogTime) -> list[Match]:
        """Return what to count for this line. A start also stays a start."""
        for table in (self._elected, self._started, self._had_data):
            if len(table) > SOURCES:
                table.clear()
        name = match.entry.id
        if name == "stops":
            self.note_stop(source)
        elif name in ("begins", "serves"):
            self._stopping.discard(source)
        elif name == "stranger" and source in self._stopping and UNKNOWN_PEER.search(record.words):
            return []
        if name == "slow-request":
            return [self._why_slow(record, source, time) or match]
        if name == "begins" and "member-initialized" in record.fields:
            return [*self._start_with_fields(record, source, time), match]
        if name in ("resumes", "started-empty") and match.values:
            self._started[source] = (source, *match.values), ""
            return self._start(source, time, has_data=name == "resumes") or [match]
        if name == "elected":
            self._elected[source] = time
        elif name == "serves" and source in self._started:
            self._start(source, time, has_data=True)
        return [by_fields(match, record) or match]

    def _why_slow(self, record: LogRecord, source: str, time: LogTime) -> Match | None:
        error, answer, took = (str(record.fields.get(x, "")) for x in ("error", "response", "took"))
        if old := OLD_RESULT.search(record.words):
            error, answer, took = old[1], old[1], old[2]
        cause = recognise(error)
        if cause and cause.entry.id == "leader-changed":
            return meaning("waited-for-election")
        if cause and cause.entry.cure in ("quorum", "quota", "compare-data"):
            return cause
        if 0 < time.seconds_after(self._elected.get(source, time)) <= seconds_in(took):
            return meaning("waited-for-election")
        if cause and cause.entry.id in ("deadline", "request-timed-out"):
            return meaning("unanswered-request")
        read = ANSWER.match(answer)
        if read and (int(read[1]) >= MANY_KEYS or int(read[2]) >= LARGE_ANSWER):
            return meaning("large-read")
        return None

    def _start_with_fields(self, record: LogRecord, source: str, time: LogTime) -> list[Match]:
        def field(name: str) -> str:
            return str(record.fields.get(name, ""))[:300]

        member = (source, field("name"), field("initial-advertise-peer-urls"))
        self._started[source] = member, field("data-dir")
        has_data = field("member-initialized").lower() == "true"
        if not has_data and field("initial-cluster-state") == "existing":
            return [meaning("joins-empty")]
        if has_data and field("force-new-cluster").lower() == "true":
            return [*self._start(source, time, has_data=True), meaning("forced-new-cluster")]
        return self._start(source, time, has_data=has_data)

    def _start(self, source: str, time: LogTime, *, has_data: bool) -> list[Match]:
        member, directory = self._started[source]
        if has_data:
            self._had_data[member] = time, directory
            return []
        if member not in self._had_data or time.seconds_after(self._had_data[member][0]) < 0:
            return [meaning("started-empty")]
        _, former = self._had_data[member]
        if former and directory and former != directory:
            return [meaning("other-data-dir", former, directory)]
        return [meaning("data-vanished")]


def by_fields(match: Match, record: LogRecord) -> Match | None:
    name, fields = match.entry.id, record.fields
    if name == "buffer-full" and str(fields.get("remote-peer-active")).lower() == "false":
        return meaning("peer-inactive")
    if name == "refused-locally":
        target = str(fields.get("target", ""))
        if re.search(r":\d", target) and not OWN_HOST.search(target):
            return meaning("localhost-advertised")
    if match.entry.kind is MessageKind.HARMLESS and "error" in fields:
        error = recognise(str(fields["error"]))
        return error if error and error.entry.cure in NEVER_HARMLESS else None
    return None


def seconds_in(duration: str) -> float:
    if not (parts := DURATION.fullmatch(duration)):
        return 0
    return 60 * int(parts[1] or 0) + float(parts[2]) / (1000 if parts[3] == "ms" else 1)
