"""Writes a snapshot from sorted items, in the memory of a few pages.

Leaves are written as the items arrive, and branches as they fill. The meta pages lie first but are
known last, so the checksum needs a second reading of the file. No page is free, but there is
an empty freelist: etcd before 3.3 needs one.
"""

import hashlib
import os
import struct
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from itertools import chain, islice
from pathlib import Path
from typing import BinaryIO

from etcdpilot.libs.durable_files import rename_durably, sync
from etcdpilot.libs.snapshot import bbolt

Item = tuple[bytes, bytes]  # key, value
Child = tuple[bytes, int]  # the first key below a page, and its number
ByteCounter = Callable[[int], None]  # gets the size of each piece of a pass

PAGE_SIZE = 4096
META_PAGE, FREELIST = 4, 0x10
LEAF_ELEMENT, BRANCH_ELEMENT = struct.Struct("<4I"), struct.Struct("<IIQ")
CHILDREN = 118  # with the names of records, one more still fits into a page


def uncounted(_size: int) -> None:
    return


def unfinished_path(path: Path) -> Path:
    """Where `path` is written first. The next run deletes what a killed one has left there, so no
    file of the user may have this name: `.partial` alone is how downloads end."""
    return path.with_name(f"{path.name}.etcdpilot-partial")


def fill_snapshot(path: Path, buckets: Mapping[bytes, Iterable[Item]]) -> None:
    """Write into an empty temporary file, which need not survive a crash."""
    with path.open("r+b", buffering=1 << 20) as file:
        PageWriter(file, uncounted).write_database(buckets)
        file.seek(0)
        file.write(hashlib.file_digest(file, "sha256").digest())  # type: ignore[call-overload]


def write_snapshot(
    path: Path,
    buckets: Mapping[bytes, Iterable[Item]],
    *,
    with_checksum: bool = True,
    count: ByteCounter = uncounted,
) -> None:
    """Create `path`, completely or not at all. FileExistsError if it exists; ValueError if the keys
    of a bucket do not ascend."""
    partial = unfinished_path(path)
    partial.unlink(missing_ok=True)
    handle = os.open(partial, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    try:
        with os.fdopen(handle, "r+b", buffering=1 << 20) as file, ThreadPoolExecutor(1) as thread:
            PageWriter(file, count).write_database(buckets)
            file.flush()
            syncing = thread.submit(sync, partial)  # the disk works while the file is hashed
            if with_checksum:
                file.seek(0)
                file.write(hashlib.file_digest(file, "sha256").digest())  # type: ignore[call-overload]
            syncing.result()
        if os.path.lexists(path):
            raise FileExistsError(path)
        rename_durably(partial, path)
    finally:
        partial.unlink(missing_ok=True)


class PageWriter:
    """Appends pages to a file. `pages` is the number of the next one."""

    def __init__(
        self,
        file: BinaryIO,
        count: ByteCounter = uncounted,
        *,
        pages: int = 2,
        page_size: int = PAGE_SIZE,
    ) -> None:
        self._file, self._count = file, count
        self.pages, self.page_size = pages, page_size

    def write_database(self, buckets: Mapping[bytes, Iterable[Item]]) -> None:
        self._file.seek(2 * self.page_size)
        freelist = self.append(page_of(self.pages, FREELIST, 0, b"", self.page_size))
        roots = [(name, bbolt.BUCKET.pack(self.tree(buckets[name]), 0)) for name in sorted(buckets)]
        root = self.tree(roots, bbolt.BUCKET_FLAG)
        self._file.seek(0)
        for number in (0, 1):
            self._file.write(
                meta_page(number, bbolt.Meta(self.page_size, root, self.pages, number, freelist))
            )

    def tree(self, items: Iterable[Item], flags: int = 0) -> int:
        """Returns its root."""
        level = self._leaves(items, flags)
        while len(first := list(islice(level, 2))) > 1:
            level = self._branches(chain(first, level))
        return first[0][1]

    def _leaves(self, items: Iterable[Item], flags: int) -> Iterator[Child]:
        """A leaf grows into further pages until at most an eighth of it is unused."""
        leaf: list[Item] = []
        used, previous, page_size = bbolt.PAGE.size, b"", self.page_size
        for item in items:
            key, value = item
            if key <= previous:
                raise ValueError(f"the key {key!r} does not sort after {previous!r}")
            needed, free = LEAF_ELEMENT.size + len(key) + len(value), -used % page_size
            if needed > free and 8 * free <= used + free:
                yield self.leaf(leaf, flags)
                leaf, used = [], bbolt.PAGE.size
            leaf.append(item)
            used, previous = used + needed, key
        yield self.leaf(leaf, flags)

    def _branches(self, children: Iterable[Child]) -> Iterator[Child]:
        """Each gets at least two children. With one, etcd starts, but panics in a compaction."""
        waiting: list[Child] = []
        for child in children:
            waiting.append(child)
            if len(waiting) == CHILDREN + 2:
                yield self.branch(waiting[:CHILDREN])
                del waiting[:CHILDREN]
        yield self.branch(waiting)

    def leaf(self, items: list[Item], flags: int = 0) -> Child:
        elements, position = [], LEAF_ELEMENT.size * len(items)
        for key, value in items:
            elements.append(LEAF_ELEMENT.pack(flags, position, len(key), len(value)))
            position += len(key) + len(value) - LEAF_ELEMENT.size
        content = b"".join((*elements, *chain.from_iterable(items)))
        page = page_of(self.pages, bbolt.LEAF, len(items), content, self.page_size)
        return items[0][0] if items else b"", self.append(page)

    def branch(self, children: list[Child]) -> Child:
        elements, position = [], BRANCH_ELEMENT.size * len(children)
        for key, child in children:
            elements.append(BRANCH_ELEMENT.pack(position, len(key), child))
            position += len(key) - BRANCH_ELEMENT.size
        content = b"".join((*elements, *(key for key, _ in children)))
        page = page_of(self.pages, bbolt.BRANCH, len(children), content, self.page_size)
        return children[0][0], self.append(page)

    def append(self, page: bytes) -> int:
        number = self.pages
        self._file.write(page)
        self._count(len(page))
        self.pages += len(page) // self.page_size
        return number


def page_of(number: int, kind: int, count: int, content: bytes, page_size: int) -> bytes:
    used = bbolt.PAGE.size + len(content)
    header = bbolt.PAGE.pack(number, kind, count, (used - 1) // page_size)
    return b"".join((header, content, bytes(-used % page_size)))


def meta_page(number: int, meta: bbolt.Meta) -> bytes:
    state = (meta.root, 0, meta.freelist, meta.high_water, meta.transaction)
    fields = bbolt.META.pack(bbolt.MAGIC, bbolt.VERSION, meta.page_size, 0, *state, 0)
    body = fields[:-8] + struct.pack("<Q", bbolt.fnv1a(fields[:-8]))
    return (bbolt.PAGE.pack(number, META_PAGE, 0, 0) + body).ljust(meta.page_size, b"\0")
