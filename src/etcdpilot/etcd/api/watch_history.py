"""Checks that a watch resumes in the history that it has followed.

After a restore by etcdutl, a cluster uses its revisions a second time, and may keep its ID and its
raft term. etcd then accepts a watch that resumes, although the reader knows of changes that were
undone, and misses others. But within one history, a read at a past revision always has the same
answer. So a watch keeps a witness, and reads it again: its last event, or a summary of its keys.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable
from contextlib import suppress
from copy import replace

from msgspec import Struct

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api.leases import now
from etcdpilot.etcd.api.txn import SortBy, set_order
from etcdpilot.etcd.call_errors import Compacted, EtcdError, Rejected
from etcdpilot.etcd.transport.calls import Calls
from etcdpilot.etcd.transport.methods import RANGE, RANGE_LOCAL, STATUS, WATCH

MOST_SORTED = 1000  # keys; etcd loads all keys of a range to find the newest one
MOST_SORTED_BYTES = 16 * 1024 * 1024  # it loads their values too
FEW_KEYS, SIZE_SAMPLE = 10, 4
SUMMARY_SECONDS = 1.0  # a watch rather begins without a witness than late
FRESH_SECONDS = 0.1  # no restore is faster
# Before these releases, a compaction also drops the deletions of its own revision (etcd #18089).
KEEPS_DELETIONS_SINCE: dict[tuple[int, ...], tuple[int, ...]] = {
    (3, 4): (3, 4, 34),
    (3, 5): (3, 5, 16),
}
READ_AGAIN = "Read the present state, and watch from the revision after it."
# Tells whether the cluster had, at this revision, what the reader of a watch believes.
Recheck = Callable[[int], Awaitable[bool]]


class RangeSummary(Struct, frozen=True):
    """Each put changes `newest`, and deletions change `count`. Large ranges are only counted."""

    revision: int
    count: int
    newest: pb.KeyValue | None


class WatchedHistory:
    """What one watch has seen of its cluster."""

    def __init__(self, calls: Calls, key: bytes, range_end: bytes) -> None:
        self._calls, self._key, self._range_end = calls, key, range_end
        self.highest_revision = 0  # that the cluster is known to have reached
        self.witness: pb.Event | RangeSummary | None = None
        self._cluster_id = 0
        self._recheck: Recheck | None = None
        self._fresh_until = 0.0
        self._audited: tuple[WatchedHistory, int] | None = None

    def begin_after_read(self, revision: int, recheck: Recheck, read_at: float) -> None:
        self.highest_revision, self._recheck = revision, recheck
        self._fresh_until = read_at + FRESH_SECONDS

    async def join(self, header: pb.Header, next_revision: int) -> None:
        """Raise Compacted if the member that has accepted the watch has another history.

        Raises Unavailable if that cannot be checked now."""
        if isinstance(self.witness, pb.Event):
            self.highest_revision = max(self.highest_revision, self.witness.kv.mod_revision)
        elif self.witness is not None:
            self.highest_revision = max(self.highest_revision, self.witness.revision)
        # If etcd's gRPC proxy adds a watch to an equal one, it makes up a header: without a cluster
        # ID, and with the requested revision, which the cluster may not have reached.
        reached = header.revision if header.cluster_id else 0
        if reached < self.highest_revision:
            await self._require_highest_revision()
        seen = next_revision - 1
        if await self._is_contradicted(header, seen) or await self._fails_recheck(seen):
            raise restored(f"its revision {seen} is not the one that the watch has seen")
        self._cluster_id = header.cluster_id or self._cluster_id
        self.highest_revision = max(self.highest_revision, reached)
        if self.witness is None and seen > 0:
            await self._take_summary(seen, is_local=seen <= header.revision)

    async def audit(self, next_revision: int) -> None:
        """Raise Compacted if the cluster was restored under a running watch.

        The present witness may already be from the new history, so that of the last audit is read
        too. Both are copies, because events arrive meanwhile."""
        present = WatchedHistory(self._calls, self._key, self._range_end)
        present.witness, present.highest_revision = self.witness, self.highest_revision
        if self._audited is not None:
            earlier, revision = self._audited
            await earlier.join(pb.Header(), revision)
            if revision == next_revision:
                return
        await present.join(pb.Header(), next_revision)
        self._audited = present, next_revision

    async def require_deletions(self, revision: int) -> None:
        """Raise Compacted if etcd accepts a watch from this revision, but omits its deletions."""
        if self._recheck is not None:  # it has read the revision before
            return
        try:
            if not await self._is_compacted(revision - 1) or await self._is_compacted(revision):
                return
            version = (await self._calls.unary(STATUS, pb.StatusRequest())).version
        except Rejected:  # a future revision, or a newer release that restricts its status
            return
        release = tuple(int(part) for part in re.findall(r"\d+", version))
        if release < KEEPS_DELETIONS_SINCE.get(release[:2], ()):
            what = f"Revision {revision} was compacted, and etcd {version} drops its deletions."
            raise Compacted(WATCH.name, what, revision=revision, remedy=READ_AGAIN)

    async def _is_compacted(self, revision: int) -> bool:
        try:
            await self._key_at(self._key, revision)
        except Compacted:
            return True
        return False

    async def pass_quietly(self, revision: int, *, is_filtered: bool) -> None:
        """Note that there was no event up to this revision. An older witness would say nothing
        about the revisions in between."""
        self.highest_revision = max(self.highest_revision, revision)
        if isinstance(self.witness, RangeSummary) and not is_filtered:
            self.witness = replace(self.witness, revision=revision)
        else:
            await self._take_summary(revision, is_local=True)

    async def _require_highest_revision(self) -> None:
        """A member that only lags looks like a restored one, so a linearizable read decides."""
        request = pb.RangeRequest(key=self._key, count_only=True)
        present = (await self._calls.unary(RANGE, request)).header.revision
        if present < self.highest_revision:
            raise restored(f"its revision went back from {self.highest_revision} to {present}")

    async def _is_contradicted(self, header: pb.Header, seen: int) -> bool:
        """Tell whether there is evidence of another history.

        A compacted revision is none. If the watch needs it, etcd ends the watch itself, and tells
        from where it can continue."""
        witness = self.witness
        with suppress(Rejected):
            if isinstance(witness, pb.Event):
                return not await self._has_event(witness)
            if witness is not None and not await self._has_summary(witness):
                return True
            if witness is not None and (witness.newest is not None or not witness.count):
                return False
        # Without a good witness, the ID decides. A proxy may leave it out.
        if self._cluster_id and header.cluster_id not in (0, self._cluster_id):
            with suppress(Rejected):
                await self._key_at(self._key, min(seen + 1, header.revision))
                return True
        return False

    async def _fails_recheck(self, seen: int) -> bool:
        if self._recheck is None or now() < self._fresh_until:
            return False
        try:
            return not await self._recheck(seen)
        except Compacted:
            raise
        except Rejected:  # during a corruption alarm, etcd refuses reads, but not watches
            return False

    async def _has_event(self, event: pb.Event) -> bool:
        key, revision = event.kv.key, event.kv.mod_revision
        stored = await self._key_at(key, revision)
        if event.type == pb.Event.PUT:
            return stored == event.kv
        # The same transaction may have created the key again.
        is_gone = stored is None or stored.create_revision == revision
        return is_gone and await self._key_at(key, revision - 1) is not None

    async def _has_summary(self, known: RangeSummary) -> bool:
        stored = await self._summary_at(known.revision)
        if known.newest is None or stored.newest is None or stored == known:
            return stored == known
        # Of the keys of one transaction, etcd may return any as the newest.
        return (
            stored.count == known.count
            and stored.newest.mod_revision == known.newest.mod_revision
            and await self._key_at(known.newest.key, known.revision) == known.newest
        )

    async def _key_at(self, key: bytes, revision: int) -> pb.KeyValue | None:
        answer = await self._calls.unary(RANGE, pb.RangeRequest(key=key, revision=revision))
        return answer.kvs[0] if answer.kvs else None

    async def _take_summary(self, revision: int, *, is_local: bool) -> None:
        if self._recheck is None and not self._calls.pinned:  # a pinned watch does not resume
            limit = min(SUMMARY_SECONDS, self._calls.timeout / 4)
            # For example, the watch begins in the future.
            with suppress(EtcdError, TimeoutError):
                async with asyncio.timeout(limit):
                    self.witness = await self._summary_at(revision, is_local=is_local)

    async def _summary_at(self, revision: int, *, is_local: bool = False) -> RangeSummary:
        method = RANGE_LOCAL if is_local else RANGE
        request = pb.RangeRequest(
            key=self._key,
            range_end=self._range_end,
            revision=revision,
            serializable=is_local,
            count_only=bool(self._range_end),
        )
        answer = await self._calls.unary(method, request)
        if request.count_only and 0 < answer.count <= MOST_SORTED:
            if answer.count > FEW_KEYS:
                request.count_only, request.limit = False, SIZE_SAMPLE
                sample = (await self._calls.unary(method, request)).kvs
                size = sum(len(each.value) for each in sample)
                if size * answer.count > MOST_SORTED_BYTES * len(sample):
                    return RangeSummary(revision, answer.count, None)
            request.count_only, request.limit = False, 1
            set_order(request, SortBy.MOD_REVISION, True)
            answer = await self._calls.unary(method, request)
        return RangeSummary(revision, answer.count, answer.kvs[0] if answer.kvs else None)


def restored(evidence: str) -> Compacted:
    return Compacted(WATCH.name, f"The cluster was restored: {evidence}.", remedy=READ_AGAIN)
