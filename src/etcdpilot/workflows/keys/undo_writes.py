"""Writes earlier values back, without overwriting what others have changed since they were shown.

Each key has its own condition. That misses one case: a key that somebody creates and deletes
again is missing as before. So a watch runs meanwhile, and such a key is left out, or deleted again.
"""

import asyncio
from collections import Counter, deque
from collections.abc import AsyncIterator, Awaitable, Callable, Container, Iterator, Sequence
from copy import replace
from dataclasses import dataclass, field
from enum import Enum
from operator import itemgetter

from msgspec import Struct

from etcdpilot.etcd.api.txn import Aspect, Delete, Get, If, Put, Txn
from etcdpilot.etcd.call_errors import NotFound, Rejected, UnknownOutcome
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.keys import END_OF_KEYS
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.key_records import key_of
from etcdpilot.libs.sorted_pages import unequal
from etcdpilot.libs.spooled_list import SpooledList
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import EventType, Header, TxnResult
from etcdpilot.observing.probes.served_records import RecordPages, as_served, served_records
from etcdpilot.workflows.keys import writes
from etcdpilot.workflows.keys.writes import CALL_SECONDS, MOST_BYTES, PAUSE_SECONDS, TOO_BIG, TRIES

Named = tuple[bytes, bytes]  # a key without its side's prefix, and its value

# etcd allows 128 operations, and a nested transaction gets what the outer one leaves.
MOST_KEYS = 100
WATCH_SECONDS = 30.0
LEASED = "Left alone, because running clients may use them as locks, with a lease"


class DifferenceKind(Enum):
    ADDED = "added"
    REMOVED = "removed"
    CHANGED = "changed"


class KeyDifference(Struct, frozen=True):
    """`before` and `after` are values; None where the key is not there."""

    key: bytes
    before: bytes | None
    after: bytes | None

    @property
    def change(self) -> DifferenceKind:
        if self.before is None:
            return DifferenceKind.ADDED
        return DifferenceKind.REMOVED if self.after is None else DifferenceKind.CHANGED


async def differences(
    before: AsyncIterator[Sequence[Named]], after: AsyncIterator[Sequence[Named]]
) -> AsyncIterator[KeyDifference]:
    async for key, old, new in unequal(before, after, itemgetter(0)):
        yield KeyDifference(key, old[1] if old else None, new[1] if new else None)


class Reversal(Struct, frozen=True):
    """A key as it is now, and as it becomes again. None: it does not exist."""

    key: bytes
    now: KeyValue | None
    earlier: KeyValue | None

    @property
    def difference(self) -> KeyDifference:
        now, earlier = self.now, self.earlier
        return KeyDifference(
            self.key, now.value if now else None, earlier.value if earlier else None
        )

    @property
    def lease(self) -> int:
        return self.earlier.lease if self.earlier else 0

    @property
    def is_lock(self) -> bool:
        """etcd names the key of a lock or an election after its lease."""
        return bool(self.lease) and self.key.endswith(b"/%x" % self.lease)


class UndoPlan(Struct, frozen=True):
    """`revision`: at which the present keys were read. `expired`: keys whose lease has ended.
    `leased`: keys that a running client holds, or locks that it has given up."""

    prefix: bytes
    revision: int
    reversals: SpooledList[Reversal]
    expired: tuple[bytes, ...]
    leased: tuple[bytes, ...]

    @property
    def counts(self) -> Counter[str]:
        """Count the reversals by the value of their `DifferenceKind`."""
        return Counter(each.difference.change.value for each in self.reversals)

    def of_kind(self, kind: str) -> Iterator[Reversal]:
        return (each for each in self.reversals if each.difference.change.value == kind)


async def plan_undo(
    client: CoreClient,
    prefix: bytes,
    earlier: RecordPages,
    *,
    only_missing: bool,
    drop_leases: bool,
    include_leased: bool = False,
    only_keys: Container[bytes] | None = None,
) -> UndoPlan:
    """Plan the way back to the `earlier` keys. Only the keys that differ are kept.

    With `only_keys`, all other keys below the prefix stay as they are.
    """
    revision = (await header_for(client, prefix)).revision
    is_alive = {0: True}
    reversals, expired, leased = SpooledList(Reversal), [], []
    async for key, now, then in unequal(served_records(client, prefix, revision), earlier, key_of):
        if (only_missing and now) or (only_keys is not None and key not in only_keys):
            continue
        each = Reversal(key, as_served(now) if now else None, as_served(then) if then else None)
        if is_same(each.now, each.earlier):
            continue
        if each.lease not in is_alive:
            is_alive[each.lease] = (await client.leases.time_to_live(each.lease)).ttl >= 0
        is_leased = each.now.lease if each.now else each.is_lock and is_alive[each.lease]
        if is_leased and not include_leased:
            leased.append(each.key)
        elif is_alive[each.lease] or each.earlier is None:
            reversals.append(each)
        elif each.now is not None and each.now.value == each.earlier.value:
            continue  # its owner has written it again, with a new lease
        elif drop_leases:
            reversals.append(replace(each, earlier=replace(each.earlier, lease=0)))
        else:
            expired.append(each.key)
    return UndoPlan(prefix, revision, reversals, tuple(expired), tuple(leased))


async def header_for(client: CoreClient, prefix: bytes) -> Header:
    """Read the cluster's ID and revision, as a user may who can read only this prefix."""
    return (await client.kv.range(prefix or END_OF_KEYS, count_only=True)).header


def is_same(one: KeyValue | None, other: KeyValue | None) -> bool:
    if one is None or other is None:
        return one is other
    return (one.value, one.lease) == (other.value, other.lease)


@dataclass
class KeyUndo:
    """`kept`: keys that others have changed. `expired`: keys whose lease has ended meanwhile."""

    client: CoreClient
    plan: UndoPlan
    progress: Callable[[int], None] = lambda done: None
    undone: int = 0
    kept: list[bytes] = field(default_factory=list)
    expired: list[bytes] = field(default_factory=list)
    too_large: list[bytes] = field(default_factory=list)
    # The keys that this has created, by revision, until the watch has got that far.
    _created: deque[tuple[int, list[bytes]]] = field(default_factory=deque)
    _deleted: dict[bytes, int] = field(default_factory=dict)  # the first deletion since the plan
    _watched: int = 0
    _most: int = MOST_KEYS

    @property
    def left_out(self) -> dict[str, list[bytes]]:
        """The keys of the plan that were not written, by the reason."""
        reasons = {
            "Kept, because others have changed them meanwhile": self.kept,
            "Left out, because their lease has just expired": self.expired,
            "Too large for a transaction. Raise etcd's max-request-bytes for": self.too_large,
        }
        return {why: keys for why, keys in reasons.items() if keys}

    async def run(self, agree: Callable[[], Awaitable[None]]) -> None:
        """`agree` raises an error unless the plan may be carried out."""
        watching = asyncio.create_task(self._watch())
        try:
            await agree()
            done = 0
            for chunk in self._chunks():
                if watching.done():
                    watching.result()
                await self._write(chunk)
                await self._delete_again()
                done += len(chunk)
                self.progress(done)
            await self._wait_for(watching)
            await self._delete_again()
        finally:
            await cancel_all(watching)

    def _chunks(self) -> Iterator[list[Reversal]]:
        """Divide the plan into transactions of the size that etcd has accepted so far."""
        chunk: list[Reversal] = []
        size = 0
        for each in self.plan.reversals:
            own = 3 * len(each.key) + (len(each.earlier.value) if each.earlier else 0)
            if chunk and (len(chunk) >= self._most or size + own > MOST_BYTES):
                yield chunk
                chunk, size = [], 0
            chunk.append(each)
            size += own
        yield chunk

    async def _watch(self) -> None:
        if all(each.now for each in self.plan.reversals):
            return
        start = self.plan.revision + 1
        async with self.client.watch(self.plan.prefix, prefix=True, start_revision=start) as events:
            async for event in events:
                if event.type is EventType.DELETE:
                    self._deleted.setdefault(event.kv.key, event.revision)
                self._watched = event.revision

    async def _write(self, chunk: Sequence[Reversal]) -> None:
        gone = {each.key for each in chunk if each.now is None} & self._deleted.keys()
        self.kept += sorted(gone)
        chunk = [each for each in chunk if each.key not in gone]
        if not chunk:
            return
        try:
            answer = await self._transact([operation_of(each) for each in chunk])
        except (Rejected, NotFound) as error:
            is_too_big = any(words in error.text for words in TOO_BIG)
            if not (is_too_big or isinstance(error, NotFound)):
                raise
            if len(chunk) == 1:
                (self.too_large if is_too_big else self.expired).append(chunk[0].key)
                return
            half = len(chunk) // 2
            self._most = half if "operations" in error.text else self._most
            await self._write(chunk[:half])
            await self._write(chunk[half:])
            return
        created = []
        for each, result in zip(chunk, answer.results, strict=True):
            assert isinstance(result, TxnResult)
            if result.succeeded and each.now is None:
                created.append(each.key)
            if result.succeeded or is_same(writes.found_key(result.results[0]), each.earlier):
                self.undone += 1
            else:
                self.kept.append(each.key)
        if created:
            self._created.append((answer.header.revision, created))

    async def _transact(self, operations: Sequence[Txn]) -> TxnResult:
        """The conditions make it safe to send them again."""
        for _ in range(TRIES - 1):
            try:
                return await self.client.kv.txn((), operations, timeout=CALL_SECONDS)
            except UnknownOutcome:
                await asyncio.sleep(PAUSE_SECONDS)
        return await self.client.kv.txn((), operations, timeout=CALL_SECONDS)

    async def _wait_for(self, watching: asyncio.Task[None]) -> None:
        """Wait until the watch has told of all keys that this has created."""
        end = asyncio.get_running_loop().time() + WATCH_SECONDS
        while self._created and self._watched < self._created[-1][0]:
            if watching.done():
                watching.result()
            if asyncio.get_running_loop().time() > end:
                raise ClusterFailed(
                    "etcd's watch did not report what others have changed meanwhile."
                )
            await asyncio.sleep(0.01)

    async def _delete_again(self) -> None:
        """Delete the keys whose deletion the watch has told only after they were written."""
        while self._created and self._created[0][0] <= self._watched:
            revision, keys = self._created.popleft()
            for key in keys:
                if self._deleted.get(key, revision) < revision:
                    await self._transact([Txn((at_revision(key, revision),), (Delete(key),))])
                    self.undone -= 1
                    self.kept.append(key)


def at_revision(key: bytes, revision: int) -> If:
    return If(key, Aspect.MOD_REVISION, "=", revision)


def operation_of(reversal: Reversal) -> Txn:
    key, now, earlier = reversal.key, reversal.now, reversal.earlier
    write = Delete(key) if earlier is None else Put(key, earlier.value, earlier.lease)
    return Txn((at_revision(key, now.mod_revision if now else 0),), (write,), (Get(key),))
