"""Compares the keys of two sides by prefix, with bounded memory and time. Changes nothing."""

import asyncio
from contextlib import ExitStack
from pathlib import Path

from etcdpilot.etcd.api.range_pages import Pager
from etcdpilot.etcd.client import CoreClient
from etcdpilot.etcd.errors import Compacted, Denied
from etcdpilot.etcd.keys import key_range
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.libs.key_tally import HashedKeys, KeyTally
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.mvcc import read_revisions, records
from etcdpilot.libs.snapshot.records import is_tombstone, message_of
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.key_counts import KeyCounts, PrefixCount
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.observing.keys.snapshot_comparison import OWN

# A snapshot file, or a member. It needs no quorum, and answers with what it has applied.
Side = Path | CoreClient | None  # None has no keys

QUESTION_SECONDS = 3.5  # with the work around it, a question waits 5 s
REQUEST_SECONDS = 30.0
BEST_BYTES_PER_SECOND = 250e6  # what cannot be done even at this speed is not begun
BYTES_BETWEEN_PAUSES = 256 << 10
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
    with ExitStack() as files:
        tally = KeyTally(files)
        # At once, so that a snapshot is read while the member works.
        revision_before, revision_after = await gather_all(
            read_side(before, prefix, tally.before, extra_time),
            read_side(after, prefix, tally.after, extra_time),
        )
        for _ in tally.count():
            await asyncio.sleep(0)
    rows = tuple(PrefixCount(*row) for row in tally.rows())
    return KeyCounts(rows, tally.keys_before, tally.keys_after, revision_before, revision_after)


async def read_side(side: Side, prefix: bytes, into: HashedKeys, extra_time: ExtraTime) -> int:
    """Return the revision that was read."""
    if side is None:
        return 0
    if isinstance(side, Path):
        return await read_snapshot(side, prefix, into, extra_time)
    return await read_served(side, prefix, into, extra_time)


async def read_snapshot(path: Path, prefix: bytes, into: HashedKeys, extra_time: ExtraTime) -> int:
    """Read it in the event loop, with pauses: a thread would go on after a timeout."""
    keys = size = 0  # since the last pause
    with BoltFile.open(path) as database:
        for name, record in records(database):
            pair = message_of(record)
            key = pair.key
            # A restore that raises the revision leaves the empty key, which no client can read.
            if key and key.startswith(prefix) and not key.startswith(OWN):
                into.add(key, None if is_tombstone(name) else pair.value)
            keys, size = keys + 1, size + len(record)
            if size > BYTES_BETWEEN_PAUSES:
                extra_time.note(keys, size)
                keys = size = 0
                await asyncio.sleep(0)
        return read_revisions(database).current


async def read_served(
    member: CoreClient, prefix: bytes, into: HashedKeys, extra_time: ExtraTime
) -> int:
    """Read all keys at one revision. If that is compacted meanwhile, go on at a newer one."""
    pager = Pager(*key_range(prefix, True, b""), whole_size=await size_of(member))
    first_revision = revision = 0
    while not pager.is_done:
        try:
            page = await member.kv.range(
                pager.start,
                range_end=pager.end,
                limit=pager.limit,
                revision=revision,
                serializable=True,
                timeout=REQUEST_SECONDS,
            )
        except Compacted:
            if not revision:
                raise
            revision = 0
            continue
        for pair in page.kvs:
            if not pair.key.startswith(OWN):
                into.add(pair.key, pair.value)
        extra_time.note(len(page.kvs), sum(len(x.key) + len(x.value) for x in page.kvs))
        revision = revision or page.header.revision
        first_revision = first_revision or revision
        pager.turn(page)
    return first_revision
