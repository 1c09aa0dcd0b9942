"""The log of a member."""

from msgspec import Struct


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
