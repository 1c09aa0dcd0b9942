"""Sizes of keys and folders, and a search by name. etcd tells no size without the value."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Sequence
from itertools import groupby
from typing import TYPE_CHECKING, NamedTuple

from etcdpilot.etcd.keys import prefix_end
from etcdpilot.features.dashboard.key_tree import (
    BUDGET_SECONDS,
    MOST,
    SECONDS,
    Entry,
    Level,
    list_level,
)
from etcdpilot.hosts.concurrency import gather_all

if TYPE_CHECKING:
    from etcdpilot.etcd.client import CoreClient

AT_ONCE, IN_ONE = 4, 20  # requests, and values in each
MOST_INNER = 60


class KeyFacts(NamedTuple):
    """`size`: of the value, or of all values of a folder. That of a large folder is estimated."""

    size: int
    revision: int = 0
    lease: int = 0
    is_estimate: bool = False
    stored: int = 0  # with names, as `kv ls` and the page of a backup count


async def facts_of(
    client: CoreClient,
    entries: Sequence[Entry],
    *,
    are_neighbours: bool = True,
    deeper: bool = True,
) -> dict[bytes, KeyFacts]:
    """By path. `are_neighbours`: no other key lies between the entries. `deeper`: the largest
    folders are estimated from their own folders, whose values may differ much."""
    gate, found = asyncio.Semaphore(AT_ONCE), {}
    by_keys = sorted(entries, key=lambda each: -each.keys)[:AT_ONCE]
    largest = [each for each in by_keys if deeper and each.keys > IN_ONE]

    async def of_keys(keys: Sequence[Entry]) -> None:
        end = keys[-1].path + b"\0"
        async with gate:
            answer = await client.kv.range(
                keys[0].path, range_end=end, limit=IN_ONE, serializable=True, timeout=SECONDS
            )
        for kv in answer.kvs:
            stored = len(kv.key) + len(kv.value)
            found[kv.key] = KeyFacts(len(kv.value), kv.mod_revision, kv.lease, stored=stored)

    async def of_folder(folder: Entry) -> None:
        async with gate:
            answer = await client.kv.range(
                folder.path, prefix=True, limit=IN_ONE, serializable=True, timeout=SECONDS
            )
        times = folder.keys / max(1, len(answer.kvs))
        values = sum(len(kv.value) for kv in answer.kvs) * times
        names = sum(len(kv.key) for kv in answer.kvs) * times
        if folder in largest:
            inner = await list_level(client.kv, folder.path, most=MOST_INNER, seconds=1)
            facts = await facts_of(client, inner.entries, deeper=False)
            times = folder.keys / max(1, sum(x.keys or 1 for x in inner.entries if x.path in facts))
            values = sum(each.size for each in facts.values()) * times
            names = sum(each.stored for each in facts.values()) * times - values
        found[folder.path] = KeyFacts(round(values), 0, 0, answer.more, round(values + names))

    requests: list[Awaitable[None]] = []
    most = IN_ONE if are_neighbours else 1
    for are_folders, group in groupby(entries, lambda each: each.is_folder):
        own = list(group)
        if are_folders:
            requests += map(of_folder, own)
        else:
            requests += [of_keys(own[at : at + most]) for at in range(0, len(own), most)]
    await gather_all(*requests)
    return found


async def search(client: CoreClient, prefix: bytes, text: bytes, start: bytes) -> Level:
    """Keys below the prefix whose name contains the text, in either case. It pauses after a few
    seconds; `more` says where."""
    wanted, found, end = text.lower(), list[Entry](), time.monotonic() + BUDGET_SECONDS
    begin, last = max(start, prefix or b"\0"), prefix_end(prefix)
    async for kv in client.kv.scan(begin, range_end=last, keys_only=True, timeout=SECONDS):
        if len(found) == MOST or (kv.key > begin and time.monotonic() > end):
            return Level(tuple(found), kv.key)
        if wanted in kv.key.lower():
            found.append(Entry(kv.key))
    return Level(tuple(found))
