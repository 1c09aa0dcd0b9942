"""What etcd can read of a WAL file: it stops at the first damaged record. Also reads from the first
file how the cluster began."""

from __future__ import annotations

import errno
import os
import re
import sys
from collections.abc import Container, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from io import BytesIO
from pathlib import Path
from typing import NamedTuple

from google_crc32c import value as crc32c

from etcdpilot.libs.wal import frames
from etcdpilot.libs.wal.frames import SECTOR, ZEROS, records, while_intact

OF_MEMBERS = 1  # the type of an entry that changes the members
LAST_ENTRIES = 64
SMALL_ENTRY = 1024  # bytes; all that members write by themselves when they start is smaller
MOST_ENTRIES = 4096  # then those that nobody asks for are dropped
# The v2 request with which a leader before 3.6 sets the cluster version. It begins with its ID.
SETS_VERSION = re.compile(
    rb"\x08[\x80-\xff]*.\x12\x03PUT\x1a\x0a/0/version\x22.(3\.\d)\.", re.DOTALL
)

FIRST_FILE = "0000000000000000-0000000000000000.wal"
REQUEST_HEADER = 100  # has the ID of a v3 request
PERIOD = 1 << 40  # of the milliseconds: 35 years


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


# Reads from the first WAL file how its cluster began.
#
# A cluster that starts empty adds its first members in entries of term 1. They then publish their
# URLs. The ID of a request has two bytes of its member's ID, five of the milliseconds at which that
# process started, and a counter (pkg/idutil of etcd). A restore writes a snapshot record instead.


class LogOrigin(NamedTuple):
    """All members and copies of one history have the same `began`."""

    began: float  # seconds since 1970
    founders: frozenset[int]
    member_id: int
    cluster_id: int


def read_origin(head: bytes, written: int) -> LogOrigin | None:
    """Return None unless the log reaches back to an empty start. `written`: the file's mtime."""
    founders, member_id, cluster_id = set[int](), 0, 0
    for _, kind, data in frames.intact_records(head):
        if kind == frames.METADATA:
            member_id, cluster_id = frames.number(data, 1), frames.number(data, 2)
        if kind == frames.SNAPSHOT and frames.number(data, 1):
            return None
        request = frames.numbers_and_texts(data).get(4) if kind == frames.ENTRY else None
        if not (request and isinstance(request, bytes)):
            continue
        if frames.number(data, 1) != OF_MEMBERS:
            began = time_of(request, written)
            return LogOrigin(began, frozenset(founders), member_id, cluster_id) if began else None
        if frames.number(data, 2) == 1:
            founders.add(frames.number(request, 3))
    return None


def first_request_time(head: bytes, written: int) -> float | None:
    """Tell when a restored cluster first ran. Unlike the time of a file, a copy keeps that."""
    for _, kind, data in frames.intact_records(head):
        request = frames.numbers_and_texts(data).get(4) if kind == frames.ENTRY else None
        if request and isinstance(request, bytes) and frames.number(data, 1) != OF_MEMBERS:
            return time_of(request, written)
    return None


def time_of(request: bytes, near: int) -> float | None:
    header = frames.numbers_and_texts(request).get(REQUEST_HEADER)
    request_id = frames.number(header if isinstance(header, bytes) else request, 1)
    if not request_id:
        return None
    milliseconds = (request_id >> 8) % PERIOD
    return (milliseconds + round((near * 1000 - milliseconds) / PERIOD) * PERIOD) / 1000


# Reads the sound part of a WAL file, in the memory of one record.
#
# Only a file with damage has to be loaded whole, to search for the records behind it.


class WalSegment:
    """Reads one file of a WAL. Raises OSError if it cannot be opened."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.size = path.stat().st_size
        self.data_end = 0  # where the data of the present record ends, before its padding
        self._written = written_size(path)

    def records(self) -> Iterator[tuple[int, int, bytes]]:
        """Yield the same as `frames.intact_records`. A block that cannot be read ends them."""
        return while_intact(self._framed())

    def is_blank_from(self, start: int) -> bool:
        """Tell whether certainly only zeros follow."""
        with suppress(OSError), self._path.open("rb", buffering=0) as file:
            file.seek(start)
            while ZEROS.startswith(piece := file.read(len(ZEROS))):
                if not piece or file.tell() >= self._written:
                    return True
        return False

    def _framed(self) -> Iterator[tuple[int, bytes]]:
        at = 0
        with self._path.open("rb", buffering=len(ZEROS)) as file, suppress(OSError):
            while len(frame := file.read(8)) == 8:
                size = int.from_bytes(frame[:7], "little")
                self.data_end = at + 8 + size
                if not size or self.data_end > self.size:
                    return
                record = file.read(size)
                padding = frame[7] & 0x7
                file.read(padding)
                at = self.data_end + padding
                yield at, record


class SegmentPieces:
    """Reads one file of a WAL from pieces that can be fetched only once, as from another host."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self._pieces = pieces
        self.head = self._window = next(pieces, b"")
        self._start = 0  # of the window in the file, at a sector

    def records(self) -> Iterator[tuple[int, int, bytes]]:
        """Yield the same as `frames.intact_records`."""
        return while_intact(self._framed())

    def rest(self) -> tuple[int, bytes]:
        """Return an offset, and the content from there on. It has all that follows `records`."""
        self._move_window(0, sys.maxsize)
        return self._start, self._window

    def _framed(self) -> Iterator[tuple[int, bytes]]:
        at = 0
        while True:
            for end, record in records(self._window, at):
                yield self._start + end, record
                at = end
            needed = 8 + int.from_bytes(self._window[at : at + 7], "little")
            done = min(at, len(self._window)) // SECTOR * SECTOR
            at -= done
            if not self._move_window(done, at + needed):
                return

    def _move_window(self, done: int, size: int) -> bool:
        """Drop `done` bytes, and add pieces up to `size`. Return False if none was added."""
        window = BytesIO()  # unlike a list of pieces, it needs the memory only once
        kept = window.write(memoryview(self._window)[done:])
        while window.tell() < size and (piece := next(self._pieces, b"")):
            window.write(piece)
        self._start += done
        self._window = window.getvalue()
        return len(self._window) > kept


def written_size(path: Path) -> int:
    """Return where the last data of a file ends. etcd reserves 64 MB, which are a hole at first."""
    with path.open("rb", buffering=0) as file:
        size = os.fstat(file.fileno()).st_size
        end = 0
        try:
            while end < size:
                start = file.seek(end, os.SEEK_DATA)
                end = max(file.seek(start, os.SEEK_HOLE), end + len(ZEROS))
        except OSError as error:
            if error.errno == errno.ENXIO:  # no data follows
                return end
        return size
