"""Sorts the live keys of a snapshot, in little memory.

Runs of keys are sorted in memory, wait in files without a name, and are merged. The records stay
in the snapshot, and are read when it is their turn. So no value reaches those files.
"""

import asyncio
from bisect import bisect_right
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from itertools import batched, chain, islice
from operator import itemgetter

from etcdpilot.libs.snapshot.bbolt import BoltFile, Leaf
from etcdpilot.libs.snapshot.key_records import TOMBSTONE_SIZE, keys_in, name_after
from etcdpilot.libs.snapshot.mvcc import key_leaves, read_revisions
from etcdpilot.libs.spooled_list import SpooledList

PAGE_RECORDS, PAGE_BYTES = 5000, 2 << 20
RUN_BYTES, ROW_BYTES = 40 << 20, 200  # of memory for a run, and for each row beside its key
BLOCK_ROWS = 500

type Place = tuple[int, int]  # the size of a record, and its offset in the file
type Block = tuple[tuple[bytes, ...], tuple[Place, ...]]  # sorted keys, and their places
type NoteProgress = Callable[[int, int], None]  # gets the records that were read, and their bytes

NO_ROWS: Block = (), ()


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
    runs: list[Iterator[Block]] = []
    newest: dict[bytes, Place] = {}
    held = 0
    for places, records, size in _pieces(database, prefix, at):
        before = len(newest)
        newest |= places
        if places:
            held += (len(newest) - before) * (ROW_BYTES + sum(map(len, places)) // len(places))
        if held > RUN_BYTES:
            runs.append(_spooled(_sorted_blocks(newest)))
            newest, held = {}, 0
        note(records, size)
        await asyncio.sleep(0)

    table = KeyTable(database)
    for page in _live_pages(chain.from_iterable(_merged([*runs, _sorted_blocks(newest)]))):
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
        rows = _keys_and_places(leaf)
        is_last = bool(too_new and leaf.count) and leaf.last_key() >= too_new
        if is_last:
            rows = islice(rows, sum(name < too_new for name, _ in leaf.items()))
        places.update((row for row in rows if row[0].startswith(prefix)) if prefix else rows)
        records, size = records + leaf.count, size + len(leaf.data)
        if is_last:
            break
        if size > PAGE_BYTES:
            yield places, records, size
            places, records, size = {}, 0, 0
    yield places, records, size


def _keys_and_places(leaf: Leaf) -> Iterator[tuple[bytes, Place]]:
    starts, sizes, name_sizes = leaf.value_starts(), leaf.value_sizes, leaf.key_sizes
    if TOMBSTONE_SIZE in name_sizes:
        for number, name_size in enumerate(name_sizes):
            if name_size == TOMBSTONE_SIZE:
                sizes[number] = 0
    offset = leaf.offset
    places = [(size, offset + start) for size, start in zip(sizes, starts, strict=True)]
    return zip(keys_in(leaf, starts), places, strict=True)


def _sorted_blocks(places: dict[bytes, Place]) -> Iterator[Block]:
    for keys in batched(sorted(places), BLOCK_ROWS, strict=False):
        yield keys, tuple(map(places.__getitem__, keys))


def _spooled(blocks: Iterator[Block]) -> Iterator[Block]:
    spool: SpooledList[Block] = SpooledList(tuple[tuple[bytes, ...], tuple[Place, ...]])
    spool.extend(blocks)
    return iter(spool)


def _merged(runs: list[Iterator[Block]]) -> Iterator[Iterator[Place]]:
    """Yield the places in the order of their keys. Of equal keys, that of the later run counts."""
    blocks = [next(run, NO_ROWS) for run in runs]
    while ends := [keys[-1] for keys, _ in blocks if keys]:
        last, newest = min(ends), dict[bytes, Place]()
        for number, (keys, places) in enumerate(blocks):
            taken = bisect_right(keys, last)
            newest.update(zip(keys[:taken], places[:taken], strict=True))
            rest = keys[taken:], places[taken:]
            blocks[number] = rest if taken < len(keys) else next(runs[number], NO_ROWS)
        newest.pop(b"", None)  # a restore that raises the revision leaves it; no client can read it
        yield map(newest.__getitem__, sorted(newest))


def _live_pages(places: Iterable[Place]) -> Iterator[list[Place]]:
    page: list[Place] = []
    page_size = 0
    for place in filter(itemgetter(0), places):
        page.append(place)
        page_size += place[0]
        if page_size > PAGE_BYTES or len(page) == PAGE_RECORDS:
            yield page
            page, page_size = [], 0
    yield page
