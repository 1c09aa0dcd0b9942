"""Compares the keys of two sides by prefix, with bounded memory and time. Changes nothing."""

import asyncio
from bisect import bisect_left
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import dataclass
from pathlib import Path

from etcdpilot.etcd.api.range_pages import Pager
from etcdpilot.etcd.call_errors import Denied
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.keys import key_range, prefix_end
from etcdpilot.libs.key_tally import KeyTally
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.key_records import key_of, message_of
from etcdpilot.libs.snapshot.key_table import key_table
from etcdpilot.libs.snapshot.mvcc import read_revisions
from etcdpilot.libs.sorted_pages import unequal
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.key_counts import KeyCounts, PrefixCount
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.observing.keys.snapshot_comparison import OWN
from etcdpilot.observing.probes.served_records import records_in

# A snapshot file, or a member. It needs no quorum, and answers with what it has applied.
Side = Path | CoreClient | None  # None has no keys

QUESTION_SECONDS = 3.5  # with the work around it, a question waits 5 s
REQUEST_SECONDS = 30.0
BEST_BYTES_PER_SECOND = 250e6  # what cannot be done even at this speed is not begun
# Small keys cost time by their number, which the size of a database does not show.
SMALL_KEY, SECONDS_PER_SMALL_KEY, MOST_FOR_SMALL_KEYS = 512, 50e-6, 60.0
TOO_SLOW = Unknown("it would take too long")


class ExtraTime:
    """Extends a time limit for each small key that has been read."""

    def __init__(self, limit: asyncio.Timeout) -> None:
        self._limit, self._left = limit, MOST_FOR_SMALL_KEYS

    def note(self, keys: int, size: int) -> None:
        end = self._limit.when()
        if end is not None and size <= keys * SMALL_KEY and not self._limit.expired():
            more = min(self._left, keys * SECONDS_PER_SMALL_KEY)
            self._left -= more
            self._limit.reschedule(end + more)


async def count_differences(
    before: Side, after: Side, *, seconds: float | None = QUESTION_SECONDS, prefix: bytes = b""
) -> Known[KeyCounts] | Unknown:
    """Count what happens to the keys of `before` if `after` replaces it.

    Values are compared, not revisions, so the sides may be of different clusters. The keys of our
    own locks and test writes do not count. Many small keys get more than `seconds`.
    """
    try:
        async with asyncio.timeout(seconds) as limit:
            size = await size_of(before) + await size_of(after)
            if seconds is not None and size > seconds * BEST_BYTES_PER_SECOND:
                return TOO_SLOW
            return Known(await counted(before, after, prefix, ExtraTime(limit)))
    except TimeoutError:
        return TOO_SLOW
    except Denied:
        return Unknown("this user may not read all keys")
    except EtcdpilotError as error:
        return Unknown(error.what.rstrip("."))
    except Corrupt as error:
        return Unknown(f"a database is damaged: {error}")
    except OSError as error:
        return Unknown(f"{error.filename or 'a temporary file'}: {error.strerror}")


async def size_of(side: Side) -> int:
    if side is None:
        return 0
    if isinstance(side, Path):
        return side.stat().st_size
    return (await side.maintenance.status(timeout=REQUEST_SECONDS)).most_in_use


async def counted(before: Side, after: Side, prefix: bytes, extra_time: ExtraTime) -> KeyCounts:
    tally = KeyTally()
    older, newer = SideReader(prefix, extra_time), SideReader(prefix, extra_time)
    async with aclosing(older.pages(before)) as ones, aclosing(newer.pages(after)) as others:
        async for key, old, new in unequal(ones, others, key_of):
            if not (old and new and message_of(old).value == message_of(new).value):
                tally.add(key, was_there=bool(old), is_there=bool(new))
    rows = tuple(PrefixCount(*row) for row in tally.rows())
    return KeyCounts(rows, older.keys, newer.keys, older.revision, newer.revision)


@dataclass
class SideReader:
    """Reads the records of one side, and notes their number and their revision."""

    prefix: bytes
    extra_time: ExtraTime
    keys: int = 0
    revision: int = 0

    async def pages(self, side: Side) -> AsyncGenerator[list[bytes]]:
        if side is None:
            return
        pages = self._of_snapshot(side) if isinstance(side, Path) else self._of_member(side)
        async with aclosing(pages):
            async for page in pages:
                self.extra_time.note(len(page), sum(map(len, page)))
                own = (bisect_left(page, key, key=key_of) for key in (OWN, prefix_end(OWN)))
                del page[slice(*own)]
                self.keys += len(page)
                yield page

    async def _of_snapshot(self, path: Path) -> AsyncGenerator[list[bytes]]:
        with BoltFile.open(path) as database:
            self.revision = read_revisions(database).current
            table = await key_table(database, self.prefix, note=self.extra_time.note)
            async for page in table.pages():
                yield page

    async def _of_member(self, member: CoreClient) -> AsyncGenerator[list[bytes]]:
        pager = Pager(*key_range(self.prefix, True, b""), whole_size=await size_of(member))
        pages = member.ranges.pages(
            pager, serializable=True, outlasts_compactions=True, timeout=REQUEST_SECONDS
        )
        async with aclosing(pages):
            async for page in pages:
                self.revision = self.revision or page.header.revision
                yield records_in(page)
