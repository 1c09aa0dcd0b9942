"""Every record that was found or replayed, by revision and by key.

Only where a record lies is kept, in a temporary SQLite file. The values stay in the files that they
come from.
"""

import os
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.replay.key_requests import Doubt, KeyRange
from etcdpilot.libs.salvage.scratch_databases import scratch_database
from etcdpilot.libs.snapshot.event_records import record_name, record_value

Position = tuple[int, int]  # a revision, and the place of a change in it
END: Position = (1 << 62, 0)  # after every record


class RecordRow(NamedTuple):
    """A deletion has the version 0. `file` is an open descriptor. It does not tell where a record
    comes from: those of a small database are copied to the spool."""

    main: int
    sub: int
    key: bytes
    created: int
    version: int
    lease: int
    doubt: int
    file: int
    start: int
    size: int

    @property
    def position(self) -> Position:
        return self.main, self.sub

    @property
    def is_deletion(self) -> bool:
        """The record with which a restore raises the revision has no key."""
        return not self.version and bool(self.key)


RawRow = tuple[int, int, bytes, int, int, int, int, int, int, int]
COLUMNS = ", ".join(RecordRow._fields)
VALUES = f"INTO records ({COLUMNS}) VALUES ({', '.join('?' * len(RecordRow._fields))})"
SCHEMA = f"""CREATE TABLE records ({COLUMNS}, is_extra DEFAULT 0, is_of_base DEFAULT 0,
    own_doubt, own_file, own_start, own_size,  -- of the record that one of the base has replaced
    PRIMARY KEY (main, sub)) WITHOUT ROWID"""
WITHIN = "(main, sub) >= (?, ?) AND (main, sub) < (?, ?)"


class RecordHistory:
    def __init__(self, folder: Path, stack: ExitStack) -> None:
        """Its files in `folder` have no names, so that no interruption leaves them behind."""
        self._spool = stack.enter_context(tempfile.TemporaryFile(dir=folder, buffering=0))  # noqa: SIM115
        self.spool, self._spooled = self._spool.fileno(), 0
        self._replaced: list[RecordRow] = []
        self._db = scratch_database(folder, stack, SCHEMA)

    def add(self, rows: Iterable[RawRow]) -> None:
        """A record that is already there stays."""
        self._db.executemany(f"INSERT OR IGNORE {VALUES}", rows)

    def index(self) -> None:
        """Lookups by key need this. It is faster after most records were added."""
        self._db.execute("CREATE INDEX by_key ON records (key, main, sub, version, doubt)")
        self._db.execute("CREATE INDEX by_lease ON records (lease) WHERE lease != 0")

    @property
    def last(self) -> int:
        """The newest revision; 0 without a record."""
        return int(self._db.execute("SELECT max(main) FROM records").fetchone()[0] or 0)

    @property
    def size(self) -> int:
        """The bytes of all records."""
        return int(self._db.execute("SELECT total(size) FROM records").fetchone()[0])

    def between(self, first: Position, end: Position) -> Iterator[RecordRow]:
        query = f"SELECT {COLUMNS} FROM records WHERE {WITHIN} ORDER BY main, sub"
        return map(RecordRow._make, self._db.execute(query, (*first, *end)))

    def newest(self, key: bytes, revision: int) -> RecordRow | None:
        query = f"SELECT {COLUMNS} FROM records WHERE key = ? AND main <= ? ORDER BY main DESC, sub DESC LIMIT 1"
        found = self._db.execute(query, (key, revision)).fetchone()
        return RecordRow._make(found) if found else None

    def keys_within(self, keys: KeyRange) -> list[bytes]:
        """All that have a record."""
        limit = "" if keys[1] is None else "AND key < ?"
        query = f"SELECT DISTINCT key FROM records WHERE key >= ? {limit} ORDER BY key"
        return [key for (key,) in self._db.execute(query, keys if limit else keys[:1])]

    def keys_of_lease(self, lease: int) -> list[bytes]:
        """All that ever had it."""
        query = "SELECT key FROM records WHERE lease = ? AND lease != 0"
        return sorted({key for (key,) in self._db.execute(query, (lease,))})

    def leases_in_use(self) -> set[int]:
        query = """SELECT DISTINCT lease FROM records AS one WHERE lease != 0 AND NOT EXISTS
            (SELECT 1 FROM records WHERE key = one.key AND (main, sub) > (one.main, one.sub))"""
        return {lease for (lease,) in self._db.execute(query)}

    def live(self) -> Iterator[tuple[bytes, Position, int]]:
        """Key, position and doubt of the newest record of each key that is not deleted."""
        query = "SELECT key, main, sub, version, doubt FROM records ORDER BY key, main, sub"
        rows = self._db.execute(query)
        previous = next(rows, None)
        while previous is not None:
            row = next(rows, None)
            if (row is None or row[0] != previous[0]) and previous[3]:
                yield previous[0], previous[1:3], previous[4]
            previous = row

    def content(self, row: RecordRow) -> bytes:
        return os.pread(row.file, row.size, row.start)

    def items(self) -> Iterator[tuple[bytes, bytes]]:
        """The bucket of keys."""
        query = "SELECT main, sub, version = 0 AND size > 0, file, size, start FROM records ORDER BY main, sub"
        for main, sub, is_deletion, file, size, start in self._db.execute(query):
            yield record_name(main, sub, is_deletion=is_deletion), os.pread(file, size, start)

    def keep(self, content: bytes) -> int:
        """Returns where it is in `spool`."""
        start, rest = self._spooled, memoryview(content)
        while rest:
            rest = rest[self._spool.write(rest) :]
        self._spooled += len(content)
        return start

    def put(self, position: Position, change: KeyValue, doubt: int, old: RecordRow | None) -> None:
        """Store a replayed change, in the place of `old`."""
        content = record_value(change)
        numbers = (change.create_revision, change.version, change.lease, doubt)
        row = (*position, change.key, *numbers, self.spool, self.keep(content), len(content))
        self._db.execute(f"INSERT OR REPLACE {VALUES}", row)
        self._replaced += [old] if old else []

    def remove(self, row: RecordRow) -> None:
        self._db.execute("DELETE FROM records WHERE main = ? AND sub = ?", row.position)
        self._replaced.append(row)

    def mark(self) -> int:
        """For `undo`."""
        self._replaced.clear()
        return self._spooled

    def undo(self, mark: int, after: int) -> None:
        """Take back every `put` and `remove` since `mark`. All were after this revision."""
        query = "DELETE FROM records WHERE main > ? AND file = ? AND start >= ?"
        self._db.execute(query, (after, self.spool, mark))
        self.add(self._replaced)

    def drop_doubtful(self, first: Position, end: Position) -> None:
        query = f"DELETE FROM records WHERE {WITHIN} AND doubt = ?"
        self._db.execute(query, (*first, *end, Doubt.ALL))

    def overlay(self, rows: Iterable[RawRow]) -> None:
        """Add the records of a base. They replace those that are there; the others are extra."""
        replaced = ", ".join(f"{name} = excluded.{name}" for name in RecordRow._fields[2:])
        own = ", ".join(f"own_{name} = {name}" for name in ("doubt", "file", "start", "size"))
        marks = "?, " * len(RecordRow._fields)
        self._db.executemany(
            f"INSERT INTO records ({COLUMNS}, is_extra, is_of_base) VALUES ({marks} 1, 1) "
            f"ON CONFLICT (main, sub) DO UPDATE SET {replaced}, {own}, is_of_base = 1",
            rows,
        )

    def replaced_by_base(self) -> Iterator[tuple[bytes, bool]]:
        """Yield the key of each undoubted record that a base has too, and whether it is equal."""
        query = """SELECT key, file, size, start, own_file, own_size, own_start FROM records
            WHERE own_doubt = 0 ORDER BY main, sub"""
        for key, *places in self._db.execute(query):
            yield key, os.pread(*places[:3]) == os.pread(*places[3:])

    def count_not_in_base(self, after: int, upto: int) -> int:
        """Count the undoubted records of these revisions that the base lacks."""
        query = """SELECT count(*) FROM records
            WHERE main > ? AND main <= ? AND NOT is_of_base AND doubt = 0"""
        return int(self._db.execute(query, (after, upto)).fetchone()[0])

    def keep_only_base(self) -> None:
        self._db.execute("DELETE FROM records WHERE NOT is_of_base")

    def doubt_extra(self, gaps: Iterable[tuple[Position, Position]]) -> None:
        """Keep the extra records of a base only in these ranges, as doubtful ones."""
        query = f"UPDATE records SET doubt = ?, is_extra = 0 WHERE is_extra = 1 AND {WITHIN}"
        self._db.executemany(query, ((Doubt.ALL, *first, *end) for first, end in gaps))
        self._db.execute("DELETE FROM records WHERE is_extra = 1")

    def compact(self, revision: int) -> None:
        """As etcd does. A deletion at `revision` itself stays, for watches that begin there."""
        self._db.execute(
            """DELETE FROM records AS one WHERE main <= :at AND (version = 0 AND size > 0 AND main < :at OR EXISTS
            (SELECT 1 FROM records WHERE key = one.key AND (main, sub) > (one.main, one.sub) AND main <= :at))""",
            {"at": revision},
        )
