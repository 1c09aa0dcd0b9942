"""Gives the keys of a backup in the order of bytes, as etcd would, and in little memory.

SQLite sorts them, in a file without a name if they exceed its cache. Large values stay in the
backup, and are looked up when it is their turn.
"""

import sqlite3
from collections.abc import AsyncIterator, Iterator
from contextlib import closing, contextmanager
from copy import replace

from etcdpilot.backups.export_lines import End, ExportPart, Head
from etcdpilot.etcd.api.range_pages import LARGEST_PAGE, PAGE_BYTES
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.mvcc import OutOfRange, read_revisions, record_named, records
from etcdpilot.libs.snapshot.records import is_tombstone, key_of, key_value
from etcdpilot.libs.varint import signed
from etcdpilot.model.errors import HostFailed, SpecError

LARGE_RECORD = 2048
SCHEMA = """PRAGMA journal_mode = OFF; PRAGMA cache_size = -24000;
CREATE TABLE newest (key PRIMARY KEY, name, record) WITHOUT ROWID"""


class SortedKeys:
    """Holds the live keys of one revision. It can be read while its database is open."""

    def __init__(self, database: BoltFile, table: sqlite3.Connection) -> None:
        self._database, self._table = database, table

    def __len__(self) -> int:
        (count,) = self._table.execute("SELECT count(name) FROM newest").fetchone()
        return int(count)

    def __iter__(self) -> Iterator[KeyValue]:
        rows = self._table.execute(
            "SELECT name, record FROM newest WHERE name NOTNULL ORDER BY key"
        )
        for name, record in rows:
            kv = key_value(record or record_named(self._database, name))
            yield replace(kv, lease=signed(kv.lease)) if kv.lease >> 63 else kv

    def pages(self) -> Iterator[tuple[KeyValue, ...]]:
        page, size = [], 0
        for kv in self:
            page.append(kv)
            size += len(kv.value)
            if size > PAGE_BYTES or len(page) == LARGEST_PAGE:
                yield tuple(page)
                page, size = [], 0
        yield tuple(page)


@contextmanager
def sorted_keys(database: BoltFile, prefix: bytes, revision: int = 0) -> Iterator[SortedKeys]:
    if revision:
        try:
            read_revisions(database).require(revision)
        except OutOfRange as why:
            what = f"The backup does not have revision {revision}."
            raise SpecError(what, why=str(why)) from None
    with closing(sqlite3.connect("")) as table:
        table.executescript(SCHEMA)
        try:
            rows = rows_of(database, prefix, revision)
            table.executemany("INSERT OR REPLACE INTO newest VALUES (?, ?, ?)", rows)
        except sqlite3.OperationalError as error:
            raise HostFailed(
                "this machine",
                f"The keys of the backup cannot be sorted: {error}.",
                remedy="Set TMPDIR to a directory with room for them, and run this again.",
            ) from error
        yield SortedKeys(database, table)


def rows_of(
    database: BoltFile, prefix: bytes, revision: int
) -> Iterator[tuple[bytes, bytes | None, bytes | None]]:
    """Yield a row for each record. That of a deletion has no name."""
    for name, record in records(database, upto=revision or None):
        key = key_of(record)
        # A restore that raises the revision leaves the empty key, which no client can read.
        if not (key and key.startswith(prefix)):
            continue
        if is_tombstone(name):
            yield key, None, None
        else:
            yield key, name, record if len(record) < LARGE_RECORD else None


async def lines_of_backup(
    database: BoltFile, prefix: bytes, revision: int = 0
) -> AsyncIterator[ExportPart]:
    """Yield an export. Leases are not described: those of a backup have ended."""
    with sorted_keys(database, prefix, revision) as found:
        yield Head(prefix, revision or read_revisions(database).current, len(found))
        for page in found.pages():
            yield page
        yield End(len(found))
