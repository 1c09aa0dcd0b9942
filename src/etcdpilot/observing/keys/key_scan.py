"""Reads all keys, a page at a time: what takes the space, which leases have no key, and which
objects Kubernetes cannot decode. Changes nothing."""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from copy import replace
from functools import lru_cache
from itertools import islice
from typing import TYPE_CHECKING

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api import responses
from etcdpilot.etcd.api.range_pages import Pager
from etcdpilot.etcd.errors import Compacted, Denied, Unsupported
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
    from etcdpilot.etcd.client import CoreClient

SECONDS = 30.0  # for one request
AT_ONCE = 32
SAMPLED_LEASES = 20
TRIED_REVISIONS = 5  # of a damaged key
# bbolt fills its pages to 90 %, and puts at least two records on each.
PAGE, FILLED, RECORD_OVERHEAD = 4096, 0.9, 55
EXACT_FROM = 64 * 1024  # bytes of history from which etcd is asked how much of it is left


async def look_at_contents(client: CoreClient, *, only_sizes: bool) -> Known[Contents] | Unknown:
    try:
        return Known(await scan(client, only_sizes=only_sizes))
    except Denied:
        return Unknown("this user may not read all keys")
    except ClusterFailed as error:
        return Unknown(cause_of(error))


async def scan(
    client: CoreClient,
    *,
    only_sizes: bool,
    since: int = 0,
    visit: Callable[[KeyValue, int], None] | None = None,
) -> Contents:
    """Read all keys, and count their history from `since`, or else from the last compaction.

    `visit` gets each key, and the bytes that it takes.
    """
    # The leases come first: one that is granted during the scan would seem to have no key.
    leases = None if only_sizes else await lease_ids(client)
    granted = len(leases or ())
    tree, search, oldest = PrefixTree(), DamageSearch(), since or await oldest_revision(client)
    async for page in all_pages(client):
        for kv, records in zip(page, await kept_records(client, page, oldest), strict=True):
            stored = stored_bytes(kv)
            tree.add(kv.key, stored, records, records * stored)
            if visit:
                visit(kv, stored)
            if leases:
                leases.discard(kv.lease)
            if not only_sizes:
                search.add(kv)
    damaged = search.found()
    return Contents(
        tree.sizes(),
        tuple([await with_good_revision(client, each) for each in damaged.first]),
        damaged.count,
        None if leases is None else await lease_count(client, granted, leases),
    )


async def all_pages(client: CoreClient) -> AsyncIterator[tuple[KeyValue, ...]]:
    pager = Pager(END_OF_KEYS, END_OF_KEYS)
    async for page in client.ranges.pages(pager, outlasts_compactions=True, timeout=SECONDS):
        yield responses.key_values(page.kvs)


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
