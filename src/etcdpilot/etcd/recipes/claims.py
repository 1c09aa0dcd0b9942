"""Locks and elections. Each client that wants a lock creates a key below its name. The owner of the
oldest key has the lock.

The keys are named like those of `etcdctl lock` and `etcdctl elect`: NAME/LEASE, with the lease in
hexadecimal. So these commands and this client wait for each other.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from types import TracebackType
from typing import TYPE_CHECKING

from etcdpilot.etcd.api.leases import KeptLease, now
from etcdpilot.etcd.api.txn import Get, If, Put, SortBy
from etcdpilot.etcd.api.watch import after_read
from etcdpilot.etcd.call_errors import (
    Compacted,
    Lost,
    NotFound,
    Rejected,
    Unavailable,
    UnknownOutcome,
)
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.keys import queue_of
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.etcd.answers import RangeResult

PAUSE = 0.2
HELD_HERE: set[bytes] = set()  # the keys of the locks that this process has


@dataclass(frozen=True, slots=True)
class Held:
    """A lock or a leadership that this client has. `revision` grows with every owner."""

    name: str
    key: str
    revision: int
    lease: int
    _kept: KeptLease = field(repr=False)

    @property
    def condition(self) -> If:
        """A condition for transactions that must not happen after the lock was lost:
        `txn([held.condition], [Put("a", "1")])`."""
        return If.create_revision(self.key, "=", self.revision)

    @property
    def lost(self) -> bool:
        """Whether the lock was lost, or will be within moments. Another client may get it."""
        return self._kept.over


class LockClaim:
    """One client's place in the queue for a lock."""

    def __init__(
        self, client: CoreClient, name: str, value: str | bytes, ttl: int, is_election: bool = False
    ) -> None:
        self._client, self._name, self._value, self._ttl = client, name, value, ttl
        self._prefix, self._is_election = queue_of(name), is_election
        # A leader that was lost in an outage waits like the other candidates.
        self._queued = is_election and name in client._lost_elections
        self._holder = b""  # its key, when we began to wait
        self._cleanup = AsyncExitStack()

    async def acquire(self, wait: float | None) -> Held:
        """Wait for the lock without a limit, or for `wait` seconds and then raise TimeoutError.
        Raises Unavailable if no member answers the first request. Once our key is in the queue,
        only the time limit ends the wait."""
        until = None if wait is None else asyncio.get_running_loop().time() + wait
        while True:
            with suppress(NotFound):  # our lease ended before we could use it
                try:
                    async with AsyncExitStack() as stack:
                        lease = await stack.enter_async_context(self._client.leases.keep(self._ttl))
                        held = await self._queue(lease, until)
                        # If the answer came too late, another client may already have the lock.
                        if held is not None and not lease.over:
                            guard = self._client._calls.spawn(self._notice_deletion(held, lease))
                            stack.callback(guard.cancel)
                            stack.callback(self._note_loss, lease)
                            HELD_HERE.add(held.key.encode())
                            stack.callback(HELD_HERE.discard, held.key.encode())
                            self._cleanup = stack.pop_all()
                            return held
                except (Unavailable, UnknownOutcome) as error:
                    lease_ended = isinstance(error.__cause__, NotFound)
                    if not self._queued and not lease_ended:
                        raise
                    if until is not None and asyncio.get_running_loop().time() > until:
                        raise self._too_late() from None
                    await asyncio.sleep(PAUSE)

    def _note_loss(self, lease: KeptLease) -> None:
        self._client._lost_elections.discard(self._name)
        if self._is_election and lease.over:
            self._client._lost_elections.add(self._name)

    async def release(self) -> None:
        """Give the lock to the next client in the queue. If no member answers, that one gets it
        when our lease ends."""
        await self._cleanup.aclose()

    async def _queue(self, lease: KeptLease, until: float | None) -> Held | None:
        """Create our key and wait until all older ones are deleted. None if our lease ends
        meanwhile."""
        key = f"{self._prefix}{lease.id:x}"
        # With its value, because etcd 3.7 leaves out the lease if it only returns keys.
        oldest = Get(self._prefix, prefix=True, limit=1, sort_by=SortBy.CREATE_REVISION)
        put = Put(key, self._value, lease)
        # This may be sent twice: the second transaction finds the key that the first one created.
        entered = await self._client.kv.txn(
            [If.missing(key)], [put, oldest], [Get(key), oldest], repeat=True
        )
        self._queued = True
        own, first = entered.results
        created = (
            own.kvs[0].create_revision if isinstance(own, RangeResult) else entered.header.revision
        )
        held = Held(self._name, key, created, lease.id, lease)
        assert isinstance(first, RangeResult)
        if first.kvs[0].create_revision == created:
            return held
        self._require_lock(first.kvs[0])
        self._holder = first.kvs[0].key
        while not lease.over:
            try:
                async with asyncio.timeout_at(until), CancelWhen(lease.lost):
                    if await self._is_first(held):
                        return held
            except TimeoutError:
                if not lease.over:
                    raise self._too_late() from None
            except Unavailable:
                await asyncio.sleep(PAUSE)
        return None

    async def _is_first(self, held: Held) -> bool:
        """True if our key is the oldest. Otherwise, wait until the key before it is deleted, and
        return False."""
        before = await self._client.kv.range(
            self._prefix,
            prefix=True,
            sort_by=SortBy.CREATE_REVISION,
            descending=True,
            limit=1,
            max_create_revision=held.revision - 1,
        )
        if before.kvs:
            self._require_lock(before.kvs[0])
            await until_deleted(self._client, before.kvs[0], before.header.revision)
            return False
        own = await self._client.kv.get(held.key)
        if own is None or own.create_revision != held.revision:
            raise NotFound("KV/Range", f"{held.key} was deleted.")
        return True

    def _require_lock(self, key: KeyValue) -> None:
        if not key.lease:  # such a key never expires
            raise ValueError(
                f"{key.key.decode(errors='replace')} is not a lock, but a key without a lease. A lock waits "
                f"for all keys below {self._prefix}, so choose another name for the lock."
            )

    async def _notice_deletion(self, held: Held, lease: KeptLease) -> None:
        """Set `lost` if somebody deletes our key, because the next client has the lock then.
        Also set it if etcd refuses to show the key, because a deletion would go unnoticed."""
        own = KeyValue(held.key.encode(), b"", held.revision, held.revision, 1, held.lease)
        while True:
            try:
                await until_deleted(self._client, own, held.revision)
                break
            except Unavailable:
                await asyncio.sleep(PAUSE)
            except Rejected:
                await asyncio.sleep(PAUSE)
                if await self._is_deleted_or_hidden(held):
                    break
        lease.lost.set()

    async def _is_deleted_or_hidden(self, held: Held) -> bool:
        try:
            own = await self._client.kv.get(held.key)
        except Unavailable:  # in an outage, the lease decides
            return False
        except Rejected:
            return True
        return own is None or own.create_revision != held.revision

    def _too_late(self) -> TimeoutError:
        text = f"{self._name} is still held by another"
        if self._holder in HELD_HERE:
            text += " block of this process. Locks are not reentrant."
        return TimeoutError(text)


async def until_deleted(client: CoreClient, key: KeyValue, revision: int) -> None:
    """Wait until this key is deleted. It existed at `revision`."""

    async def existed_at(past: int) -> bool:
        stored = await client.kv.get(key.key, revision=past)
        return stored is not None and stored.create_revision == key.create_revision

    while True:
        watch = client.watch(key.key, start_revision=revision + 1, puts=False)
        deletions = after_read(watch, existed_at, now())
        try:
            await anext(deletions)
            return
        except Compacted:
            found = await client.kv.range(key.key)
            if not found.kvs or found.kvs[0].create_revision != key.create_revision:
                return
            revision = found.header.revision
        finally:
            await deletions.aclose()


class CancelWhen:
    """`async with CancelWhen(event):` cancels the block when the event is set, and raises
    TimeoutError."""

    def __init__(self, event: asyncio.Event, unless: Callable[[], bool] = lambda: False) -> None:
        self._event, self._unless = event, unless
        self._limit = asyncio.timeout(None)
        self._waiting: asyncio.Task[None] | None = None

    async def __aenter__(self) -> None:
        await self._limit.__aenter__()
        self._waiting = asyncio.create_task(self._wait())

    async def _wait(self) -> None:
        await self._event.wait()
        if not self._unless():
            self._limit.reschedule(asyncio.get_running_loop().time())

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if self._waiting is not None:
            self._waiting.cancel()
        await self._limit.__aexit__(kind, error, trace)


class Lock:
    """`async with client.lock("jobs/nightly") as held:` runs the block once it has the
    lock.

    If the lock cannot be kept, the block is cancelled before somebody else can have it, and Lost is
    raised. This cancels the task that entered the block, and what it waits for; not other tasks.
    """

    def __init__(
        self,
        client: CoreClient,
        name: str,
        value: str | bytes,
        ttl: int,
        wait: float | None,
        is_election: bool = False,
    ) -> None:
        self._client, self._name, self._value = client, name, value
        self._ttl, self._wait, self._is_election = ttl, wait, is_election
        self._claim: LockClaim | None = None
        self._block: CancelWhen | None = None

    async def __aenter__(self) -> Held:
        if self._claim is not None:
            raise RuntimeError(f"this lock is in use; make another: client.lock({self._name!r})")
        self._claim = claim = LockClaim(
            self._client, self._name, self._value, self._ttl, self._is_election
        )
        try:
            held = await claim.acquire(self._wait)
        except BaseException:
            self._claim = None
            raise
        self._held = held
        self._block = CancelWhen(held._kept.lost)
        await self._block.__aenter__()
        return held

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        claim, self._claim = self._claim, None
        assert claim is not None and self._block is not None
        try:
            await self._block.__aexit__(kind, error, trace)
            if kind is None and self._held.lost:  # the block had no `await` at which to cancel it
                raise lock_lost(self._name)
        except TimeoutError:
            raise lock_lost(self._name) from error
        finally:
            await claim.release()

    if not TYPE_CHECKING:

        def __getattr__(self, name):
            from etcdpilot.etcd.other_names import no_attribute

            raise no_attribute(self, name)


def lock_lost(name: str) -> Lost:
    return Lost(
        "Lease/LeaseKeepAlive",
        f"{name} could not be kept.",
        why="Its lease was not renewed in time, or its key was deleted or may no longer be read.",
        remedy="Start the work again; another process may have it now.",
    )
