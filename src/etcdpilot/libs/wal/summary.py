"""What etcd can read of a WAL file: it stops at the first damaged record."""

import re
from collections.abc import Container, Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from google_crc32c import value as crc32c

from etcdpilot.libs.wal import frames

OF_MEMBERS = 1  # the type of an entry that changes the members
LAST_ENTRIES = 64
SMALL_ENTRY = 1024  # bytes; all that members write by themselves when they start is smaller
MOST_ENTRIES = 4096  # then those that nobody asks for are dropped
# The v2 request with which a leader before 3.6 sets the cluster version. It begins with its ID.
SETS_VERSION = re.compile(
    rb"\x08[\x80-\xff]*.\x12\x03PUT\x1a\x0a/0/version\x22.(3\.\d)\.", re.DOTALL
)


class EntryMark(NamedTuple):
    """Identifies an entry. Each request has its own ID, so equal digests mean the same request."""

    term: int
    digest: int | None = None  # None if only a snapshot record names the entry

    def contradicts(self, other: EntryMark) -> bool:
        digests = {self.digest, other.digest} - {None}
        return self.term != other.term or len(digests) > 1


@dataclass(slots=True)
class WalSummary:
    """The last entry and state in one file of the log, and the end of its last complete record.

    `position`: the term and the index up to which the log goes. The leader sends a snapshot instead
    of entries to a member that was down for long.
    """

    last_entry: int = 0
    unbroken_from: int = 0  # no entry is missing between this one and the last
    position: tuple[int, int] = (0, 0)
    term: int = 0
    committed: int = 0
    end: int = 0
    snapshots: list[tuple[int, int]] = field(default_factory=list)  # term, index
    changes: list[tuple[int, bytes]] = field(default_factory=list)  # index, raft's ConfChange
    requests: dict[int, bytes] = field(default_factory=dict)  # the data of the wanted entries
    small: dict[int, bytes] = field(default_factory=dict)  # and of the small ones among the last
    marks: dict[int, EntryMark] = field(default_factory=dict)  # of the wanted and the last entries
    was_filled: bool = False  # the leader has replaced its database by a snapshot
    version: str = ""  # the last cluster version that a v2 request has set, such as 3.5

    def drop_after(self, index: int) -> None:
        """Forget entries that raft has overwritten. They stay in the file."""
        self.requests = {at: each for at, each in self.requests.items() if at <= index}
        self.small = {at: each for at, each in self.small.items() if at <= index}
        self.marks = {at: each for at, each in self.marks.items() if at <= index}

    def thin_out(self, wanted: Container[int]) -> None:
        oldest = self.committed - LAST_ENTRIES
        self.marks = {at: each for at, each in self.marks.items() if at > oldest or at in wanted}
        self.small = {at: each for at, each in self.small.items() if at > oldest}


def read_log(
    content: bytes, wanted: Container[int] = (), marked: Container[int] = ()
) -> WalSummary:
    """Keep the data of the `wanted` entries, and the marks of the last and the `marked` ones."""
    return summary_of(frames.intact_records(content), wanted, marked)


def summary_of(
    records: Iterable[tuple[int, int, bytes]],
    wanted: Container[int] = (),
    marked: Container[int] = (),
) -> WalSummary:
    """Do the same as `read_log` with the intact records of a file."""
    log = WalSummary()
    for end, kind, data in records:
        log.end = end
        if kind == frames.ENTRY:
            add_entry(log, data, wanted)
        elif kind == frames.SNAPSHOT:
            add_snapshot(log, frames.number(data, 2), frames.number(data, 1))
        elif kind == frames.STATE:
            log.term, log.committed = frames.number(data, 1), frames.number(data, 3)
            if len(log.marks) > MOST_ENTRIES:
                log.thin_out(marked)
    log.thin_out(marked)
    return log


def add_entry(log: WalSummary, entry: bytes, wanted: Container[int]) -> None:
    fields = frames.numbers_and_texts(entry)
    term, index, data = fields.get(2, 0), fields.get(3, 0), fields.get(4, b"")
    if not (isinstance(term, int) and isinstance(index, int) and isinstance(data, bytes)):
        return
    if index <= log.last_entry:
        log.drop_after(index - 1)
    if not log.unbroken_from <= index <= log.last_entry + 1 or not log.last_entry:
        log.unbroken_from = index
    log.last_entry = index
    log.position = (term, index)
    log.marks[index] = EntryMark(term, crc32c(data))
    if fields.get(1) == OF_MEMBERS:
        log.changes += [(index, data)] if data else []
        return
    if index in wanted:
        log.requests[index] = data
    if len(data) <= SMALL_ENTRY:
        log.small[index] = data
        if request := SETS_VERSION.match(data):
            log.version = request[1].decode()


def add_snapshot(log: WalSummary, term: int, index: int) -> None:
    """One that the leader has sent replaces all entries that were not committed. That of a restore
    has the term 1."""
    log.snapshots.append((term, index))
    log.position = max(log.position, (term, index))
    mark, own = EntryMark(term), log.marks.get(index)
    if index > log.committed and (own is None or own.contradicts(mark)):
        log.drop_after(log.committed)
        log.marks[index] = mark
        log.was_filled |= term > 1
