"""Reads all files of a WAL, also behind damage, and finds the entries that count.

Raft overwrites entries that were never committed: the file then has an index twice, and the later
entry counts. The entries stay in their files. Memory: 32 bytes for each entry, and a damaged file.
"""

import errno
import os
import re
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from enum import Enum, auto
from itertools import groupby, pairwise
from pathlib import Path
from typing import NamedTuple

from msgspec import Struct

from etcdpilot.libs.wal.frames import (
    CHECKSUM,
    ENTRY,
    METADATA,
    RECORD,
    SECTOR,
    SNAPSHOT,
    STATE,
    intact_records,
    is_blank,
    number,
    numbers_and_texts,
    records,
    records_after,
)
from etcdpilot.libs.wal.segment import WalSegment

FILE_NAME = re.compile(r"[0-9a-f]{16}-[0-9a-f]{16}\.wal")
FULL_FILE = 64_000_000  # etcd reserves so much, and begins the next file after it
OFFSET_BITS = 40
BLOCK = 4096


class RaftEntry(NamedTuple):
    number: int  # its index
    term: int
    changes_members: bool
    data: bytes


class WalFault(Struct, frozen=True):
    """`text` follows the name of the file."""

    file: str
    text: str


class WalEntries:
    """The entries of a WAL directory, in the order of their indexes. OSError if it cannot be
    read."""

    def __init__(self, directory: Path) -> None:
        self.files = sorted(each for each in directory.iterdir() if FILE_NAME.fullmatch(each.name))
        self.member_id = self.cluster_id = self.committed = 0
        self.snapshots: list[tuple[int, int]] = []  # index, term
        self.faults: list[WalFault] = []
        self.is_end_certain = True  # False: entries may have followed the last one
        self.is_torn = False  # a crash has cut off the last record, which was never acknowledged
        self._indexes, self._terms = array("Q"), array("Q")
        self._places, self._sizes = array("Q"), array("Q")
        self._is_after_damage, self._committed_before = False, 0
        self._read_files()

    @property
    def first(self) -> int:
        return self._indexes[0] if self._indexes else 0

    @property
    def last(self) -> int:
        return self._indexes[-1] if self._indexes else 0

    @property
    def reaches(self) -> int:
        """The highest index that the log has or mentions."""
        return max(self.last, self.committed, *(index for index, _ in self.snapshots))

    @property
    def is_restored(self) -> bool:
        """The keys of a restored cluster were never in its WAL, which begins with a snapshot of
        the term 1."""
        return any(index and term == 1 for index, term in self.snapshots)

    def term_at(self, index: int) -> int:
        """0 if the log does not have the entry."""
        place = bisect_left(self._indexes, index)
        return self._terms[place] if self._indexes[place : place + 1].count(index) else 0

    def count(self, after: int, upto: int) -> int:
        return max(0, bisect_right(self._indexes, upto) - bisect_right(self._indexes, after))

    def size(self, after: int, upto: int) -> int:
        """Of these entries, in bytes."""
        first, end = (bisect_right(self._indexes, each) for each in (after, upto))
        return sum(self._sizes[first:end])

    def has_all(self, after: int, upto: int) -> bool:
        return self.count(after, upto) == max(0, upto - after)

    def between(self, after: int, upto: int, cut_at: int = 1 << OFFSET_BITS) -> Iterator[RaftEntry]:
        """Yield those that it has with `after` < index ≤ `upto`, each up to `cut_at` bytes."""
        places = range(bisect_right(self._indexes, after), bisect_right(self._indexes, upto))
        for file, group in groupby(places, lambda each: self._places[each] >> OFFSET_BITS):
            with self.files[file].open("rb", buffering=8192) as opened:
                for place in group:
                    opened.seek(self._places[place] % (1 << OFFSET_BITS))
                    fields = numbers_and_texts(opened.read(min(self._sizes[place], cut_at)))
                    data = fields.get(4)
                    yield RaftEntry(
                        self._indexes[place],
                        self._terms[place],
                        bool(fields.get(1)),
                        data if isinstance(data, bytes) else b"",
                    )

    def _read_files(self) -> None:
        sequence = [int(each.name[:16], 16) for each in self.files]
        missing = {later: one + 1 for one, later in pairwise(sequence) if later > one + 1}
        for place, path in enumerate(self.files):
            if sequence[place] in missing:
                self._damaged(f"{missing[sequence[place]]:016x}-….wal", "is missing")
            self._read_file(place, path)

    def _read_file(self, place: int, path: Path) -> None:
        segment = WalSegment(path)
        last = end = 0  # where the last intact record begins and ends
        for following, kind, data in segment.records():
            if not self._add_record(kind, data, place, segment.data_end):
                break
            last, end = end, following
        if end and end == segment.size:
            ending = ending_with_record(end)
        elif 0 < end < segment.size and segment.is_blank_from(end):
            ending = WalFileEnding.INTACT
        else:
            content = readable_content(path)
            _, record = next(records(content, last), (0, b""))
            end = self._read_rest(place, content, end, number(record, 2) if end else 0)
            ending = classify_ending(content, end)
        is_last = place == len(self.files) - 1
        is_continued = ending is WalFileEnding.CLOSED and not is_last
        if ending is WalFileEnding.TORN and is_last:
            self.is_torn = True
        elif ending is not WalFileEnding.INTACT and not is_continued:
            self._damaged(path.name, FAULT_TEXTS[ending].format(end))

    def _read_rest(self, place: int, content: bytes, at: int, checksum: int) -> int:
        """Read on from `at`, also behind damage. Return the end of the last intact record."""
        while True:
            end = self._read_records(place, content, at, checksum)
            resumption = next_intact(content, end)
            if resumption is None:
                return end
            at, checksum = resumption
            self._damaged(self.files[place].name, f"is damaged from byte {end} to {at}")

    def _read_records(self, place: int, content: bytes, at: int, checksum: int) -> int:
        """Returns the end of the last intact one."""
        for end, kind, data in intact_records(content, at, checksum):
            data_end = at + 8 + int.from_bytes(content[at : at + 7], "little")
            if not self._add_record(kind, data, place, data_end):
                break
            at = end
        return at

    def _add_record(self, kind: int, data: bytes, place: int, data_end: int) -> bool:
        """Return False if etcd has no records of this kind."""
        if kind == ENTRY:
            self._add_entry(data, place << OFFSET_BITS | data_end - len(data))
        elif kind == STATE:
            self.committed = max(self.committed, number(data, 3))
        elif kind == SNAPSHOT:
            self._add_snapshot(number(data, 1), number(data, 2))
        elif kind == METADATA:
            self.member_id, self.cluster_id = number(data, 1), number(data, 2)
        else:
            return kind == CHECKSUM
        return True

    def _add_entry(self, data: bytes, place: int) -> None:
        head = numbers_and_texts(data[:32])
        term, index = head.get(2, 0), head.get(3, 0)
        if not (isinstance(term, int) and isinstance(index, int) and index):
            return
        if self._indexes and index <= self._indexes[-1]:
            self._drop_after(index - 1)
        # The records that are missing may have overwritten entries of the older term.
        is_broken = self._is_after_damage or index > self.last + 1
        if is_broken and self._terms and term != self._terms[-1]:
            self._drop_after(self._committed_before if self._is_after_damage else self.committed)
        self._is_after_damage, self.is_end_certain = False, True
        self._indexes.append(index)
        self._terms.append(term)
        self._places.append(place)
        self._sizes.append(len(data))

    def _add_snapshot(self, index: int, term: int) -> None:
        """One that the leader has sent replaces all entries that were not committed."""
        self.snapshots.append((index, term))
        if index > self.committed and self.term_at(index) != term:
            self._drop_after(self.committed)

    def _drop_after(self, index: int) -> None:
        kept = bisect_right(self._indexes, index)
        for each in (self._indexes, self._terms, self._places, self._sizes):
            del each[kept:]

    def _damaged(self, file: str, text: str) -> None:
        self.faults.append(WalFault(file, text))
        if not self._is_after_damage:
            self._committed_before = self.committed
        self._is_after_damage, self.is_end_certain = True, False


def entries_in(directory: Path | None) -> WalEntries | None:
    """Read a WAL. Return None if there is no file of it."""
    if directory is None or not directory.is_dir():
        return None
    wal = WalEntries(directory)
    return wal if wal.files else None


def readable_content(path: Path) -> bytes:
    """Read the file. Blocks that give EIO become 0xFF."""
    with path.open("rb", buffering=0) as file:
        try:
            return file.readall()
        except OSError as error:
            if error.errno != errno.EIO:
                raise
        blocks = []
        for at in range(0, os.fstat(file.fileno()).st_size, BLOCK):
            try:
                blocks.append(os.pread(file.fileno(), BLOCK, at))
            except OSError:
                blocks.append(b"\xff" * BLOCK)
        return b"".join(blocks)


def next_intact(content: bytes, damaged: int) -> tuple[int, int] | None:
    """Where reading can go on after the record at `damaged`, and the checksum before that place.

    A record can be checked only with the checksum of the one before. If that was destroyed, the
    first record after the damage serves only to check the second.
    """
    if is_blank(content, damaged):
        return None
    own = next(records(content, damaged), None)
    for candidates in ([own] if own else [], records_after(content, damaged)):
        for end, record in candidates:
            checksum = number(record, 2) & 0xFFFF_FFFF
            following = next(intact_records(content, end, checksum), None)
            if following and following[2]:
                return end, checksum
    return None


class WalFileEnding(Enum):
    """How a file goes on after its last intact record."""

    INTACT = auto()
    CLOSED = auto()  # etcd has begun the next file
    TORN = auto()  # by a crash during a write
    CUT = auto()
    DAMAGED = auto()
    UNREADABLE = auto()
    EMPTY = auto()


FAULT_TEXTS = {
    WalFileEnding.CLOSED: "is full, and the next file is missing",
    WalFileEnding.TORN: "is damaged from byte {} on",
    WalFileEnding.CUT: "is cut off after byte {}",
    WalFileEnding.DAMAGED: "is damaged from byte {} on",
    WalFileEnding.UNREADABLE: "is damaged from its beginning",
    WalFileEnding.EMPTY: "is empty",
}


def ending_with_record(size: int) -> WalFileEnding:
    """Judge a file whose last bytes are an intact record."""
    if size >= FULL_FILE:
        return WalFileEnding.CLOSED
    return WalFileEnding.CUT if size % SECTOR == 0 else WalFileEnding.INTACT


def classify_ending(content: bytes, end: int) -> WalFileEnding:
    """Judge what follows the last intact record, which ends at `end`.

    A crash leaves a record with a sector that was not written, in a file of the full size. etcd's
    repair of that leaves a shorter file, which ends with a record. File systems cut at a sector.
    """
    size = len(content)
    if not end:
        return WalFileEnding.EMPTY if is_blank(content) else WalFileEnding.UNREADABLE
    if end == size:
        return ending_with_record(size)
    if end < size and is_blank(content, end):
        return WalFileEnding.INTACT
    record_end = end + 8 + int.from_bytes(content[end : end + 7], "little")
    if record_end > 2 * FULL_FILE:
        return WalFileEnding.DAMAGED
    if record_end > size:
        if size < FULL_FILE:
            return WalFileEnding.CUT
        return WalFileEnding.TORN if RECORD.match(content, end + 8) else WalFileEnding.DAMAGED
    last_sector = (record_end - 1) // SECTOR * SECTOR
    is_unwritten = last_sector > end and is_blank(content, last_sector)
    return WalFileEnding.TORN if is_unwritten else WalFileEnding.DAMAGED
