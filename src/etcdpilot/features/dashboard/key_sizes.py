"""Sizes of keys and folders, and a search by name. etcd tells no size without the value."""

from __future__ import annotations

import asyncio
import time
import unicodedata
from collections.abc import Awaitable, Sequence
from itertools import batched, groupby
from typing import TYPE_CHECKING, NamedTuple

from etcdpilot.etcd.keys import prefix_end
from etcdpilot.features.dashboard.key_tree import (
    BUDGET_SECONDS,
    MOST,
    SECONDS,
    Entry,
    Level,
)
from etcdpilot.hosts.concurrency import gather_all

if TYPE_CHECKING:
    from etcdpilot.etcd.client import CoreClient

AT_ONCE, IN_ONE = 4, 20  # requests, and values in each
MOST_KEYS, MOST_BYTES = 2000, 16 * 2**20  # that are read: of a folder, and of all on a page


class KeyFacts(NamedTuple):
    """`size`: of the value, or of all values of a folder."""

    size: int
    revision: int = 0
    lease: int = 0
    stored: int = 0  # with names, as `kv ls` and the page of a backup count


async def facts_of(
    client: CoreClient, entries: Sequence[Entry], *, are_neighbours: bool = True
) -> dict[bytes, KeyFacts]:
    """By path. `are_neighbours`: no other key lies between the entries.

    A folder that is too large to be read whole is left out: a sample says nothing about it."""
    gate, found, bytes_left = asyncio.Semaphore(AT_ONCE), {}, MOST_BYTES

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
        nonlocal bytes_left
        values, stored, start, end = 0, 0, folder.path, prefix_end(folder.path)
        async with gate:
            while bytes_left > 0:
                answer = await client.kv.range(
                    start, range_end=end, limit=IN_ONE, serializable=True, timeout=SECONDS
                )
                read = sum(len(kv.key) + len(kv.value) for kv in answer.kvs)
                values += sum(len(kv.value) for kv in answer.kvs)
                stored, bytes_left = stored + read, bytes_left - read
                if not answer.more:
                    found[folder.path] = KeyFacts(values, stored=stored)
                    return
                start = answer.kvs[-1].key + b"\0"

    requests: list[Awaitable[None]] = []
    most = IN_ONE if are_neighbours else 1
    for are_folders, group in groupby(entries, lambda each: each.is_folder):
        if not are_folders:
            requests += map(of_keys, batched(group, most, strict=False))
    folders = [each for each in entries if 0 < each.keys <= MOST_KEYS]
    requests += map(of_folder, sorted(folders, key=lambda each: each.keys))
    await gather_all(*requests)
    return found


async def search(client: CoreClient, prefix: bytes, text: bytes, start: bytes) -> Level:
    """Keys below the prefix whose name contains the text, in either case. It pauses after a few
    seconds; `more` says where."""
    wanted, found, end = folded(text), list[Entry](), time.monotonic() + BUDGET_SECONDS
    begin, last = max(start, prefix or b"\0"), prefix_end(prefix)
    async for kv in client.kv.scan(begin, range_end=last, keys_only=True, timeout=SECONDS):
        if len(found) == MOST or (kv.key > begin and time.monotonic() > end):
            return Level(tuple(found), kv.key)
        if wanted in folded(kv.key):
            found.append(Entry(kv.key))
    return Level(tuple(found))


def folded(name: bytes) -> str:
    """Return a form that is the same for either case, and for both ways to write an accent."""
    return unicodedata.normalize("NFC", name.decode(errors="surrogateescape").casefold())
