"""Collects what etcd tells the recorder: revisions, their times, TTLs of leases, and users.

It holds them until the recorder takes them. It takes only complete revisions without a hole.
"""

from __future__ import annotations

import asyncio
import hashlib
import zlib
from collections import deque
from collections.abc import Collection, Sequence
from contextlib import aclosing, suppress
from datetime import UTC, datetime
from itertools import islice
from time import monotonic
from typing import TYPE_CHECKING, NamedTuple

from etcdpilot.backups.stream.segments import TimeMark, framed
from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.call_errors import Compacted, Unsupported
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.keys import END_OF_KEYS
from etcdpilot.etcd.recipes.all_changes import answers_from, try_another_member
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.libs.snapshot.continuation import ENDED, NOT_KNOWN
from etcdpilot.libs.snapshot.event_records import record_name
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import Header
from etcdpilot.observing.members.etcd_users import is_enabled

if TYPE_CHECKING:
    from etcdpilot.etcd.core_client import CoreClient

# While the store fails, this much waits in memory. Then the watch pauses.
MOST_WAITING, OVERHEAD = 4 << 20, 200
A_SEGMENT = 1 << 20  # so much is written without waiting
MOST_MARKS = 600
CALL_SECONDS, PAUSE_SECONDS = 2.0, 0.2
FIRST_PATIENCE, LONGEST_PATIENCE = 1.5, 60.0  # for a watch that sends nothing, but is behind
# Waking up costs more than an event does. So a watch that was idle lets the next ones gather.
WAS_IDLE, GATHER_SECONDS = 0.001, 0.1
MOST_HOLES = 3  # each is tried again with another member
ASKED_AT_ONCE, TTL_SECONDS = 32, 60.0


class ChainEnded(Exception):
    """The next revision cannot be recorded. Its text says why."""


class OtherCluster(Exception):
    """The members have another cluster ID now, as after a restore."""


class Revision(NamedTuple):
    number: int
    frames: bytes
    leases: tuple[int, ...]
    shape: int


class Follower:
    """Follows the cluster from revision `last` on. `shape`: of that revision, or 0."""

    def __init__(self, client: CoreClient, cluster_id: int, last: int, shape: int) -> None:
        self._client, self._cluster_id = client, cluster_id
        self.last, self._shape = last, shape
        self.waiting: deque[Revision] = deque()
        self.size = 0
        self.marks: list[TimeMark] = []
        self.ttls = LeaseTtls(client)
        self.newest = 0  # of the cluster
        self.is_full = asyncio.Event()
        self._heard_at = monotonic()
        self._holes = 0

    async def follow(self) -> None:
        """Until it raises ChainEnded or OtherCluster. Members may fail meanwhile."""
        patience = FIRST_PATIENCE
        while True:
            while self.size >= MOST_WAITING:
                await asyncio.sleep(PAUSE_SECONDS / 4)
            before, self._heard_at = self.last, monotonic()
            watch = asyncio.create_task(self._watch(fragments=self.newest > self.last))
            try:
                while not watch.done() and monotonic() - self._heard_at < patience:
                    await asyncio.wait((watch,), timeout=FIRST_PATIENCE / 3)
                    if self.newest <= self.last:
                        self._heard_at = monotonic()
                if watch.done():
                    watch.result()
                else:
                    try_another_member(self._client)
                    patience = min(2 * patience, LONGEST_PATIENCE)
            except Compacted:
                raise ChainEnded(
                    f"a compaction overtook the recorder at revision {self.last}"
                ) from None
            except ClusterFailed:
                await asyncio.sleep(PAUSE_SECONDS)
            finally:
                await cancel_all(watch)
            if self.last > before and watch.done() and not watch.cancelled():
                patience = FIRST_PATIENCE

    async def _watch(self, *, fragments: bool) -> None:
        """Returns when it should begin again. It begins with the revision that it has already: at
        the revision of a compaction, some releases leave out events without an error."""
        events: list[pb.Event] = []
        was_late, asked_at = False, monotonic()
        async with aclosing(answers_from(self._client, self.last, fragments=fragments)) as answers:
            async for answer in answers:
                self._heard_at = monotonic()
                has_waited = self._heard_at - asked_at > WAS_IDLE
                self.require_same(answer.header)
                arrived = answer.events
                first = arrived[0].kv.mod_revision
                is_late = answer.header.revision > first
                if (is_late or was_late) and not events and first > self.last:
                    await self._require_no_compaction_at(first)
                was_late = is_late or bool(events and was_late)
                for event in arrived:
                    if events and event.kv.mod_revision != events[0].kv.mod_revision:
                        if not await self._take(events):
                            return
                        events = []
                    events.append(event)
                if answer.fragment:
                    continue
                if not await self._take(events):
                    return
                events = []
                if fragments and self.last >= answer.header.revision:
                    return
                if has_waited and self.last >= self.newest:
                    await asyncio.sleep(GATHER_SECONDS)
                asked_at = monotonic()

    async def _take(self, events: Sequence[pb.Event]) -> bool:
        """All events of one revision. False if the watch must begin again."""
        number = events[0].kv.mod_revision
        if number <= self.last:
            if number == self.last and self._shape and self._shape != shape_of(events):
                await self._require_same_history()
            return True
        if number > self.last + 1:
            self._holes += 1
            if self._holes >= MOST_HOLES:
                raise ChainEnded(f"etcd's watch left out revision {self.last + 1}")
            try_another_member(self._client)
            return False
        frames, leases = [], []
        for place, event in enumerate(events):
            kv = event.kv
            if not kv.version:
                kv = pb.KeyValue(key=kv.key)
            elif kv.lease:
                leases.append(kv.lease)
            name = record_name(number, place, is_deletion=not kv.version)
            frames.append(framed(name, kv.SerializeToString()))
        self.last, self._shape, self._holes = number, shape_of(events), 0
        self.waiting.append(Revision(number, b"".join(frames), tuple(leases), self._shape))
        self.size += len(self.waiting[-1].frames) + OVERHEAD
        if leases:
            self.ttls.want(leases)
        if self.size >= A_SEGMENT:
            self.is_full.set()
        return self.size < MOST_WAITING

    def take_out(self, most: int, most_bytes: int) -> list[Revision]:
        """The oldest revisions. The last one may go beyond `most_bytes`."""
        taken: list[Revision] = []
        size = 0
        while len(taken) < most and size < most_bytes:
            taken.append(self.waiting.popleft())
            size += len(taken[-1].frames) + OVERHEAD
        self.size -= size
        if self.size < A_SEGMENT:
            self.is_full.clear()
        return taken

    def take_marks(self, upto: int) -> list[TimeMark]:
        taken = [each for each in self.marks if each.revision <= upto]
        del self.marks[: len(taken)]
        return taken

    async def mark(self) -> None:
        """Note the present revision. Of a series with the same one, only the ends stay."""
        known, asked = self.last, datetime.now(UTC)
        header = await present(self._client)
        self.require_same(header)
        if header.revision < known:
            if (await present(self._client)).revision < known:  # one answer can be stale
                raise ChainEnded(
                    f"the cluster went back from revision {known} to {header.revision}"
                )
            return
        if header.revision < self.newest:
            return
        self.newest = header.revision
        if len(self.marks) > 1 and self.marks[-2].revision == header.revision:
            self.marks.pop()
        elif len(self.marks) >= MOST_MARKS:
            del self.marks[1::2]
        self.marks.append(TimeMark(asked, datetime.now(UTC), header.revision))

    def require_same(self, header: Header | pb.Header) -> None:
        if header.cluster_id != self._cluster_id:
            raise OtherCluster

    async def _require_no_compaction_at(self, revision: int) -> None:
        """A watch that catches up reads the database in batches, and this one began there."""
        client = self._client
        if await is_compacted(client, revision - 1) and not await is_compacted(client, revision):
            raise ChainEnded(f"a compaction overtook the recorder at revision {self.last}")

    async def _require_same_history(self) -> None:
        """The events of revision `last` are not the recorded ones. A compaction explains that."""
        if not await is_compacted(self._client, self.last - 1):
            raise ChainEnded(f"revision {self.last} of the cluster is not the recorded one")


def shape_of(events: Sequence[pb.Event]) -> int:
    """Tells two histories with the same cluster ID apart. It is not encrypted, so it is made only
    of numbers, and of no key or value."""
    kv = events[-1].kv
    numbers = (len(events), kv.create_revision, kv.version, kv.lease, len(kv.key), len(kv.value))
    return zlib.crc32(b"%d %d %d %d %d %d" % numbers)


async def present(client: CoreClient) -> Header:
    """From a linearizable read."""
    return (await client.kv.range(END_OF_KEYS, count_only=True, timeout=CALL_SECONDS)).header


async def is_compacted(client: CoreClient, revision: int) -> bool:
    try:
        await client.kv.range(END_OF_KEYS, revision=revision, count_only=True, timeout=CALL_SECONDS)
    except Compacted:
        return True
    return False


class LeaseTtls:
    """Events name a lease, but not its TTL. So it is asked for at once, before the lease ends."""

    def __init__(self, client: CoreClient) -> None:
        self._client = client
        self._known: dict[int, tuple[int, float]] = {}  # with the time of the answer
        self._wanted: dict[int, None] = {}
        self._has_work = asyncio.Event()

    def want(self, leases: Collection[int]) -> None:
        for lease in leases:
            if lease not in self._known:
                self._wanted[lease] = None
                self._has_work.set()

    async def ask(self) -> None:
        """Until it is cancelled."""
        while True:
            await self._has_work.wait()
            batch = list(islice(self._wanted, ASKED_AT_ONCE))
            if not all(await asyncio.gather(*map(self._ask, batch))):
                await asyncio.sleep(PAUSE_SECONDS)
            if not self._wanted:
                self._has_work.clear()

    async def _ask(self, lease: int) -> bool:
        with suppress(ClusterFailed):
            answer = await self._client.leases.time_to_live(lease, timeout=CALL_SECONDS)
            self._known[lease] = (max(answer.granted_ttl, ENDED), monotonic())
            self._wanted.pop(lease, None)
            return True
        return False

    async def of(self, leases: Collection[int], within: float) -> dict[int, int]:
        """NOT_KNOWN for those that etcd does not tell in time: the last writes before a loss of
        quorum must be stored all the same."""
        self.want(leases)
        end = monotonic() + within
        while monotonic() < end and any(each in self._wanted for each in leases):
            await asyncio.sleep(0.02)
        found = {each: self._known.get(each, (NOT_KNOWN,))[0] for each in leases}
        # A client can grant the same ID again, with another TTL.
        oldest = monotonic() - TTL_SECONDS
        self._known = {
            lease: (ttl, at)
            for lease, (ttl, at) in self._known.items()
            if at > oldest and (ttl != ENDED or lease not in found)
        }
        return found


async def users_digest(connection: ClusterConnection) -> str:
    """Changes with users and roles, which make no events. Empty if there never were any. etcd 3.4
    does not tell that a password was changed."""
    auth = connection.client().auth
    with suppress(Unsupported):
        status = await auth.status()
        is_unused = status.auth_revision <= 1 and not status.enabled
        return "" if is_unused else f"{status.auth_revision}{'+' if status.enabled else '-'}"
    users, roles = await auth.users(), await auth.roles()
    if not users and not roles:
        return ""
    table = (
        [(each, await auth.roles_of(each)) for each in users],
        [(each, await auth.permissions_of(each)) for each in roles],
        "root" in users and await is_enabled(connection),
    )
    return hashlib.sha256(repr(table).encode()).hexdigest()[:16]
