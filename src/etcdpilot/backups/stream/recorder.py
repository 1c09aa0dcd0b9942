"""Records every revision of a cluster, as long as it has the same ID and answers.

The invariant: each segment continues the one before it without a hole, or it names a new base and
says why. A segment is written only where none is, so of two recorders only one writes.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime, timedelta
from itertools import product
from time import monotonic
from typing import Any

from msgspec import Struct

from etcdpilot.backups.keyring import authenticity_of
from etcdpilot.backups.lineage import Lineage
from etcdpilot.backups.member_comparison import hash_of_member
from etcdpilot.backups.source_member import ANSWER_SECONDS, choose_source
from etcdpilot.backups.store_interface import StorePair
from etcdpilot.backups.stream.chain_writer import (
    ChainWriter,
    OtherRecorder,
    PatientChains,
    RecorderListener,
)
from etcdpilot.backups.stream.chains import BrokenChain, Chain, Chains, is_among
from etcdpilot.backups.stream.change_feed import (
    A_SEGMENT,
    ChainEnded,
    Follower,
    OtherCluster,
    present,
    users_digest,
)
from etcdpilot.backups.stream.recorded_moments import gaps_with, periods_in
from etcdpilot.backups.stream.segments import (
    ChainBase,
    SegmentHead,
    TimeMark,
    body_of,
    recipients_digest,
)
from etcdpilot.backups.verification import is_as_saved
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.libs.snapshot.continuation import NOT_KNOWN
from etcdpilot.libs.snapshot.snapshot_values import KeysHash, Manifest
from etcdpilot.model.errors import ClusterFailed, EtcdpilotError, HostFailed
from etcdpilot.model.etcd.comparison import is_quick_to_hash
from etcdpilot.model.etcd.space import seconds_for
from etcdpilot.model.state.restore_record import DEFAULT_QUOTA

TTL_PATIENCE = 0.5


class Pace(Struct, frozen=True):
    """In seconds, except for `base_bytes`: the changes that a base gets at least, if the quota has
    room for them."""

    segment: float = 2.0
    heartbeat: float = 30.0
    mark: float = 0.5
    users: float = 5.0
    hash: float = 60.0
    audit: float = 900.0
    base: float = 24 * 3600.0
    base_bytes: int = 64 << 20
    retry: float = 1.0
    give_up: float = 10.0  # without an answer from etcd; then the caller connects again
    stop: float = 5.0  # for the last segments


def bytes_for_base(size: int, quota: int, least: int) -> int:
    """The changes after which a new base is due. About the size of the old one, so that snapshots
    take no more space than segments. A restore holds both, and that must fit into the quota."""
    return max(least // 8, min(max(size, least), (quota - size) // 3))


class Recorder:
    """`snapshot` stores a new one in the store of `chains`. `quota`: that of the cluster file."""

    def __init__(
        self,
        chains: Chains,
        connection: ClusterConnection,
        snapshot: Callable[[], Awaitable[Manifest]],
        listener: RecorderListener,
        pace: Pace,
        quota: int = 0,
    ) -> None:
        self._chains = PatientChains(chains, listener)
        self._writer = ChainWriter(self._chains, listener)
        self._connection, self._snapshot = connection, snapshot
        self._listener, self._pace = listener, pace
        self._quota = quota if quota > 0 else DEFAULT_QUOTA
        self._cluster_id, self._id = 0, ""
        self._head: SegmentHead  # the last one that was cut; the store may not have it yet
        self._follower: Follower
        self._users = self._release = ""
        self._next_base: ChainBase | None = None
        self._hashes: list[KeysHash] = []
        self._hashed = 0
        self._open_leases: dict[int, int] = {}  # the first revision of each
        self._base_at = monotonic()
        self._unsigned_base = ""  # the name of one that needs segments without a signature

    async def run(self) -> None:
        """Until it is cancelled. Raises OtherCluster, or ClusterFailed if etcd does not answer."""
        self._cluster_id = (await present(self._connection.client())).cluster_id
        self._id = Lineage.of(self._chains.store.keyring.state).timeline(self._cluster_id)
        self._chains.keys.read_again()  # before any segment is judged by them
        gap = await self._resume()
        while True:
            try:
                if gap is not None:
                    await self._begin(gap)
                await self._record()
            except ChainEnded as why:
                # A restored cluster reports a compaction, before any answer has shown its ID.
                if (await present(self._connection.client())).cluster_id != self._cluster_id:
                    raise OtherCluster from None
                gap = str(why)
            except OtherRecorder:
                await self._stand_by()
                gap = await self._resume()

    # ---- where to go on ----

    async def _resume(self) -> str | None:
        """None if the chain can be continued. Otherwise why not; nothing if it is a new one."""
        noted, chain = self._chains.witness, await self._look()
        self._writer.number, self._writer.digest = self._chains.length(self._id), ""
        if chain is None:
            return ""
        if why := chain.lost_end or (chain.stretches[-1].problem if chain.stretches else ""):
            return as_clause(why)
        try:
            newest = await self._chains.segment(self._id, self._writer.number)
            oldest = await self._chains.segment(self._id, newest.head.base.needs_from)
        except BrokenChain as broken:
            return as_clause(broken.why)
        unsigned = self._chains.unsigned
        # To continue a forged one would give its base a signature.
        if newest.head.name in unsigned and not (noted and noted.digest == newest.digest):
            return f"the segment {newest.head.name} is not signed"
        self._unsigned_base = newest.head.base.name if oldest.head.name in unsigned else ""
        self._head, self._writer.digest = newest.head, newest.digest
        age = datetime.now(UTC) - chain.stretches[-1].since
        self._base_at = monotonic() - age.total_seconds()
        self._listener.says(f"Continuing after revision {newest.head.last}.")
        return None

    async def _look(self) -> Chain | None:
        chain = next((x for x in await self._chains.all() if x.cluster_id == self._id), None)
        periods = periods_in(chain) if chain else []
        self._listener.found_gaps(tuple(each.gap for each in periods if each.gap))
        return chain

    async def _begin(self, gap: str) -> None:
        """Write the first segment of a period, which has no changes."""
        if gap:
            self._listener.says(f"GAP: {gap}. Taking a snapshot to close it.")
        chain = await self._look() if gap else None
        self._users = await users_digest(self._connection)
        is_first = not self._writer.number and not self._users
        manifest = (await self._newest_snapshot() if is_first else None) or await self._take()
        number, revision = self._writer.number + 1, manifest.revision
        base = replace(self._base_of(manifest, self._users, number), after_gap=gap)
        mark = TimeMark(manifest.taken_at, manifest.taken_at + manifest.duration, revision)
        self._head = SegmentHead(
            self._chains.cluster,
            self._id,
            number,
            previous=self._writer.digest,
            base=base,
            after=revision,
            last=revision,
            marks=(mark,),
            users=self._users,
        )
        self._base_at = monotonic()
        if gap:  # noted first, so that no stop can leave it unreported
            self._listener.found_gaps(gaps_with(self._head, chain))
        await self._writer.append(self._head, body_of((), ()))
        self._listener.says(f"Recording from the snapshot {base.name}, at revision {revision}.")

    async def _newest_snapshot(self) -> Manifest | None:
        """If etcd's hash proves that it is of this history, and nothing after it was compacted. A
        cluster that was built again can have the same ID."""
        with suppress(ClusterFailed, HostFailed):
            stored = (await self._chains.backups()).sound
            if not stored or stored[-1].cluster_id != self._cluster_id:
                return None
            newest = stored[-1]
            is_recent = 0 <= (datetime.now(UTC) - newest.taken_at) / timedelta(days=1) < 1
            has_same_keys = recipients_of(newest) == self._chains.keys.recipients
            origin = authenticity_of(newest, self._chains.store.keyring, is_named=False)
            if not await self._is_intact(newest.name):
                return None
            if is_recent and has_same_keys and origin.is_accepted and newest.hash_of_keys:
                return newest if await self._hash(newest.revision) == newest.hash_of_keys else None
        return None

    async def _take(self) -> Manifest:
        """Tries again as long as only the store fails."""
        pause = self._pace.retry
        while True:
            try:
                manifest = await self._snapshot()
                break
            except HostFailed as error:
                self._listener.fails(error)
            await asyncio.sleep(pause)
            pause = min(2 * pause, 60 * self._pace.retry)
        if manifest.cluster_id != self._cluster_id:
            raise OtherCluster
        return manifest

    def _base_of(self, manifest: Manifest, users: str, segment: int) -> ChainBase:
        facts = (manifest.name, manifest.sha256, manifest.revision, manifest.size)
        return ChainBase(
            *facts, manifest.etcd_version, users, self._chains.keys.recipients, segment, segment
        )

    async def _stand_by(self) -> None:
        """Until the other recorder has not written what it should have."""
        self._listener.says("Another recorder writes this chain. This one takes over if it stops.")
        number, last, pace = self._writer.number + 1, 0, self._pace
        seen_at = current_at = monotonic()
        while monotonic() < min(current_at + 4 * pace.segment, seen_at + 1.5 * pace.heartbeat):
            try:
                last = (await self._chains.segment(self._id, number)).head.last
                number, seen_at, current_at = number + 1, monotonic(), monotonic()
            except BrokenChain:
                await asyncio.sleep(pace.segment / 2)
                if (await present(self._connection.client())).revision <= last:
                    current_at = monotonic()

    # ---- recording ----

    async def _record(self) -> None:
        """However it ends, what was received is stored first."""
        head = self._head
        self._follower = Follower(
            self._connection.client(), self._cluster_id, head.last, head.shape
        )
        self._next_base, self._hashes, self._hashed = None, [], head.base.revision
        self._users, self._open_leases = head.users, {}
        await self._follower.mark()
        helpers = [
            asyncio.create_task(each)
            for each in (self._follower.follow(), self._follower.ttls.ask())
        ]
        jobs = (
            self._keep_time(),
            self._write(),
            self._renew_base(),
            self._hash_often(),
            self._audit(),
        )
        try:
            await first_to_end(jobs, helpers)
        except asyncio.CancelledError:
            with suppress(TimeoutError, OtherRecorder):
                async with asyncio.timeout(self._pace.stop):
                    await self._catch_up()
                    await self._flush(helpers[0])
            raise
        except OtherRecorder:
            raise
        except Exception:
            await self._flush(helpers[0])
            raise
        finally:
            await cancel_all(*helpers)

    async def _catch_up(self) -> None:
        """Before a stop, so that the last segment has the newest writes and a hash."""
        with suppress(Exception):
            async with asyncio.timeout(self._pace.stop / 2):
                await self._follower.mark()
                while self._follower.last < self._follower.newest:
                    await asyncio.sleep(0.02)
                await self._add_hash()

    async def _flush(self, following: asyncio.Task[None]) -> None:
        await cancel_all(following)
        await self._writer.finish()
        await self._cut()
        while self._follower.waiting:
            await self._cut()

    async def _keep_time(self) -> None:
        answered_at = monotonic()
        while True:
            await asyncio.sleep(self._pace.mark)
            try:
                await self._follower.mark()
                answered_at = monotonic()
            except ClusterFailed:
                if monotonic() - answered_at > self._pace.give_up:
                    raise

    async def _write(self) -> None:
        written_at, follower = 0.0, self._follower
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(self._pace.segment):
                    await follower.is_full.wait()
            head = self._head
            waits = any((follower.waiting, self._next_base, self._hashes, self._open_leases))
            has_news = waits or self._users != head.users or head.marks[-1].revision < head.last
            if has_news or not written_at or monotonic() - written_at > self._pace.heartbeat:
                written_at = monotonic()
                await self._cut()

    def _reload_keys(self) -> None:
        """Notice at once that an exposed key was removed from the state."""
        keys, keyring = self._chains.keys, self._chains.store.keyring
        former = keys.sealing.signer
        with suppress(HostFailed):  # recording goes on while the state does not answer
            if former and Lineage.of(keyring.state).timelines:  # none after `destroy`
                keys.read_again()
        is_replaced = former != keys.sealing.signer
        if former and is_replaced and former.public not in keyring.settings.signed_by:
            raise ChainEnded("the key that has signed the segments is no longer trusted")

    async def _cut(self) -> None:
        """Make the next segment of what waits. Nothing is awaited between taking that out and
        handing it to the writer, so a cancellation loses nothing."""
        follower, before = self._follower, self._head
        self._reload_keys()
        uses = dict(self._open_leases)
        count = len(follower.waiting)
        ttls = await follower.ttls.of(
            {*uses, *(lease for each in follower.waiting for lease in each.leases)}, TTL_PATIENCE
        )
        revisions = follower.take_out(count, A_SEGMENT)
        for revision in revisions:
            for lease in revision.leases:
                uses.setdefault(lease, revision.number)
        last = revisions[-1].number if revisions else before.last
        marks, number = follower.take_marks(last), self._writer.number + 1
        hashes = tuple(each for each in self._hashes if each.revision <= last)
        base, since_base = before.base, before.bytes_since_base
        if self._next_base is not None and self._next_base.revision <= before.last:
            base, since_base = replace(self._next_base, named_from=number), 0
        if not (revisions or marks or hashes) and base is before.base:
            return  # a heartbeat would say nothing new
        self._next_base = self._next_base if base is before.base else None
        self._hashes = [each for each in self._hashes if each.revision > last]
        self._open_leases = {x: at for x, at in uses.items() if ttls[x] == NOT_KNOWN}
        body = body_of([(at, x, ttls[x]) for x, at in uses.items()], (x.frames for x in revisions))
        self._head = replace(
            before,
            number=number,
            previous=self._writer.digest,
            base=base,
            after=before.last,
            last=last,
            marks=(before.marks[-1], *marks),
            users=self._users,
            hashes=hashes,
            open_leases=len(self._open_leases),
            shape=revisions[-1].shape if revisions else before.shape,
            bytes_since_base=since_base + len(body),
        )
        await self._writer.append(self._head, body)

    async def _renew_base(self) -> None:
        """The chain goes on meanwhile, so a new base leaves no gap."""
        while True:
            try:
                self._users = await users_digest(self._connection)
                if self._next_base is None and (why := self._why_new_base()):
                    await self._new_base(why)
            except EtcdpilotError as error:
                self._listener.fails(error)
            await asyncio.sleep(self._pace.users)

    def _why_new_base(self) -> str:
        head, base = self._head, self._head.base
        if self._users != base.users:
            return "users or roles have changed"
        if self._chains.keys.recipients != base.recipients:
            return "backups are encrypted for other keys now"
        if base.name == self._unsigned_base:
            return "backups are signed now"
        if head.bytes_since_base > bytes_for_base(base.size, self._quota, self._pace.base_bytes):
            return "many changes were recorded"
        is_upgraded = self._release and self._release.split(".")[:2] != base.etcd.split(".")[:2]
        if is_upgraded and monotonic() - self._base_at > self._pace.audit:  # members may differ
            return f"the cluster runs etcd {self._release}"
        return "the last one is a day old" if monotonic() - self._base_at > self._pace.base else ""

    async def _new_base(self, why: str) -> None:
        users, segment, floor = self._users, self._head.number + 1, self._head.last
        self._release = ""
        manifest = await self._take()
        if manifest.revision < floor:
            raise ClusterFailed(f"The snapshot from {manifest.member} lags behind the recording.")
        self._next_base, self._base_at = self._base_of(manifest, users, segment), monotonic()
        # It costs etcd nothing, whatever the size of the database.
        self._hashes += [manifest.hash_of_keys] if manifest.hash_of_keys else []
        self._listener.says(f"Took the snapshot {manifest.name} as a new base: {why}.")

    async def _hash_often(self) -> None:
        while True:
            await asyncio.sleep(self._pace.hash)
            with suppress(ClusterFailed):  # such as a compaction meanwhile
                await self._add_hash()

    async def _add_hash(self) -> None:
        if self._follower.last > self._hashed and (found := await self._hash(self._follower.last)):
            self._hashes.append(found)
            self._hashed = found.revision

    async def _hash(self, revision: int) -> KeysHash | None:
        """From one member, not the leader if possible, and only of a database so
        small that no write is delayed."""
        name = await choose_source(self._connection)
        member = self._connection.client().at(self._connection.endpoints[name])
        await present(member)  # so that it has reached the revision
        status = await member.maintenance.status(timeout=ANSWER_SECONDS)
        self._release, self._quota = status.version, status.db_size_quota or self._quota
        if status.cluster_id != self._cluster_id or not is_quick_to_hash(status):
            return None
        return await hash_of_member(member, revision, ANSWER_SECONDS + seconds_for(status.db_size))

    async def _audit(self) -> None:
        """Read the base and each segment once, and then watch for missing and marked files. A
        lifecycle rule can delete one, and another recorder can replace it."""
        chains, read, warned = self._chains, 0, ""
        while True:
            while self._writer.unsent is not None:
                await asyncio.sleep(self._pace.retry)
            head = self._head
            await chains.look(self._id)
            await chains.check_suspects(self._id)
            await chains.check(self._id, range(max(read, head.base.needs_from), head.number + 1))
            if why := chains.first_break(head)[1]:
                raise ChainEnded(as_clause(why))
            is_listed = is_among(head.base, await chains.backups(head.base.name))
            if not is_listed or (not read and not await self._is_intact(head.base.name)):
                raise ChainEnded(as_clause(chains.missing_base(head.base.name)))
            if (detour := StorePair.of(chains.store).detour) != warned:
                self._listener.says(f"! {detour}")
            read, warned = head.number, detour
            await asyncio.sleep(self._pace.audit)
            self._reload_keys()

    async def _is_intact(self, name: str) -> bool:
        """Compare a snapshot with its SHA-256. A store that fails proves no damage."""
        stored = await self._chains.backups(name)
        for manifest, (store, alone) in product(stored.manifests, stored.by_store.items()):
            is_there = manifest.snapshot_name in alone.files
            if is_there and await is_as_saved(store, manifest) is not False:
                return True
        return False


def as_clause(sentence: str) -> str:
    return sentence[0].lower() + sentence[1:].removesuffix(".")


def recipients_of(manifest: Manifest) -> str:
    return recipients_digest(manifest.encryption.recipients if manifest.encryption else ())


async def first_to_end(
    jobs: tuple[Coroutine[Any, Any, None], ...], others: list[asyncio.Task[None]]
) -> None:
    """Run the jobs until one of them or of the `others` raises an error. The others go on."""
    tasks = [asyncio.create_task(each) for each in jobs]
    try:
        done, _ = await asyncio.wait([*tasks, *others], return_when=asyncio.FIRST_COMPLETED)
        done.pop().result()
    finally:
        await cancel_all(*tasks)
