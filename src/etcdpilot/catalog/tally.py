"""Counts the lines of a log that have one meaning, and judges what can have caused them."""

import re
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from etcdpilot.catalog.lookup import CatalogEntry, Match, MessageKind, entries
from etcdpilot.libs.log_formats import LogTime

SOURCES = 100
NEAR = 300  # seconds between a cause and its consequence
PAUSE = 60  # seconds without a line, after which another episode begins
REMOTE_HOST = re.compile(r"(?<![\d.])(?!127\.|0\.)(\d+\.\d+\.\d+\.\d+|\[\w+:[\w:]+\]):\d")
NOT_CONNECTED = re.compile(r"connect: |dial tcp \S+ i/o timeout")


class RefusedCaller(Enum):
    OWN = auto()  # provably one of etcdpilot's checks
    ANY_CHECK = auto()  # no more than checks leave in a log
    OTHER = auto()


class KnownLine(NamedTuple):
    match: Match
    number: int
    words: str  # its message and its error
    text: str  # also its other fields
    level: str
    time: LogTime
    source: str
    refused: str


@dataclass(slots=True)
class MessageTally:
    """`lasting` has the last time for each source and peer of which no later line shows that it is
    over. Without `until`, no line can show that."""

    match: Match
    example: str
    line: int
    until: str
    level: str  # of its first line; fatal if any line is
    refused: str  # "client", "peer" or "caller", if the member has turned one away
    first: LogTime
    last: LogTime
    count: int = 0
    episodes: int = 1
    caller: RefusedCaller = RefusedCaller.OTHER
    sources: set[str] = field(default_factory=set)
    hosts: set[str] = field(default_factory=set)  # the addresses that its lines name
    lasting: dict[tuple[str, str], LogTime] = field(default_factory=dict)
    began: dict[str, LogTime] = field(default_factory=dict)  # by source, since its last start

    @property
    def is_probe(self) -> bool:
        return self.caller is not RefusedCaller.OTHER

    @property
    def seconds(self) -> float:
        return self.last.seconds_after(self.first)

    @property
    def entry(self) -> CatalogEntry:
        return self.match.entry

    @property
    def kind(self) -> MessageKind:
        """A refused handshake stops only its caller, who can be anybody."""
        is_handshake = self.refused or self.entry.cure == "handshakes"
        if is_handshake and self.entry.kind is MessageKind.FAILURE:
            return MessageKind.WARNING
        return self.entry.kind

    @property
    def is_aside(self) -> bool:
        """Tell whether it is an unknown line that its program does not even call a warning."""
        return self.kind is MessageKind.UNKNOWN and self.level == "info"

    @property
    def is_leftover(self) -> bool:
        """Tell whether it is an unknown line with which its program has not ended."""
        return self.kind is MessageKind.UNKNOWN and self.level != "fatal"

    @property
    def is_over(self) -> bool:
        return not self.lasting

    @property
    def rank(self) -> tuple[int, ...]:
        """Sort what matters most to the front."""
        standing = (self.is_aside, self.is_leftover, self.is_probe, self.is_over)
        is_remark = self.entry.cure in ("ignored-options", "notices")
        says_little = (is_remark, self.kind is MessageKind.GENERIC, self.entry.is_symptom)
        is_vague = self.match.is_fallback or self.entry.is_step
        is_ending = self.level == "fatal" and not is_vague
        return (*standing, *says_little, not is_ending, self.kind.value, is_vague, self.line)

    def can_follow(self, cause: MessageTally) -> bool:
        if cause.is_probe or cause.is_leftover or self.is_over != cause.is_over:
            return False
        return self.entry.can_follow(cause.entry) and self._is_near(cause) and self._meets(cause)

    def _is_near(self, cause: MessageTally) -> bool:
        """A crash and an alarm are logged once, and last."""
        lasts = cause.level == "fatal" or cause.entry.cure in ("quota", "compare-data")
        has_ended = not lasts and self.first.seconds_after(cause.last) > NEAR
        return not has_ended and cause.first.seconds_after(self.last) <= PAUSE

    def _meets(self, cause: MessageTally) -> bool:
        """Tell whether both can be about the same process or connection."""
        if self.kind in (MessageKind.GENERIC, MessageKind.INTERNAL):
            return not (cause.refused or self.sources.isdisjoint(cause.sources))
        if cause.refused == "client" and self.entry.cure in ("network", "quorum"):
            return False
        if cause.refused and NOT_CONNECTED.search(self.example):
            return False
        is_connection = self.entry.cure == "network" or self.entry.cure == cause.entry.cure
        if is_connection and self.hosts and cause.hosts and self.sources == cause.sources:
            return not self.hosts.isdisjoint(cause.hosts)
        return True

    def add(self, time: LogTime, origin: tuple[str, str], text: str) -> None:
        self.count += 1
        self._extend_to(time)
        if origin not in self.lasting and max(len(self.lasting), len(self.sources)) >= SOURCES:
            origin = ("…", "")
        self.sources.add(origin[0])
        if time.seconds_after(self.lasting.get(origin, time)) >= 0:
            self.lasting[origin] = time
        if len(self.hosts) < SOURCES and self.kind is not MessageKind.UNKNOWN:
            self.hosts.update(REMOTE_HOST.findall(text))
        if self.entry.becomes:
            self.began.setdefault(origin[0], time)

    def escalate_if_lasting(self) -> None:
        """Change its meaning if one process has logged it for too long."""
        ends = ((self.began.get(source, last), last) for (source, _), last in self.lasting.items())
        if self.entry.becomes and self.count > 1:
            seconds = max((last.seconds_after(first) for first, last in ends), default=0)
            if seconds > 60 * self.entry.after_minutes:
                self.match = Match(entries()[self.entry.becomes], (), is_fallback=False)

    def end(self, time: LogTime, origin: tuple[str, str]) -> None:
        if time.seconds_after(self.lasting.get(origin, time)) >= 0:
            self.lasting.pop(origin, None)

    def _extend_to(self, time: LogTime) -> None:
        """Logs may be reversed or joined. Both ends of the range keep one format."""
        before, after = self.first.seconds_after(time), time.seconds_after(self.last)
        self.episodes += max(before, after) > PAUSE
        if before > 0 or not self.first.text:
            self.first = time
        if after > 0 or (time.text and self.last.at is None):
            self.last = time
