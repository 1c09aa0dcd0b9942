"""Looks at keys: present, past, as they change, as an export."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from itertools import batched
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api.range_pages import FIRST_PAGE, Pager
from etcdpilot.etcd.call_errors import Compacted
from etcdpilot.etcd.keys import key_range
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.etcd.answers import Header, WatchEvent
from etcdpilot.model.reports.progress import DownloadProgress, report

if TYPE_CHECKING:
    from etcdpilot.backups.export_lines import ExportPart
    from etcdpilot.etcd.core_client import CoreClient
    from etcdpilot.features.keys.arguments import KeyCluster
    from etcdpilot.features.keys.key_size_tree import Branch

LEASES_AT_ONCE = 64


class KeySelection(Struct, frozen=True):
    """`revision` 0 is the present one, `limit` 0 is all."""

    key: bytes
    prefix: bool = False
    revision: int = 0
    limit: int = 0
    keys_only: bool = False


class KeyPage(Struct, frozen=True):
    """`count` is how many keys there are, whatever the limit."""

    header: Header
    count: int
    pages: AsyncIterator[tuple[KeyValue, ...]]


class CompactedGap(Struct, frozen=True):
    """Changes from one revision up to, not including, the other are compacted, so they
    are unknown."""

    since: int
    until: int


async def get(client: CoreClient, wanted: KeySelection) -> KeyPage:
    """One state of the store, read a few megabytes at a time."""
    if not wanted.prefix or wanted.limit:
        answer = await client.kv.range(
            wanted.key,
            prefix=wanted.prefix,
            revision=wanted.revision,
            limit=wanted.limit,
            keys_only=wanted.keys_only,
        )
        return KeyPage(answer.header, answer.count, one_page(answer.kvs))
    answer = await client.kv.range(
        wanted.key, prefix=True, revision=wanted.revision, count_only=True
    )
    at = wanted.revision or answer.header.revision
    return KeyPage(
        answer.header,
        answer.count,
        client.kv.pages(wanted.key, revision=at, keys_only=wanted.keys_only),
    )


@asynccontextmanager
async def keys_in_etcd(where: KeyCluster, wanted: KeySelection) -> AsyncIterator[KeyPage]:
    async with where.client() as client:
        yield await get(client, wanted)


async def one_page(kvs: tuple[KeyValue, ...]) -> AsyncIterator[tuple[KeyValue, ...]]:
    yield kvs


async def tree(client: CoreClient, prefix: bytes, depth: int) -> Branch:
    """Counts and sizes below a prefix, `depth` parts deep."""
    from etcdpilot.features.keys.key_size_tree import Branch
    from etcdpilot.observing.probes import snapshot_keys

    first = await client.kv.range(prefix, prefix=True, limit=FIRST_PAGE)
    what, revision = "reading the keys", first.header.revision
    try:
        with suppress(*snapshot_keys.USE_RANGE_READS):
            status = await client.maintenance.status() if first.more else None
            if status and snapshot_keys.prefers_snapshot(status, prefix, first):
                root = Branch()
                sent = client.maintenance.snapshot()
                sizes = snapshot_keys.measured_keys(sent, prefix, revision, first, size_of, what)
                async for keys, measured in sizes:
                    root.add_keys(keys, measured, prefix, depth)
                return root
        root = Branch()
        async for page in client.ranges.pages(Pager(*key_range(prefix, True, b""))):
            kvs = page.kvs[:]
            keys = [kv.key for kv in kvs]
            lengths = [len(key) + len(kv.value) for key, kv in zip(keys, kvs, strict=True)]
            root.add_keys(keys, lengths, prefix, depth)
            if first.more and root.keys:
                report(DownloadProgress(what, root.size, root.size * first.count // root.keys))
        return root
    finally:
        report(None)


def size_of(kv: pb.KeyValue) -> int:
    return len(kv.key) + len(kv.value)


async def watch(
    client: CoreClient,
    wanted: KeySelection,
    *,
    previous: bool = False,
    begun: Callable[[], None] | None = None,
) -> AsyncIterator[WatchEvent | CompactedGap]:
    """Every change, whatever becomes of members; where some are compacted away, that is reported
    and the rest follows."""
    start = wanted.revision
    while True:
        watcher = client.watch(
            wanted.key, prefix=wanted.prefix, start_revision=start, previous=previous
        )
        try:
            async with watcher:
                if begun is not None:
                    begun()
                async for event in watcher:
                    yield event
        except Compacted as gone:
            lost_since = watcher.next_revision or start
            if gone.revision <= lost_since:  # etcd does not tell from where on it can
                raise
            yield CompactedGap(lost_since, gone.revision)
            start = gone.revision


async def export(client: CoreClient, prefix: bytes, revision: int = 0) -> AsyncIterator[ExportPart]:
    """The lines of an export: one state of the store, in the order of bytes."""
    from etcdpilot.backups.export_lines import End, Head, LeaseLine

    counted = await client.kv.range(prefix, prefix=True, revision=revision, count_only=True)
    revision = revision or counted.header.revision
    yield Head(prefix, revision, counted.count)
    leases, keys = {0}, 0
    async for page in client.kv.pages(prefix, revision=revision):
        new = sorted({kv.lease for kv in page} - leases)
        leases.update(new)
        for some in batched(new, LEASES_AT_ONCE, strict=False):
            times = await asyncio.gather(*map(client.leases.time_to_live, some))
            for lease, time in zip(some, times, strict=True):
                yield LeaseLine(lease, time.granted_ttl)
        keys += len(page)
        yield page
    yield End(keys)


async def pairs_below(
    client: CoreClient, prefix: bytes
) -> AsyncIterator[list[tuple[bytes, bytes]]]:
    """Pages of keys without the prefix, and their values, in the order of bytes."""
    async for page in client.ranges.pages(Pager(*key_range(prefix, True, b""))):
        yield [(kv.key.removeprefix(prefix), kv.value) for kv in page.kvs]
