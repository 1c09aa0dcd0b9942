"""Lists the keys below a prefix like a directory, with their sizes and a search by name, without
reading all of them.

etcd visits every key of a range to count it, even if it returns only the first ones: asking for
the next key after each folder would visit a million keys again and again. So what is left after a
folder is divided into ranges that do not overlap, until they are small.
"""

from __future__ import annotations

import asyncio
import re
import time
import unicodedata
from collections.abc import AsyncIterator, Awaitable, Iterator, Sequence
from itertools import batched, groupby
from typing import TYPE_CHECKING, NamedTuple

from msgspec import Struct

from etcdpilot.etcd.keys import END_OF_KEYS, prefix_end
from etcdpilot.hosts.concurrency import gather_all

if TYPE_CHECKING:
    from etcdpilot.etcd.api.kv import Kv
    from etcdpilot.etcd.core_client import CoreClient
    from etcdpilot.model.etcd.answers import RangeResult

MOST = 200  # rows of one page
SECONDS = 30.0
BUDGET_SECONDS = 3.0
PART = re.compile(rb"/*[^/]*/?", re.DOTALL)
FIRST, LAST = 0x2D, 0x7A  # bytes that are usual in keys: from `-` to `z`
CHEAP = 20_000  # keys that etcd may visit again and again

AT_ONCE, IN_ONE = 4, 20  # requests, and values in each
MOST_KEYS, MOST_BYTES = 2000, 16 * 2**20  # that are read: of a folder, and of all on a page


class Entry(Struct, frozen=True):
    """A key, or a folder with the number of keys in it. `path` is the whole key, or prefix."""

    path: bytes
    keys: int = 0

    @property
    def is_folder(self) -> bool:
        return self.keys > 0


class Level(Struct, frozen=True):
    """`more` is where the next page begins; empty at the end."""

    entries: tuple[Entry, ...]
    more: bytes = b""


async def list_level(
    kv: Kv, prefix: bytes, start: bytes = b"", most: int = MOST, seconds: float = BUDGET_SECONDS
) -> Level:
    """The entries below a prefix, from `start` on: `most` of them, or those that are found so many
    seconds after the first."""
    begin, end = max(start, prefix or b"\0"), end_of(prefix)
    found: list[Entry] = []
    first = 0.0
    answer = await page(kv, begin, end, most)
    async for entry in entries_in(kv, prefix, KeySpan(prefix, begin, end, answer), most):
        if len(found) == most or (found and time.monotonic() > first + seconds):
            return Level(tuple(found), entry.path)
        first = first or time.monotonic()
        found.append(entry)
    return Level(tuple(found))


class KeySpan(Struct, frozen=True):
    """The keys from `begin` to `end`, which all start with `base`, and the first of them."""

    base: bytes
    begin: bytes
    end: bytes
    answer: RangeResult


async def entries_in(kv: Kv, prefix: bytes, part: KeySpan, most: int) -> AsyncIterator[Entry]:
    answer = part.answer
    while answer.kvs:
        entries, following = entries_of(prefix, answer)
        last = entries.pop()
        for entry in entries:
            yield entry
        if not following:
            yield last
            return
        known = sum(entry.keys or 1 for entry in entries)
        if answer.count <= CHEAP:
            rest = await page(kv, following, part.end, most)
            yield counted(last, answer.count - known - rest.count)
            answer = rest
            continue
        parts = await parts_after(kv, last.path, following, part, most)
        yield counted(last, answer.count - known - sum(each.answer.count for each in parts))
        for each in parts:
            async for entry in entries_in(kv, prefix, each, most):
                yield entry
        return


def counted(entry: Entry, keys: int) -> Entry:
    return Entry(entry.path, max(entry.keys, keys)) if entry.is_folder else entry


async def parts_after(
    kv: Kv, path: bytes, following: bytes, part: KeySpan, most: int
) -> list[KeySpan]:
    """What is left of a part after an entry: first the keys that share most of its name, then those
    that share less. Large ones are divided by their next byte."""
    borders, begin = [], following
    for length in range(len(path) - 1, len(part.base) - 1, -1):
        end = end_of(path[:length]) if length > len(part.base) else part.end
        if begin != end:
            borders.append((path[:length], begin, end))
        begin = end
    found = []
    for each in await ask_parts(kv, borders, most):
        if each.answer.count > CHEAP:
            found += await ask_parts(kv, list(divided(each)), most)
        else:
            found.append(each)
    return found


async def ask_parts(kv: Kv, borders: list[tuple[bytes, bytes, bytes]], most: int) -> list[KeySpan]:
    """Without those that are empty."""
    answers = await asyncio.gather(*(page(kv, begin, end, most) for _, begin, end in borders))
    parts = (KeySpan(*border, answer) for border, answer in zip(borders, answers, strict=True))
    return [part for part in parts if part.answer.kvs]


def divided(part: KeySpan) -> Iterator[tuple[bytes, bytes, bytes]]:
    """A part for each usual byte after its base, and for those between."""
    begin = part.begin
    for byte in range(FIRST, LAST + 2):
        end = part.base + bytes([byte])
        if end > begin and (not part.end or end < part.end):
            yield common(part.base, begin, end), begin, end
            begin = end
    yield common(part.base, begin, part.end), begin, part.end


def common(base: bytes, begin: bytes, end: bytes) -> bytes:
    """The longer base of a range that has only one next byte."""
    longer = begin[: len(base) + 1]
    return longer if len(longer) > len(base) and end and end == end_of(longer) else base


async def page(kv: Kv, begin: bytes, end: bytes, most: int) -> RangeResult:
    return await kv.range(
        begin,
        range_end=end or b"\0",
        limit=most + 1,
        serializable=True,
        keys_only=True,
        timeout=SECONDS,
    )


def entries_of(prefix: bytes, answer: RangeResult) -> tuple[list[Entry], bytes]:
    """The entries of one answer, and from where on to ask for more. Folders are skipped, whatever
    is in them."""
    found: dict[bytes, int] = {}
    for each in answer.kvs:
        part = PART.match(each.key, len(prefix))
        path = prefix + (part[0] if part else b"")
        is_folder = path.endswith(b"/") and path != prefix
        found[path] = found.get(path, 0) + 1 if is_folder else 0
    entries = [Entry(path, keys) for path, keys in found.items()]
    if not answer.more:
        return entries, b""
    last = entries[-1]
    return entries, end_of(last.path) if last.is_folder else last.path + b"\0"


def end_of(prefix: bytes) -> bytes:
    """The first key after all that begin with the prefix; empty if there is none."""
    return prefix_end(prefix).removesuffix(END_OF_KEYS)


# Sizes of keys and folders, and a search by name. etcd tells no size without the value.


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
