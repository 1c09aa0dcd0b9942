"""Reads the records of a damaged database, and finds the gaps between them."""

from bisect import bisect_right
from collections.abc import Iterator

from google.protobuf.message import DecodeError
from google_crc32c import value as crc32c

from etcdpilot.libs.messages import MESSAGES
from etcdpilot.libs.replay.keys import Doubt
from etcdpilot.libs.salvage.gaps import Gap
from etcdpilot.libs.salvage.history import END, Position, RawRow, RecordHistory
from etcdpilot.libs.salvage.pages import BadPage, DamagedFile, PlacedLeaf
from etcdpilot.libs.snapshot.bbolt import LEAF, Bucket, Corrupt
from etcdpilot.libs.snapshot.records import LIVE_SIZE, REVISION, TOMBSTONE_SIZE, revision_of

SECTOR = 512
ZEROS = bytes(SECTOR)
CHANCE = 3  # so many bytes of a value may be zeros before those that damage has left
LONG_VALUE = 4096
SURE, UNSURE = int(Doubt.NONE), int(Doubt.ALL)
parse = MESSAGES["KeyValue"].FromString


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
