"""Sorts the live keys of a snapshot, in little memory.

Runs of keys are sorted in memory, wait in files without a name, and are merged. The records stay
in the snapshot, and are read when it is their turn. So no value reaches those files.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from heapq import merge
from itertools import batched, chain

from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.mvcc import key_leaves, read_revisions
from etcdpilot.libs.snapshot.records import TOMBSTONE_SIZE, key_of, name_after
from etcdpilot.libs.spooled_list import SpooledList

PAGE_RECORDS, PAGE_BYTES = 5000, 2 << 20
RUN_BYTES, ROW_BYTES = 40 << 20, 200  # of memory for a run, and for each row beside its key
BLOCK_ROWS = 500

type Place = tuple[int, int]  # the size of a record, and its offset in the file
type Row = tuple[bytes, int, int, int]  # a key, minus the number of its run, and its place
type NoteProgress = Callable[[int, int], None]  # gets the records that were read, and their bytes


class KeyTable:
    """Holds the live keys of one revision of a snapshot, which must stay open."""

    def __init__(self, database: BoltFile) -> None:
        self._database, self._length = database, 0
        self._pages = SpooledList(list[Place])

    def __len__(self) -> int:
        return self._length

    def add(self, page: list[Place]) -> None:
        self._pages.append(page)
        self._length += len(page)

    async def pages(self) -> AsyncIterator[list[bytes]]:
        """Yield the records in the order of their keys. Other tasks run between the pages."""
        for page in self._pages:
            yield self._database.read_all(page)
            await asyncio.sleep(0)


async def key_table(
    database: BoltFile,
    prefix: bytes = b"",
    at: int | None = None,
    note: NoteProgress = lambda records, size: None,
) -> KeyTable:
    """Sort the keys in the event loop, with pauses: a thread would go on after a timeout.

    Raises OutOfRange if the snapshot lacks the revision `at`, and OSError without room.
    """
    if at is not None:
        read_revisions(database).require(at)
    runs: list[Iterator[Row]] = []
    newest: dict[bytes, Place] = {}
    held = 0
    for places, records, size in _pieces(database, prefix, at):
        before = len(newest)
        newest |= places
        if places:
            held += (len(newest) - before) * (ROW_BYTES + sum(map(len, places)) // len(places))
        if held > RUN_BYTES:
            runs.append(_spooled(_sorted_rows(newest, len(runs))))
            newest, held = {}, 0
        note(records, size)
        await asyncio.sleep(0)

    table = KeyTable(database)
    for page in _live_pages(merge(*runs, _sorted_rows(newest, len(runs)))):
        table.add(page)
        await asyncio.sleep(0)
    return table


def _pieces(
    database: BoltFile, prefix: bytes, at: int | None
) -> Iterator[tuple[dict[bytes, Place], int, int]]:
    """For each piece of the snapshot, yield its keys, and the number and bytes of its records.

    A key has the place of its newest record. That of a deletion has the size 0.
    """
    places: dict[bytes, Place] = {}
    records = size = 0
    too_new = b"" if at is None else name_after(at)
    for leaf in key_leaves(database):
        data, offset = leaf.data, leaf.offset
        for start, middle, end in leaf.places():
            if too_new and data[start:middle] >= too_new:
                yield places, records, size
                return
            if (key := key_of(data[middle:end])).startswith(prefix):
                length = 0 if middle - start == TOMBSTONE_SIZE else end - middle
                places[key] = length, offset + middle
        records, size = records + leaf.count, size + len(data)
        if size > PAGE_BYTES:
            yield places, records, size
            places, records, size = {}, 0, 0
    yield places, records, size


def _sorted_rows(places: dict[bytes, Place], run: int) -> Iterator[Row]:
    return ((key, -run, *places[key]) for key in sorted(places))


def _spooled(rows: Iterator[Row]) -> Iterator[Row]:
    blocks = SpooledList(tuple[Row, ...])
    blocks.extend(batched(rows, BLOCK_ROWS, strict=False))
    return chain.from_iterable(blocks)


def _live_pages(rows: Iterator[Row]) -> Iterator[list[Place]]:
    """Take the first row of each key, which is its newest, unless that is a deletion."""
    page: list[Place] = []
    page_size = 0
    previous = b""  # a restore that raises the revision leaves this key, which no client can read
    for key, _, size, offset in rows:
        if key != previous and size:
            page.append((size, offset))
            page_size += size
            if page_size > PAGE_BYTES or len(page) == PAGE_RECORDS:
                yield page
                page, page_size = [], 0
        previous = key
    yield page
