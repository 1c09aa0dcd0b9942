"""Sorts and compares the live keys of snapshots, in little memory.

SQLite does the work, in a file without a name if the keys exceed its cache. Large records stay in
their snapshot, and are looked up when it is their turn.
"""

from __future__ import annotations

__lazy_modules__ = ["sqlite3"]  # some Pythons lack it, and can still read keys from etcd

import errno
import sqlite3
import tempfile
from collections.abc import Iterator
from contextlib import closing, contextmanager

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.mvcc import read_revisions, record_named, records
from etcdpilot.libs.snapshot.records import is_tombstone, key_of, key_value

LARGE_RECORD = 2048
# A key has the name and the content of its newest record in each snapshot. A deletion has neither.
SCHEMA = """PRAGMA journal_mode = OFF; PRAGMA cache_size = -24000;
CREATE TABLE newest (key PRIMARY KEY, name0, record0, name1, record1) WITHOUT ROWID"""
NOTE = """INSERT INTO newest (key, name{0}, record{0}) VALUES (?1, ?2, ?3)
ON CONFLICT (key) DO UPDATE SET name{0} = ?2, record{0} = ?3"""
LIVE = "SELECT name0, record0 FROM newest WHERE name0 NOTNULL ORDER BY key"
MAY_DIFFER = """SELECT * FROM newest
WHERE (name0 NOTNULL OR name1 NOTNULL) AND (record0 IS NOT record1 OR record0 ISNULL) ORDER BY key"""

type Row = tuple[bytes, bytes | None, bytes | None]


class KeyTable:
    """Holds the keys of one or two snapshots, which must stay open.

    Its length and its items are the live keys of the first.
    """

    def __init__(self, table: sqlite3.Connection, databases: tuple[BoltFile, ...]) -> None:
        self._table, self._databases = table, databases

    def __len__(self) -> int:
        (count,) = self._table.execute("SELECT count(name0) FROM newest").fetchone()
        return int(count)

    def __iter__(self) -> Iterator[KeyValue]:
        for name, record in self._table.execute(LIVE):
            yield self._read(0, name, record)

    def unequal(self) -> Iterator[tuple[bytes, KeyValue | None, KeyValue | None]]:
        """Yield each key that the two do not have alike, with what each has."""
        for key, name0, record0, name1, record1 in self._table.execute(MAY_DIFFER):
            first = self._read(0, name0, record0) if name0 else None
            second = self._read(1, name1, record1) if name1 else None
            if first != second:
                yield key, first, second

    def _read(self, side: int, name: bytes, record: bytes | None) -> KeyValue:
        return key_value(record or record_named(self._databases[side], name))


@contextmanager
def key_table(*databases: BoltFile, prefix: bytes, at: int | None = None) -> Iterator[KeyTable]:
    """Raises OutOfRange if a snapshot lacks the revision `at`, and OSError without room."""
    with closing(sqlite3.connect("")) as table:
        table.executescript(SCHEMA)
        try:
            for side, database in enumerate(databases):
                table.executemany(NOTE.format(side), _rows(database, prefix, at))
        except sqlite3.OperationalError as error:
            number = errno.ENOSPC if error.sqlite_errorcode == sqlite3.SQLITE_FULL else errno.EIO
            raise OSError(number, str(error), tempfile.gettempdir()) from error
        yield KeyTable(table, databases)


def _rows(database: BoltFile, prefix: bytes, at: int | None) -> Iterator[Row]:
    if at is not None:
        read_revisions(database).require(at)
    for name, record in records(database, upto=at):
        key = key_of(record)
        # A restore that raises the revision leaves the empty key, which no client can read.
        if not (key and key.startswith(prefix)):
            continue
        if is_tombstone(name):
            yield key, None, None
        else:
            yield key, name, record if len(record) < LARGE_RECORD else None
