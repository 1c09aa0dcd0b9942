"""Reads a damaged bbolt file: walks its trees around bad pages, and finds pages outside of them."""

import os
import stat
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from etcdpilot.libs.salvage.results import Unsalvageable
from etcdpilot.libs.snapshot.bbolt import (
    BRANCH,
    BUCKET,
    BUCKET_FLAG,
    DEEPEST,
    LEAF,
    PAGE,
    PAGE_SIZES,
    Bucket,
    Corrupt,
    Meta,
    branch_items,
    inline_leaf,
    meta_in,
)
from etcdpilot.libs.snapshot.writer import FREELIST, LEAF_ELEMENT, ByteCounter, uncounted

LARGEST_PAGE = 256 << 20  # with its overflow; a request has 1.5 MiB by default


class PlacedLeaf(NamedTuple):
    """`offset` is that of `data` in the file; negative for an inline leaf."""

    number: int
    offset: int
    data: bytes
    spans: list[tuple[int, int, int]]  # where each key begins, its value begins, and that ends
    flags: set[int]

    def items(self) -> list[tuple[bytes, bytes]]:
        return [(self.data[start:at], self.data[at:end]) for start, at, end in self.spans]

    def key(self, place: int) -> bytes:
        start, end, _ = self.spans[place]
        return self.data[start:end]


class BadPage(NamedTuple):
    """`first`: the first key that was below it; empty for a root."""

    number: int
    first: bytes


class DamagedFile:
    """OSError if it cannot be opened. A block that the disk cannot read is a bad page. `metas` has
    the valid meta pages, the newest first."""

    def __init__(self, path: Path) -> None:
        self.descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK)
        status = os.fstat(self.descriptor)
        if not stat.S_ISREG(status.st_mode):
            self.close()
            raise Unsalvageable(f"{path} is not a regular file")
        self.size = status.st_size
        self.count: ByteCounter = uncounted  # of the pages that are read
        self.page_size = max(PAGE_SIZES, key=self._signs_of)
        self.metas = sorted(self._metas(self.page_size), key=lambda each: -each.transaction)

    def close(self) -> None:
        os.close(self.descriptor)

    def kind_of(self, number: int) -> int:
        """0 if no page with this number begins there."""
        return kind_in(self._bytes(number * self.page_size, PAGE.size), 0, number)

    def bucket_leaves(self, bucket: Bucket) -> Iterator[PlacedLeaf | BadPage]:
        if bucket.root:
            yield from self.walk(bucket.root)
            return
        try:
            yield leaf_in(0, -1, bucket.inline, inline_leaf(bucket).count, BUCKET.size + PAGE.size)
        except Corrupt:
            yield BadPage(0, b"")

    def walk(
        self, number: int, first: bytes = b"", limit: bytes | None = None, depth: int = 0
    ) -> Iterator[PlacedLeaf | BadPage]:
        """In the order of the keys. A page must begin with the key that its parent has for it, and
        end before the next one. That finds outdated pages too, and lets no page count twice."""
        try:
            data, kind, count = self._page(number)
            if kind == LEAF:
                leaf = leaf_in(number, number * self.page_size, data, count)
                require_bounds([leaf.key(0), leaf.key(-1)] if count else [], first, limit)
                yield leaf
                return
            children = branch_items(data, count, number)
            keys = [key for key, _ in children]
            require_bounds(keys, first, limit)
            if depth >= DEEPEST or not keys or any(a >= b for a, b in pairwise([b"", *keys])):
                raise Corrupt(f"page {number} is not a branch")
        except Corrupt:
            yield BadPage(number, first)
            return
        for (key, child), following in zip(children, [*keys[1:], limit], strict=True):
            yield from self.walk(child, key, following, depth + 1)

    def heads(self, used: bytearray | None = None) -> Iterator[tuple[int, int, bool]]:
        """Number and kind of every leaf and branch in the file, and whether it has buckets.
        Pages that are marked in `used` are left out."""
        used, number = used or bytearray(self.size // self.page_size), -1
        while (number := used.find(0, number + 1)) >= 0:
            head = self._bytes(number * self.page_size, PAGE.size + 1)
            if (kind := kind_in(head, 0, number)) in (BRANCH, LEAF):
                yield number, kind, head[PAGE.size :] == bytes([BUCKET_FLAG])

    def first_key_below(self, branch: int) -> bytes:
        try:
            return branch_items(self._bytes(branch * self.page_size, self.page_size), 1, branch)[0][
                0
            ]
        except Corrupt:
            return b""

    def loose_leaf(self, number: int) -> PlacedLeaf | None:
        """A leaf that may have been freed. If its overflow pages were used again, the first of
        those has a header."""
        try:
            data, _, count = self._page(number)
            further = range(1, len(data) // self.page_size)
            if any(kind_in(data, each * self.page_size, number + each) for each in further):
                return None
            return leaf_in(number, number * self.page_size, data, count)
        except Corrupt:
            return None

    def _page(self, number: int) -> tuple[bytes, int, int]:
        size = self.page_size
        head = self._bytes(number * size, PAGE.size) if 2 <= number < self.size // size else b""
        identity, kind, count, overflow = PAGE.unpack(head.ljust(PAGE.size, b"\0"))
        if identity != number or kind not in (BRANCH, LEAF) or overflow * size > LARGEST_PAGE:
            raise Corrupt(f"page {number} is neither branch nor leaf")
        self.count((overflow + 1) * size)
        return self._bytes(number * size, (overflow + 1) * size), kind, count

    def _metas(self, size: int) -> list[Meta]:
        metas = (meta_in(self._bytes(number * size, size), size) for number in (0, 1))
        return list(filter(None, metas))

    def _signs_of(self, size: int) -> tuple[bool, int]:
        """That this is the size of a page. A meta page names it; else pages have their numbers."""
        step = max(1, self.size // size // 200)
        numbers = range(2, self.size // size, step)
        heads = sum(bool(kind_in(self._bytes(n * size, PAGE.size), 0, n)) for n in numbers)
        return bool(self._metas(size)), heads

    def _bytes(self, offset: int, length: int) -> bytes:
        try:
            return os.pread(self.descriptor, length, offset) if offset < self.size else b""
        except OSError:
            return b""


def kind_in(data: bytes, at: int, number: int) -> int:
    if len(data) < at + PAGE.size:
        return 0
    identity, kind, _, _ = PAGE.unpack_from(data, at)
    return int(kind) if identity == number and kind in (BRANCH, LEAF, FREELIST) else 0


def leaf_in(number: int, offset: int, data: bytes, count: int, base: int = PAGE.size) -> PlacedLeaf:
    """Stricter than `bbolt.Leaf`: the items must follow the elements as one run, as bbolt writes
    them."""
    spans, flags, end = [], set(), base + LEAF_ELEMENT.size * count
    elements = LEAF_ELEMENT.iter_unpack(data[base:end]) if end <= len(data) else ()
    for flag, position, key_size, value_size in elements:
        if base + position != end:
            raise Corrupt(f"the items of page {number} do not follow each other")
        span = (end, end + key_size, end + key_size + value_size)
        spans.append(span)
        flags.add(flag)
        base, end = base + LEAF_ELEMENT.size, span[2]
    if end > len(data):
        raise Corrupt(f"an item of page {number} lies outside of it")
    return PlacedLeaf(number, offset, data, spans, flags)


def require_bounds(keys: list[bytes], first: bytes, limit: bytes | None) -> None:
    if (first and keys[:1] != [first]) or (limit is not None and keys and keys[-1] >= limit):
        raise Corrupt("a page does not have the keys that its parent says")
