"""Groups keys by prefixes that are deep enough to say what takes the space: `/registry/events/`,
not `/registry/`."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from msgspec import Struct

PART = re.compile(rb"/?[^/:]*+[/:]")
DEEPEST = 12
# Shares of all bytes. A smaller prefix is part of its parent, which limits the memory.
SMALLEST = 0.001
WORTH_DIVIDING = 0.1
# A single key is named if it takes this share, and this many bytes.
LARGE_KEY_SHARE, LARGE_KEY_BYTES = 0.1, 64 * 1024


class PrefixSize(Struct, frozen=True):
    """The content below one prefix. `records` and `record_bytes` count the history too.

    `is_rest`: without the longer prefixes that are listed too. `is_key`: exactly this key.
    """

    prefix: bytes
    keys: int
    live_bytes: int
    records: int
    record_bytes: int
    is_rest: bool = False
    is_key: bool = False


@dataclass(slots=True)
class PrefixTally:
    """`parts`: the largest folders and keys in it. `folders`: how many it has in all."""

    prefix: bytes
    keys: int = 0
    live_bytes: int = 0
    records: int = 0
    record_bytes: int = 0
    is_key: bool = False
    folders: int = 0
    parts: list[PrefixTally] = field(default_factory=list)

    def count(self, other: PrefixTally, times: int = 1) -> None:
        self.keys += times * other.keys
        self.live_bytes += times * other.live_bytes
        self.records += times * other.records
        self.record_bytes += times * other.record_bytes

    def as_size(self, *, is_rest: bool = False) -> PrefixSize:
        numbers = (self.keys, self.live_bytes, self.records, self.record_bytes)
        return PrefixSize(self.prefix, *numbers, is_rest, self.is_key)


class PrefixTree:
    """Takes keys in their order. It keeps the folders of the last key, and those that were large
    when they ended, so its memory does not depend on the number of keys."""

    def __init__(self) -> None:
        self._open = [PrefixTally(b"")]
        self._total = 0

    def add(self, key: bytes, live_bytes: int, records: int, record_bytes: int) -> None:
        """`live_bytes` is 0 for a key that exists only in the history."""
        while not key.startswith(self._open[-1].prefix):
            self._close()
        while len(self._open) <= DEEPEST and (part := PART.match(key, len(self._open[-1].prefix))):
            self._open[-1].folders += 1
            self._open.append(PrefixTally(key[: part.end()]))
        self._total += record_bytes
        if record_bytes >= LARGE_KEY_BYTES:
            keys = int(live_bytes > 0)
            self._take(PrefixTally(key, keys, live_bytes, records, record_bytes, is_key=True))
            return
        folder = self._open[-1]  # a small key is never named, so it needs no tally of its own
        folder.keys += live_bytes > 0
        folder.live_bytes += live_bytes
        folder.records += records
        folder.record_bytes += record_bytes

    def sizes(self) -> tuple[PrefixSize, ...]:
        """Each key is in exactly one of them. The largest first."""
        while len(self._open) > 1:
            self._close()
        found = self._rows(self._open[0], is_divided=True, depth=0)
        return tuple(sorted(found, key=lambda each: (-each.record_bytes, each.prefix)))

    def _close(self) -> None:
        self._take(self._open.pop())

    def _take(self, part: PrefixTally) -> None:
        folder = self._open[-1]
        folder.count(part)
        if self._stands_out(part):
            folder.parts.append(part)

    def _stands_out(self, part: PrefixTally) -> bool:
        if part.is_key:
            return part.record_bytes >= max(LARGE_KEY_BYTES, LARGE_KEY_SHARE * self._total)
        return part.record_bytes >= SMALLEST * self._total

    def _rows(self, folder: PrefixTally, *, is_divided: bool, depth: int) -> Iterator[PrefixSize]:
        parts = list(filter(self._stands_out, folder.parts)) if is_divided else []
        rest = PrefixTally(folder.prefix, is_key=folder.is_key)
        rest.count(folder)
        for part in parts:
            rest.count(part, -1)
            is_top = depth == 0 or folder.folders == 1
            divided = self._says_too_little(part, is_top=is_top)
            yield from self._rows(part, is_divided=divided, depth=depth + 1)
        if rest.records:
            yield rest.as_size(is_rest=bool(parts))

    def _says_too_little(self, folder: PrefixTally, *, is_top: bool) -> bool:
        """If one part has most of its bytes, or if it is the top folder of most keys."""
        parts = list(filter(self._stands_out, folder.parts))
        if folder.record_bytes < WORTH_DIVIDING * self._total:
            return False
        if any(2 * part.record_bytes >= folder.record_bytes for part in parts):
            return True
        has_groups = any(part.records > 1 for part in parts)
        return is_top and has_groups and 2 * folder.record_bytes >= self._total
