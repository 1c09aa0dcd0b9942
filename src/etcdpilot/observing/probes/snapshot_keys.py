"""Measures the keys of a large database while a member sends its snapshot.

For range reads, etcd reads its file page by page, without read-ahead. A snapshot is read in order.
Values are not kept. SQLite sorts the keys, in a file without a name if they exceed its cache.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import closing, contextmanager
from itertools import chain
from pathlib import Path
from statistics import fmean
from typing import TYPE_CHECKING

from google.protobuf.message import DecodeError

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.libs.snapshot.bbolt import Corrupt
from etcdpilot.libs.snapshot.key_records import is_tombstone, name_after
from etcdpilot.libs.snapshot.page_stream import PageStream
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import MemberStatus, RangeResult
from etcdpilot.model.etcd.space import DEFAULT_QUOTA, is_nearly_full
from etcdpilot.model.reports.progress import DownloadProgress, report

if TYPE_CHECKING:
    import sqlite3

    from etcdpilot.etcd.api.snapshot_stream import SnapshotStream

Measure = Callable[[pb.KeyValue], int]
USE_RANGE_READS = (ClusterFailed, Corrupt, ImportError)  # some Pythons lack sqlite3

SMALLEST = 2**30  # less is usually in the page cache, where range reads are faster
LARGEST = 9 * 2**30  # from 10 GiB on, a write that grows the file can wait for the snapshot's end
SURPLUS = 3  # a snapshot may have so many times the bytes and records that are wanted
RANDOM_READ = 16 * 1024  # bytes that are read in order in the time of one key
PIECE = 4 << 20
ROWS_AT_ONCE = 200  # each statement hands Python's lock to the thread that receives
SCHEMA = """PRAGMA journal_mode = OFF; PRAGMA cache_size = -24000;
CREATE TABLE records (key, name, page, measured, PRIMARY KEY (key, name DESC, page)) WITHOUT ROWID"""


def prefers_snapshot(status: MemberStatus, prefix: bytes, first: RangeResult) -> bool:
    """Judge by the first page of the keys. While a member sends a snapshot, it cannot reuse the
    pages that it frees, so its file needs room to grow."""
    size = status.db_size
    quota = status.db_size_quota or (DEFAULT_QUOTA if size < DEFAULT_QUOTA else None)
    if not first.more or not SMALLEST < size < LARGEST or is_nearly_full(size, quota):
        return False
    if not prefix:  # the first values say nothing about the others
        return max(SURPLUS * status.most_in_use, first.count * RANDOM_READ) >= size
    return first.count * SURPLUS * fmean(len(kv.key) + len(kv.value) for kv in first.kvs) >= size


class SavedStream:
    """Gives a snapshot that was saved in pieces, like the stream from its member."""

    def __init__(self, path: Path) -> None:
        self.path, self.size, self.total = path, 0, 0

    async def __aiter__(self) -> AsyncIterator[bytes]:
        try:
            self.total = self.path.stat().st_size
            with self.path.open("rb") as file:
                while piece := await asyncio.to_thread(file.read, PIECE):
                    self.size += len(piece)
                    yield piece
        except OSError as error:
            raise ClusterFailed(f"{self.path} cannot be read: {error.strerror}.") from error


@contextmanager
def table_of_records() -> Iterator[sqlite3.Connection]:
    import sqlite3

    try:
        with closing(sqlite3.connect("")) as records:
            records.executescript(SCHEMA)
            yield records
    except sqlite3.Error as error:
        raise ClusterFailed(f"The keys cannot be sorted: {error}.") from error


async def measured_keys(
    snapshot: SnapshotStream | SavedStream,
    prefix: bytes,
    revision: int,
    first: RangeResult,
    measure: Measure,
    what: str,
) -> AsyncIterator[tuple[list[bytes], list[int]]]:
    """Yield sorted pages of a revision's keys and measures. After USE_RANGE_READS, discard them.

    They must match `first`, the first page of a range read. A compaction meanwhile can only lower
    their count. A proxy with a namespace changes their names."""
    with table_of_records() as records:
        in_use = await receive(snapshot, records, measure, first.count, what)
        end, newest, previous, count = name_after(revision), b"", b"", 0
        rows = records.execute("SELECT * FROM records ORDER BY key, name DESC")
        while some := rows.fetchmany(ROWS_AT_ONCE):
            await asyncio.sleep(0)
            keys, measures = [], []
            for key, name, _, measured in (row for row in some if in_use[row[2]]):
                newest = max(newest, name)
                if key == previous or name >= end or not key.startswith(prefix):
                    continue
                previous = key
                if not is_tombstone(name):
                    if count < len(first.kvs) and key != first.kvs[count].key:
                        raise Corrupt("the snapshot has other keys")
                    count += 1
                    keys.append(key)
                    measures.append(measured)
            yield keys, measures
    if count != first.count or newest < name_after(revision - 1):
        raise Corrupt(f"the snapshot does not hold revision {revision}")


async def receive(
    snapshot: SnapshotStream | SavedStream,
    records: sqlite3.Connection,
    measure: Measure,
    keys: int,
    what: str,
) -> bytearray:
    """Store a row for each record, also of free pages. Return which pages are in use."""
    pages = None
    async for piece in snapshot:
        pages = pages or PageStream(piece)
        rows = []
        for number, leaf in pages.leaves(piece):
            try:
                for name, record in leaf.items():
                    kv = pb.KeyValue.FromString(record)
                    rows.append((kv.key, name, number, measure(kv)))
            except DecodeError:
                pages.is_readable[number] = False
        for start in range(0, len(rows), ROWS_AT_ONCE):
            some = rows[start : start + ROWS_AT_ONCE]
            places = ",".join(["(?,?,?,?)"] * len(some))
            records.execute(f"REPLACE INTO records VALUES {places}", list(chain(*some)))
        if records.total_changes > keys + SURPLUS * keys * snapshot.size / snapshot.total:
            raise ClusterFailed("Most records of the snapshot are not needed.")
        report(DownloadProgress(what, snapshot.size, snapshot.total))
    assert pages is not None  # an empty snapshot raises
    return pages.pages_in_use()
