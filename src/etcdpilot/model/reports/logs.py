"""The log of a member, and what the logs say about the last hour."""

from __future__ import annotations

from datetime import datetime
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.model.advice import Advice

if TYPE_CHECKING:
    from etcdpilot.model.reports.member_blocks import MemberBlock


class LogLine(Struct, frozen=True):
    """Without control characters. Only etcd's JSON lines have a `time` and a `level`; the `message`
    of another line is its `text`."""

    text: str
    time: str
    level: str
    message: str


class MemberLog(Struct, frozen=True):
    member: str
    source: str  # such as "the journal of etcd on 10.0.1.10"
    lines: tuple[LogLine, ...]  # oldest first


class LogEvent(Struct, frozen=True):
    """Stands for the lines of one member that have one meaning. Times are by our clock."""

    member: str
    entry: str  # its ID in the catalogue
    group: str  # of entries with one cure
    meaning: str
    example: str
    todo: Advice
    first: datetime
    last: datetime
    count: int
    episodes: int  # with more than a minute between them
    is_over: bool
    ends_process: bool
    refused: str  # "client", "peer" or "caller", if the member has turned one away
    hosts: frozenset[str]  # the addresses that its lines name
    follows: frozenset[str]  # the entries in the same log that can have caused it
    repeats_now: bool = False  # its last line is so recent that the next one is still due

    @property
    def kind(self) -> tuple[str, str, str]:
        """Return what the same event has in a later reading of the log."""
        return self.entry, self.meaning, self.refused


class RecentLog(Struct, frozen=True):
    member: str
    events: tuple[LogEvent, ...] = ()
    gap: Advice = ""  # what was not read, and why
    block: MemberBlock | None = None  # if the member works, and keeps logging a warning
