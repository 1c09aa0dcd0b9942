"""Measures what a compaction would leave: the keys of its revision, and all later changes.

The present keys do not show that. Their values may have been larger, and others may be deleted.
"""

import asyncio
from contextlib import aclosing

from etcdpilot.etcd.call_errors import EtcdError
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.keys import END_OF_KEYS
from etcdpilot.etcd.recipes.all_changes import answers_from
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.etcd.answers import RangeResult
from etcdpilot.model.reports.scanned_keys import Contents
from etcdpilot.observing.keys.key_scan import SECONDS, KeyScan, stored_bytes

CHEAP_BYTES = 64 * 2**20  # for etcd to load, and for us to read
STEP = 125  # revisions, of up to 1.5 MiB each
MASS_DELETION = 10_000  # keys; etcd needs seconds to send such a revision to a watcher
WATCH_SECONDS = 5.0


async def estimate_compaction(
    client: CoreClient, revision: int, in_use: int
) -> tuple[Contents, int]:
    """Return the present keys, and the bytes that a compaction at this revision leaves."""
    older = 0  # bytes of the keys that existed then

    def add_if_older(kv: KeyValue, stored: int) -> None:
        nonlocal older
        if kv.create_revision <= revision:
            older += stored

    contents = await KeyScan(only_sizes=True, oldest=revision, visit=add_if_older).finish(client)
    by_versions = sum(each.record_bytes for each in contents.prefixes)
    if revision <= 1:  # it would drop nothing
        return contents, by_versions
    now, then = await count_at(client, 0), await count_at(client, revision)
    if then.count > now.count or older < CHEAP_BYTES:
        older = await bytes_at(client, revision)
    written = None
    if then.count - now.count < MASS_DELETION:
        written = await written_after(client, revision, now.header.revision, in_use)
    if written is None:
        return contents, max(older, by_versions)
    return contents, max(older + written, contents.live_bytes)


async def count_at(client: CoreClient, revision: int) -> RangeResult:
    return await client.kv.range(
        END_OF_KEYS, range_end=END_OF_KEYS, revision=revision, count_only=True, timeout=SECONDS
    )


async def bytes_at(client: CoreClient, revision: int) -> int:
    total = 0
    pages = client.kv.pages(END_OF_KEYS, range_end=END_OF_KEYS, revision=revision, timeout=SECONDS)
    async for page in pages:
        total += sum(map(stored_bytes, page))
    return total


async def written_after(client: CoreClient, revision: int, now: int, in_use: int) -> int | None:
    """Return the bytes of the changes after a revision, or None if they cannot be watched.

    For a watch, etcd loads all changes since its start into memory. So in a large database this
    goes back in steps, and extrapolates as soon as the changes are large.
    """
    step = now - revision if in_use <= CHEAP_BYTES else STEP
    start, written = now, 0
    while start > revision:
        if written > CHEAP_BYTES:
            return written * (now - revision) // (now - start)
        end, start = start, max(revision, start - step)
        try:
            written += await asyncio.wait_for(watched_bytes(client, start + 1, end), WATCH_SECONDS)
        except EtcdError, TimeoutError:
            return None
    return written


async def watched_bytes(client: CoreClient, first: int, last: int) -> int:
    """Add up the changes of these revisions. One revision may arrive in several fragments."""
    total = 0
    async with aclosing(answers_from(client, first, fragments=True)) as answers:
        async for answer in answers:
            total += sum(stored_bytes(x.kv) for x in answer.events if x.kv.mod_revision <= last)
            reached = answer.events[-1].kv.mod_revision
            if reached > last or (reached == last and not answer.fragment):
                break
    return total
