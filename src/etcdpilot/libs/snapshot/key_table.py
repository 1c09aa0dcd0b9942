"""Sorts the live keys of a snapshot, in little memory.

SQLite does the work, in a file without a name if the keys exceed its cache. The records stay in
the snapshot, and are read when it is their turn. So no value reaches that file.
"""

from __future__ import annotations

__lazy_modules__ = ["sqlite3"]  # some Pythons lack it, and can still read keys from etcd

import asyncio
import errno
import sqlite3
import tempfile
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, closing

from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.mvcc import key_leaves, read_revisions
from etcdpilot.libs.snapshot.records import TOMBSTONE_SIZE, key_of, name_after

PAGE_RECORDS, PAGE_BYTES = 5000, 2 << 20
# A key has the place of its newest record. That of a deletion has the size 0.
SCHEMA = """PRAGMA journal_mode = OFF; PRAGMA cache_size = -40000;
CREATE TABLE newest (key PRIMARY KEY, size, offset) WITHOUT ROWID"""

type Place = tuple[int, int]  # the size of a record, and its offset in the file
type NoteProgress = Callable[[int, int], None]  # gets the records that were read, and their bytes


class KeyTable:
    """Holds the live keys of one revision of a snapshot, which must stay open."""

    def __init__(self, table: sqlite3.Connection, database: BoltFile) -> None:
        self._table, self._database = table, database

    def __len__(self) -> int:
        (count,) = self._table.execute("SELECT count(*) FROM newest WHERE size").fetchone()
        return int(count)

    async def pages(self) -> AsyncIterator[list[bytes]]:
        """Yield the records in the order of their keys. Other tasks run between the pages."""
        page: list[Place] = []
        size = 0
        for place in self._table.execute("SELECT size, offset FROM newest WHERE size ORDER BY key"):
            page.append(place)
            size += place[0]
            if size > PAGE_BYTES or len(page) == PAGE_RECORDS:
                yield self._database.read_all(page)
                page, size = [], 0
                await asyncio.sleep(0)
        yield self._database.read_all(page)


@asynccontextmanager
async def key_table(
    database: BoltFile,
    prefix: bytes = b"",
    at: int | None = None,
    note: NoteProgress = lambda records, size: None,
) -> AsyncIterator[KeyTable]:
    """Sort the keys in the event loop, with pauses: a thread would go on after a timeout.

    Raises OutOfRange if the snapshot lacks the revision `at`, and OSError without room.
    """
    if at is not None:
        read_revisions(database).require(at)
    with closing(sqlite3.connect("")) as table:
        table.executescript(SCHEMA)
        for places, records, size in _newest_places(database, at):
            # A restore that raises the revision leaves the empty key, which no client can read.
            rows = [(key, *places[key]) for key in sorted(places) if key and key.startswith(prefix)]
            try:
                table.executemany("REPLACE INTO newest VALUES (?, ?, ?)", rows)
            except sqlite3.OperationalError as error:
                is_full = error.sqlite_errorcode == sqlite3.SQLITE_FULL
                number = errno.ENOSPC if is_full else errno.EIO
                raise OSError(number, str(error), tempfile.gettempdir()) from error
            note(records, size)
            await asyncio.sleep(0)
        yield KeyTable(table, database)


def _newest_places(
    database: BoltFile, at: int | None
) -> Iterator[tuple[dict[bytes, Place], int, int]]:
    """For each piece of the snapshot, yield its keys, and the number and bytes of its records."""
    places: dict[bytes, Place] = {}
    records = size = 0
    too_new = b"" if at is None else name_after(at)
    for leaf in key_leaves(database):
        data, offset = leaf.data, leaf.offset
        for start, middle, end in leaf.places():
            if too_new and data[start:middle] >= too_new:
                yield places, records, size
                return
            length = 0 if middle - start == TOMBSTONE_SIZE else end - middle
            places[key_of(data[middle:end])] = length, offset + middle
        records, size = records + leaf.count, size + len(data)
        if size > PAGE_BYTES:
            yield places, records, size
            places, records, size = {}, 0, 0
    yield places, records, size
