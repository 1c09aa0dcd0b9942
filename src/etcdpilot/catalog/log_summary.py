"""Sums up a log of any length: what its lines mean, how often and when, in bounded memory."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, field, replace

from etcdpilot.catalog.entry import CatalogEntry, MessageKind, entries
from etcdpilot.catalog.lookup import LONGEST, Match, recognise, recognise_part
from etcdpilot.libs.log_formats import LogRecord, parse_record, unwrap
from etcdpilot.libs.systemd_failures import failure_in

VARIANTS = 10  # of one entry, or of unknown lines at one level; the last one takes all further ones
SOURCES = 100
INFO = re.compile(r'[^{]*\{"level":"(?:info|debug)",[^{]*?"msg":"([^"]*)')
STACK = re.compile(r"\s|goroutine |created by |Traceback |[\w./%@-]+\.\(\*|[\w./%@-]+(?:\(.*\))?$")
ALARMING = re.compile(
    r"\b(?:error|failed|fatal|panic|cannot|could not|invalid|unable|rejected)\b", re.I
)
NUMBER = re.compile(r"\b[a-f]*\d\w*")
OF_UNIT = re.compile(
    r"(?>\S*?(?:etcd|k3s|rke2|k0s))\S*\.service|Failed (?:at|with|to load) |Main process |[sS]tart "
    r"|\(?(?:code=\w+, )?status=\d"
    r"|(?=.*?[eE]tcd)(?:(?:Dependency|Assertion|Condition|.* was skipped) |.*Failed at step )"
)
PEER = re.compile(r"(?:peer|peer-id|remote-member-id|member|dial|read|write)\W+([0-9a-f]{12,16})")


@dataclass(slots=True)
class MessageTally:
    """Counts the lines with one meaning. `lasting` has the last time for each source and peer of
    which no later line shows that it is over."""

    match: Match
    example: str
    line: int
    until: str
    first: str
    level: str  # of its first line
    last: str = ""
    count: int = 0
    sources: set[str] = field(default_factory=set)
    lasting: dict[tuple[str, str], str] = field(default_factory=dict)

    @property
    def entry(self) -> CatalogEntry:
        return self.match.entry

    @property
    def kind(self) -> MessageKind:
        """A refused handshake stops only its caller, who can be anybody."""
        is_handshake = self.entry.cure == "handshakes" and self.entry.kind is MessageKind.FAILURE
        return MessageKind.WARNING if is_handshake else self.entry.kind

    @property
    def is_aside(self) -> bool:
        """Tell whether it is an unknown line that its program does not even call a warning."""
        return self.kind is MessageKind.UNKNOWN and self.level == "info"

    @property
    def is_over(self) -> bool:
        return not self.lasting

    def can_follow(self, cause: MessageTally) -> bool:
        return self.is_over == cause.is_over and self.entry.can_follow(cause.entry)

    def add(self, time: str, origin: tuple[str, str]) -> None:
        self.count += 1
        if not self.first or is_before(time, self.first):
            self.first = time
        if time and not is_before(time, self.last):
            self.last = time
        if origin not in self.lasting and max(len(self.lasting), len(self.sources)) >= SOURCES:
            origin = ("…", "")
        self.sources.add(origin[0])
        if not is_before(time, self.lasting.get(origin, "")):
            self.lasting[origin] = time


class LogSummary:
    def __init__(self, lines: Iterable[str], *, is_message: bool = False) -> None:
        """`is_message`: somebody asks about this very line, so it counts at any level."""
        self.lines = 0
        self.has_levels = False
        self.is_message = is_message
        self._is_continued = False
        self._variants: dict[str, dict[str, MessageTally]] = {}
        self._tallies: list[MessageTally] = []
        for line in lines:
            self.lines += 1
            self._read(line)

    def ordered(self) -> list[MessageTally]:
        """Return what lasts before what is over, and causes before their consequences."""
        waiting = sorted(self._tallies, key=lambda x: (x.is_aside, x.is_over, x.kind.value))
        result = []
        while waiting:
            result.append(next(x for x in waiting if not any(map(x.can_follow, waiting))))
            waiting.remove(result[-1])
        return result

    def _read(self, line: str) -> None:
        if (info := INFO.match(line)) and not self.is_message and " P {" not in line:
            self.has_levels = True
            if not (match_at_info(info[1]) or '"error":' in line):  # most lines end here, unparsed
                return
        envelope = unwrap(line.replace("\N{NO-BREAK SPACE}", " ").strip())
        is_rest, self._is_continued = self._is_continued, envelope.is_partial
        record = parse_record(envelope)
        self.has_levels |= bool(record.level)
        is_indented = line[:1].isspace() and not envelope.time
        is_stack = not record.level and (is_indented or STACK.match(record.words))
        if not self.is_message and (is_rest or is_stack):
            return
        if match := self._match(record):
            is_about_peer = "peer-active" in (match.entry.id, match.entry.until)
            peer = PEER.search(envelope.text) if is_about_peer else None
            self._count(match, record, (envelope.source[:100], peer[1] if peer else ""))

    def _match(self, record: LogRecord) -> Match | None:
        if record.level == "info" and not self.is_message:
            return match_at_info(record.words)
        if of_unit := recognise_unit_line(record.words):
            return of_unit
        match = recognise(record.words)
        if match is None and self.is_message:
            match = recognise_part(record.words)
        if match and not hides_the_cause(match, record):
            return match
        if match or record.level or self.is_message or ALARMING.search(record.words):
            return Match(entries()["unknown"], (), is_fallback=True)
        return None

    def _count(self, match: Match, record: LogRecord, origin: tuple[str, str]) -> None:
        entry, time = match.entry, record.time[:40]
        group, variant = entry.id, match.sentence
        if entry.kind is MessageKind.UNKNOWN:
            group, variant = record.level, NUMBER.sub("", record.words[:200])
        variants = self._variants.setdefault(group, {})
        if variant not in variants and len(variants) >= VARIANTS:
            variant = "…"
            match = Match(entry, ("…", "…"), match.is_fallback)
        if variant not in variants:
            ends_with_start = record.level == "fatal" or entry.cure == "no-answer"
            until = entry.until or ("serves" if ends_with_start else "")
            variants[variant] = MessageTally(
                match, record.words, self.lines, until, time, record.level
            )
            self._tallies.append(variants[variant])
        variants[variant].add(time, origin)
        for tally in self._tallies if entry.at_info else ():
            if tally.until == entry.id and not is_before(time, tally.lasting.get(origin, "")):
                tally.lasting.pop(origin, None)


def recognise_unit_line(line: str) -> Match | None:
    """Look up a line of systemd about a unit of etcd."""
    if not OF_UNIT.match(line) or (found := failure_in([line[:LONGEST]])) is None:
        return None
    failure, _ = found
    name = f"systemd-{failure.name.lower()}"
    entry = entries().get(name, entries()["systemd"])
    named = ", ".join(list(failure.directives)[:6])
    todo = entry.todo + (f" In the unit, look at settings such as {named}." if named else "")
    return Match(replace(entry, id=name, todo=todo), (failure.sentence,), is_fallback=False)


def match_at_info(words: str) -> Match | None:
    """Judge a line by its words: etcd 3.4 and k3s also log faults at the level `info`."""
    match = recognise(words)
    if match and match.entry.kind is MessageKind.HARMLESS:
        return match if match.entry.at_info else None
    if ALARMING.search(words):
        return match or Match(entries()["unknown"], (), is_fallback=True)
    return None if match is None or match.is_fallback else match  # a step that went well


def hides_the_cause(match: Match, record: LogRecord) -> bool:
    """Tell whether only the words around an error are known, and not the error."""
    if match.entry.kind is MessageKind.GENERIC and match.is_fallback:
        return bool(re.search(r": \S| \(", record.words.removeprefix("panic: ")))
    return match.entry.kind is MessageKind.HARMLESS and record.level == "fatal"


def is_before(time: str, other: str) -> bool:
    """Compare times of one format and year or month, because logs may be reversed or joined."""
    return time[:5] == other[:5] and time < other
