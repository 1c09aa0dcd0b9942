"""Lists the keys below a prefix like a directory, without reading all of them.

etcd visits every key of a range to count it, even if it returns only the first ones: asking for
the next key after each folder would visit a million keys again and again. So what is left after a
folder is divided into ranges that do not overlap, until they are small.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import AsyncIterator, Iterator
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.etcd.keys import END_OF_KEYS, prefix_end

if TYPE_CHECKING:
    from etcdpilot.etcd.api.kv import Kv
    from etcdpilot.model.etcd.answers import RangeResult

MOST = 200  # rows of one page
SECONDS = 30.0
BUDGET_SECONDS = 3.0
PART = re.compile(rb"/*[^/]*/?", re.DOTALL)
FIRST, LAST = 0x2D, 0x7A  # bytes that are usual in keys: from `-` to `z`
CHEAP = 20_000  # keys that etcd may visit again and again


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
