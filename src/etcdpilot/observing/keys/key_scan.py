"""Reads all keys, a page at a time: what takes the space, which leases have no key, and which
objects Kubernetes cannot decode. Changes nothing."""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from copy import replace
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import islice
from typing import TYPE_CHECKING

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api import responses
from etcdpilot.etcd.api.range_pages import Pager
from etcdpilot.etcd.call_errors import Compacted, Denied, Unsupported
from etcdpilot.etcd.keys import END_OF_KEYS
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.kubernetes.damage import DamagedObject, DamageSearch, can_be_decoded
from etcdpilot.libs.prefixes import PrefixTree
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.scanned_keys import Contents, LeaseCount, Undecodable
from etcdpilot.observing.keys.key_history import oldest_revision
from etcdpilot.observing.members.member_status import cause_of

if TYPE_CHECKING:
    from etcdpilot.etcd.core_client import CoreClient

SECONDS = 30.0  # for one request
AT_ONCE = 32
SAMPLED_LEASES = 20
TRIED_REVISIONS = 5  # of a damaged key
# bbolt fills its pages to 90 %, and puts at least two records on each.
PAGE, FILLED, RECORD_OVERHEAD = 4096, 0.9, 55
EXACT_FROM = 64 * 1024  # bytes of history from which etcd is asked how much of it is left


async def look_at_contents(client: CoreClient, begun: KeyScan) -> Known[Contents] | Unknown:
    try:
        return Known(await begun.finish(client))
    except Denied:
        return Unknown("this user may not read all keys")
    except ClusterFailed as error:
        return Unknown(cause_of(error))


async def scan(client: CoreClient, *, only_sizes: bool) -> Contents:
    return await KeyScan(only_sizes).finish(client)


@dataclass
class KeyScan:
    """Judges all keys, and counts their history from `oldest`, or else from the last compaction.

    `visit` gets each key, and the bytes that it takes.
    """

    only_sizes: bool
    oldest: int = 0
    visit: Callable[[KeyValue, int], None] | None = None
    _start: bytes | None = END_OF_KEYS  # of the keys that are left; None after the last
    _granted: int = 0
    _unused_leases: set[int] | None = None
    _tree: PrefixTree = field(default_factory=PrefixTree)
    _search: DamageSearch = field(default_factory=DamageSearch)

    async def offer(
        self, client: CoreClient, start: bytes, end: bytes, page: pb.RangeResponse
    ) -> None:
        """Take all keys of a range that another reader has got, if they are the next ones."""
        if start == self._start:
            with suppress(ClusterFailed):  # `finish` tries again
                if start == END_OF_KEYS:
                    await self._begin(client)
                await self._add(client, page)
                self._start = None if end == END_OF_KEYS else end

    async def finish(self, client: CoreClient) -> Contents:
        """Read the keys that are left, and return what all of them show."""
        if self._start == END_OF_KEYS:
            await self._begin(client)
        if self._start is not None:
            async for page in all_pages(client, self._start):
                await self._add(client, page)
        damaged, unused = self._search.found(), self._unused_leases
        return Contents(
            self._tree.sizes(),
            tuple([await with_good_revision(client, each) for each in damaged.first]),
            damaged.count,
            None if unused is None else await lease_count(client, self._granted, unused),
        )

    async def _begin(self, client: CoreClient) -> None:
        """List the leases first: one that is granted during the scan would seem to have no key."""
        self._unused_leases = None if self.only_sizes else await lease_ids(client)
        self._granted = len(self._unused_leases or ())
        self.oldest = self.oldest or await oldest_revision(client)

    async def _add(self, client: CoreClient, page: pb.RangeResponse) -> None:
        kvs = responses.key_values(page.kvs)
        for kv, records in zip(kvs, await kept_records(client, kvs, self.oldest), strict=True):
            stored = stored_bytes(kv)
            self._tree.add(kv.key, stored, records, records * stored)
            if self.visit:
                self.visit(kv, stored)
            if self._unused_leases:
                self._unused_leases.discard(kv.lease)
            if not self.only_sizes:
                self._search.add(kv)


def all_pages(client: CoreClient, start: bytes = END_OF_KEYS) -> AsyncIterator[pb.RangeResponse]:
    pager = Pager(start, END_OF_KEYS)
    return client.ranges.pages(pager, outlasts_compactions=True, timeout=SECONDS)


def stored_bytes(kv: KeyValue | pb.KeyValue) -> int:
    """About how much of the database one revision of this key takes."""
    return bytes_of_record(len(kv.key) + len(kv.value) + RECORD_OVERHEAD)


@lru_cache(PAGE)
def bytes_of_record(record: int) -> int:
    together = max(2, int(FILLED * PAGE / record))
    return math.ceil(together * record / PAGE) * PAGE // together


async def kept_records(client: CoreClient, page: tuple[KeyValue, ...], oldest: int) -> list[int]:
    """How many revisions of each key etcd has. A key's version counts its changes, also those that
    are compacted."""
    counts = [kv.version if kv.create_revision >= oldest else 1 for kv in page]
    unsure = [
        number
        for number, kv in enumerate(page)
        if kv.create_revision < oldest < kv.mod_revision
        and kv.version * stored_bytes(kv) >= EXACT_FROM
    ]

    async def count(number: int) -> None:
        kv = page[number]
        with suppress(Compacted):
            then = await client.kv.range(kv.key, revision=oldest, keys_only=True, timeout=SECONDS)
            counts[number] = kv.version - (then.kvs[0].version if then.kvs else 1) + 1

    for first in range(0, len(unsure), AT_ONCE):
        await asyncio.gather(*map(count, unsure[first : first + AT_ONCE]))
    return counts


async def lease_ids(client: CoreClient) -> set[int] | None:
    """None if this user may not list them, or this release cannot."""
    try:
        return set(await client.leases.list(timeout=SECONDS))
    except Denied, Unsupported:
        return None


async def lease_count(client: CoreClient, granted: int, unused: set[int]) -> LeaseCount:
    """Leases that have ended during the scan have lost their keys, and are not leaked."""
    unused &= await lease_ids(client) or set()
    sample = islice(unused, 0, None, max(1, math.ceil(len(unused) / SAMPLED_LEASES)))
    times = await asyncio.gather(
        *(client.leases.time_to_live(each, timeout=SECONDS) for each in sample)
    )
    ttls = sorted(each.granted_ttl for each in times if each.granted_ttl > 0)
    return LeaseCount(granted, len(unused), tuple(ttls))


async def with_good_revision(client: CoreClient, damaged: DamagedObject) -> Undecodable:
    kv = damaged.kv
    found = Undecodable(kv.key, damaged.why, kv.mod_revision, kv.lease)
    with suppress(Compacted):
        for _ in range(min(TRIED_REVISIONS, kv.version - 1)):
            # Not its own revision: that may be compacted, while the value is still kept.
            before = kv.mod_revision - 1
            older = await client.kv.get(kv.key, revision=before, timeout=SECONDS)
            if older is None:
                break
            if can_be_decoded(older):
                return replace(found, good_revision=before)
            kv = older
    return found
