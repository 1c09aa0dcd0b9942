"""Earlier values of a key, as far as etcd still has them."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from etcdpilot.etcd.call_errors import Compacted
from etcdpilot.etcd.keys import END_OF_KEYS
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.etcd.answers import EventType, WatchEvent, WatchProgress

if TYPE_CHECKING:
    from etcdpilot.etcd.api.watch import Watcher
    from etcdpilot.etcd.core_client import CoreClient

# How long the watch of a history must be quiet: etcd sends what is old every 100 ms.
QUIET_SECONDS, LONGEST_SECONDS = 0.35, 30.0


async def history(client: CoreClient, key: bytes) -> tuple[WatchEvent, ...]:
    """Every revision of a key that is still kept, oldest first; a delete is one too."""
    present = await client.kv.range(key)
    oldest = 1
    while True:
        try:
            now = present.kvs[0] if present.kvs else None
            events = await _changes(client, key, oldest, present.header.revision, now)
            break
        except Compacted as gone:
            if gone.revision <= oldest:
                raise
            oldest = gone.revision
    first = await _before(client, key, oldest)
    if first is not None and all(event.revision != first.mod_revision for event in events):
        events.insert(0, WatchEvent(EventType.PUT, first))
    return tuple(events)


async def oldest_revision(client: CoreClient) -> int:
    """The revision of the last compaction, or 1. It is searched with reads: a watch from revision 1
    would tell it too, but without a compaction etcd would load the whole history for it."""
    low, high = 1, (await client.kv.range(END_OF_KEYS, count_only=True)).header.revision
    while low < high:
        middle = (low + high) // 2
        try:
            await client.kv.range(END_OF_KEYS, revision=middle, count_only=True)
            high = middle
        except Compacted:
            low = middle + 1
    return low


async def _before(client: CoreClient, key: bytes, oldest: int) -> KeyValue | None:
    """What the key was at the oldest revision, which may have been written long before it."""
    if oldest <= 1:
        return None
    try:
        return await client.kv.get(key, revision=oldest)
    except Compacted:  # once more, meanwhile
        return None


async def _changes(
    client: CoreClient, key: bytes, oldest: int, until: int, now: KeyValue | None
) -> list[WatchEvent]:
    events: list[WatchEvent] = []
    async with (
        client.watch(key, start_revision=oldest, progress=True) as watcher,
        asyncio.timeout(LONGEST_SECONDS),
    ):
        quiet_since = asyncio.get_running_loop().time()
        while True:
            heard = await _heard(watcher)
            if isinstance(heard, WatchEvent) and heard.revision <= until:
                events.append(heard)
                quiet_since = asyncio.get_running_loop().time()
            if now is not None and events and events[-1].revision >= now.mod_revision:
                return events
            announced = isinstance(heard, WatchProgress) and heard.revision >= until
            beyond = isinstance(heard, WatchEvent) and heard.revision > until
            # 3.4 before 3.4.25 and 3.5 before 3.5.8 announce too early, so it must be quiet for a
            # while as well.
            if beyond or (
                announced and asyncio.get_running_loop().time() - quiet_since > QUIET_SECONDS
            ):
                return events


async def _heard(watcher: Watcher[WatchEvent | WatchProgress]) -> WatchEvent | WatchProgress | None:
    try:
        async with asyncio.timeout(0.1):
            return await anext(watcher)
    except TimeoutError:
        await watcher.request_progress()
        return None
