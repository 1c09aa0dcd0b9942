"""Reads the records of a damaged database, and finds the gaps between them."""

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from google.protobuf.message import DecodeError
from google_crc32c import value as crc32c

from etcdpilot.libs.etcd_messages import MESSAGES
from etcdpilot.libs.replay.key_requests import Doubt, KeyRange, LiveKey, is_within
from etcdpilot.libs.salvage.pages import BadPage, DamagedFile, PlacedLeaf
from etcdpilot.libs.salvage.results import LostRevisions
from etcdpilot.libs.salvage.revision_history import END, Position, RawRow, RecordHistory, RecordRow
from etcdpilot.libs.snapshot.bbolt import LEAF, Bucket, Corrupt
from etcdpilot.libs.snapshot.key_records import (
    LIVE_SIZE,
    REVISION,
    TOMBSTONE_SIZE,
    key_value,
    revision_of,
)

SECTOR = 512
ZEROS = bytes(SECTOR)
CHANCE = 3  # so many bytes of a value may be zeros before those that damage has left
LONG_VALUE = 4096
SURE, UNSURE = int(Doubt.NONE), int(Doubt.ALL)
parse = MESSAGES["KeyValue"].FromString


class Gap(NamedTuple):
    """Records from `first` to before `end` may be missing."""

    first: Position
    end: Position

    @property
    def last_revision(self) -> int:
        return self.end[0] - (not self.end[1])


@dataclass(slots=True)
class Guesses:
    """Keys that a request with an unknown outcome may have changed, with the revision after it."""

    count: int = 0
    keys: dict[bytes, int] = field(default_factory=dict)
    ranges: dict[KeyRange, int] = field(default_factory=dict)

    def add(self, ranges: Iterable[KeyRange], revision: int) -> None:
        for first, limit in ranges:
            if limit == first + b"\0":
                self.keys[first] = revision
            else:
                self.ranges[first, limit] = revision

    def touch(self, key: bytes, revision: int) -> bool:
        """Whether one came with or after the record of `key` at `revision`."""
        return self.keys.get(key, -1) >= revision or any(
            at >= revision and is_within(key, keys) for keys, at in self.ranges.items()
        )

    def copy(self) -> Guesses:
        return Guesses(self.count, dict(self.keys), dict(self.ranges))


class Certainty:
    """Up to a finished compaction, each key has at most one record. So a gap there costs keys, but
    hides no change of others. A later gap may hide a change of any key that was written before."""

    def __init__(self, gaps: list[Gap], finished: int, guesses: Guesses) -> None:
        self.guesses, self.has_gaps = guesses, bool(gaps)
        later = (each.end for each in gaps if each.last_revision > finished)
        self.horizon: Position = max(later, default=(0, 0))

    def doubt(self, key: bytes, position: Position, own: int) -> int:
        """About the newest record of a key."""
        is_guessed = self.guesses.count and self.guesses.touch(key, position[0])
        return Doubt.ALL if position < self.horizon or is_guessed else own


class HistoryView:
    """The keys at one revision, for a replay."""

    def __init__(self, history: RecordHistory, certainty: Certainty, revision: int) -> None:
        self._history, self.certainty, self.revision = history, certainty, revision

    @property
    def lacks_changes(self) -> bool:
        return self.certainty.has_gaps

    def within(self, keys: KeyRange) -> tuple[list[LiveKey], bool]:
        guesses, is_one = self.certainty.guesses, keys[1] == keys[0] + b"\0"
        rows = self._newest([keys[0]] if is_one else self._history.keys_within(keys))
        live, is_sure = self._live(rows)
        if is_one and rows:
            return live, is_sure
        is_guessed = guesses.count and (not is_one or guesses.touch(keys[0], 0))
        return live, is_sure and not self.certainty.has_gaps and not is_guessed

    def leased(self, lease: int) -> tuple[list[LiveKey], bool]:
        rows = self._newest(self._history.keys_of_lease(lease))
        live, is_sure = self._live([each for each in rows if each.lease == lease])
        return live, is_sure and not self.certainty.has_gaps and not self.certainty.guesses.count

    def value(self, key: bytes) -> bytes:
        row = self._history.newest(key, self.revision)
        return key_value(self._history.content(row)).value if row else b""

    def _newest(self, keys: list[bytes]) -> list[RecordRow]:
        return [row for key in keys if (row := self._history.newest(key, self.revision))]

    def _live(self, rows: list[RecordRow]) -> tuple[list[LiveKey], bool]:
        doubts = [self.certainty.doubt(row.key, row.position, row.doubt) for row in rows]
        live = [
            LiveKey(row.key, row.created, row.main, row.version, row.lease, doubt)
            for row, doubt in zip(rows, doubts, strict=True)
            if row.version
        ]
        return live, Doubt.ALL not in doubts


def lost_revisions(
    gaps: list[Gap], finished: int, open_from: Position = END
) -> tuple[LostRevisions, ...]:
    """Gaps from `open_from` on have no known end."""
    lost: list[LostRevisions] = []
    for gap in sorted(gaps):
        first = max(gap.first[0], 2)  # an empty store has the revision 1
        last = None if gap.end >= open_from else max(first, gap.last_revision)
        is_compacted = last is not None and last <= finished
        if lost and lost[-1].last is None:
            break
        if lost and (lost[-1].last or 0) + 1 >= first and lost[-1].is_compacted == is_compacted:
            earlier = lost.pop()
            first, last = earlier.first, last and max(last, earlier.last or 0)
        lost.append(LostRevisions(first, last, is_compacted))
    return tuple(lost)


class RecordReader:
    """After `tree`, its attributes say what was wrong."""

    def __init__(self, file: DamagedFile, history: RecordHistory) -> None:
        self._file, self._history = file, history
        self.gaps: list[Gap] = []
        self.bad_pages: list[int] = []
        self.last: Position = (1, 0)
        self._zeroed: list[RawRow] = []
        self._natural_zeros = 0
        self._used = bytearray(file.size // file.page_size + 1)

    @property
    def zeroed(self) -> list[RawRow]:
        """Records with zeros from the beginning of a sector on, as a lost write leaves them. None
        if values have long runs of zeros in other places too."""
        return self._zeroed if len(self._zeroed) > self._natural_zeros // 20 else []

    def tree(self, bucket: Bucket, compacted: int) -> Iterator[RawRow]:
        """After the compaction, every revision must follow the one before."""
        gap_from: Position | None = None
        for each in self._file.bucket_leaves(bucket):
            rows, is_sound = ([], False) if isinstance(each, BadPage) else self._rows(each, SURE)
            if not is_sound or (rows and rows[0][:2] <= self.last):
                self.bad_pages.append(each.number)
                gap_from = gap_from or self._start_of(each, compacted)
                continue
            if not rows or isinstance(each, BadPage):
                continue
            pages = len(each.data) // self._file.page_size
            self._used[each.number : each.number + pages] = b"\x01" * pages
            self._note_zeros(each, rows)
            if gap_from:
                self.gaps.append(Gap(min(gap_from, rows[0][:2]), rows[0][:2]))
                gap_from, self.last = None, (rows[0][0], rows[0][1] - 1)
            self._note_jumps(each.number, rows, compacted)
            yield from rows
        if gap_from:
            self.gaps.append(Gap(gap_from, END))

    def loose(self, gaps: list[Gap]) -> Iterator[RawRow]:
        """Doubtful records from pages outside the tree. Only those in gaps count: freed pages also
        have keys whose deletion was compacted away. Those of damaged leaves come last."""
        starts, damaged = [each.first for each in gaps], []
        for number, kind, has_bucket in self._file.heads(self._used):
            if kind != LEAF or has_bucket:
                continue
            placed = self._file.loose_leaf(number)
            rows, is_sound = self._rows(placed, UNSURE) if placed else ([], False)
            places = ((row, bisect_right(starts, row[:2])) for row in rows)
            wanted = [row for row, at in places if at and row[:2] < gaps[at - 1].end]
            if is_sound:
                yield from wanted
            else:
                damaged += wanted
        yield from damaged

    def _rows(self, placed: PlacedLeaf, doubt: int) -> tuple[list[RawRow], bool]:
        """The records that can be read, and whether all can."""
        rows: list[RawRow] = []
        data, file, offset = placed.data, self._file.descriptor, placed.offset
        if offset < 0:
            file, offset = self._history.spool, self._history.keep(data)
        before: Position = (0, 0)
        for start, middle, end in placed.spans:
            if middle - start not in (LIVE_SIZE, TOMBSTONE_SIZE):
                continue
            main, separator, sub = REVISION.unpack_from(data, start)
            try:
                found = parse(data[middle:end])
            except DecodeError:
                continue
            key, created, version = found.key, found.create_revision, found.version
            if middle - start == TOMBSTONE_SIZE:
                fits = data[middle - 1] == 0x74 and key and not version and not found.mod_revision
            elif key:
                fits = found.mod_revision == main and 0 < created <= main and version > 0
            else:
                fits = end == middle  # a restore has raised the revision
            if fits and separator == b"_" and before < (main, sub) < END and sub < END[0]:
                before, size = (main, sub), end - middle
                at = offset + middle
                rows.append((main, sub, key, created, version, found.lease, doubt, file, at, size))
        return rows, len(rows) == len(placed.spans) and not any(placed.flags)

    def _start_of(self, page: PlacedLeaf | BadPage, compacted: int) -> Position:
        """Where the gap of a bad page begins. Its parent knows that best."""
        main, sub = self.last
        try:
            first = revision_of(page.first if isinstance(page, BadPage) else first_name(page))
        except Corrupt:
            return main, sub + 1
        is_plausible = self.last < first <= (max(main, compacted) + 1, 0)
        return first if is_plausible else (main, sub + 1)

    def _note_jumps(self, page: int, rows: list[RawRow], compacted: int) -> None:
        main, sub = self.last
        for row in rows:
            position = row[:2]
            if row[0] > compacted and position not in (
                (main, sub + 1),
                (max(main, compacted) + 1, 0),
            ):
                self.gaps.append(Gap((main, sub + 1), position))
                self.bad_pages.append(page)
            main, sub = position
        self.last = (main, sub)

    def _note_zeros(self, placed: PlacedLeaf, rows: list[RawRow]) -> None:
        data, end = placed.data, placed.spans[-1][2]
        if 0 not in data[SECTOR:end:SECTOR] or placed.offset < 0:
            return
        at = data.find(ZEROS)
        if not 0 <= at < end - CHANCE:
            return
        if -at % SECTOR > CHANCE:
            self._natural_zeros += 1
        else:
            self._zeroed += [row for row in rows if 0 <= placed.offset + at - row[8] < row[9]]


def fingerprint(value: bytes) -> int:
    """Return a number by which values are compared. For long ones, a CRC is ten times quicker."""
    if len(value) <= LONG_VALUE:
        return hash(value)
    return hash((value[:SECTOR], len(value), crc32c(value)))


def first_name(placed: PlacedLeaf) -> bytes:
    return placed.key(0) if placed.spans else b""
