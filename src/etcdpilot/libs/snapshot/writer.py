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
    def __init__(self, file: BinaryIO, count: ByteCounter = uncounted) -> None:
        self._file, self._pages, self._count = file, 2, count

    def write_database(self, buckets: Mapping[bytes, Iterable[Item]]) -> None:
        self._file.seek(2 * PAGE_SIZE)
        freelist = self._append(page_of(self._pages, FREELIST, [], (), 0))
        roots = [
            (name, bbolt.BUCKET.pack(self._tree(buckets[name]), 0)) for name in sorted(buckets)
        ]
        root = self._tree(roots, bbolt.BUCKET_FLAG)
        self._file.seek(0)
        for number in (0, 1):
            self._file.write(
                meta_page(number, bbolt.Meta(PAGE_SIZE, root, self._pages, number, freelist))
            )

    def _tree(self, items: Iterable[Item], flags: int = 0) -> int:
        """Returns its root."""
        level = self._leaves(items, flags)
        while len(first := list(islice(level, 2))) > 1:
            level = self._branches(chain(first, level))
        return first[0][1]

    def _leaves(self, items: Iterable[Item], flags: int) -> Iterator[Child]:
        """A leaf grows into further pages until at most an eighth of it is unused."""
        leaf: list[Item] = []
        used, previous = bbolt.PAGE.size, b""
        for item in items:
            key, value = item
            if key <= previous:
                raise ValueError(f"the key {key!r} does not sort after {previous!r}")
            needed, free = LEAF_ELEMENT.size + len(key) + len(value), -used % PAGE_SIZE
            if needed > free and 8 * free <= used + free:
                yield leaf[0][0], self._append(leaf_page(self._pages, leaf, flags))
                leaf, used = [], bbolt.PAGE.size
            leaf.append(item)
            used, previous = used + needed, key
        yield (leaf[0][0] if leaf else b"", self._append(leaf_page(self._pages, leaf, flags)))

    def _branches(self, children: Iterable[Child]) -> Iterator[Child]:
        """Each gets at least two children. With one, etcd starts, but panics in a compaction."""
        waiting: list[Child] = []
        for child in children:
            waiting.append(child)
            if len(waiting) == CHILDREN + 2:
                yield waiting[0][0], self._append(branch_page(self._pages, waiting[:CHILDREN]))
                del waiting[:CHILDREN]
        yield waiting[0][0], self._append(branch_page(self._pages, waiting))

    def _append(self, page: bytes) -> int:
        number = self._pages
        self._file.write(page)
        self._count(len(page))
        self._pages += len(page) // PAGE_SIZE
        return number


def leaf_page(number: int, items: list[Item], flags: int) -> bytes:
    elements, position = [], LEAF_ELEMENT.size * len(items)
    for key, value in items:
        elements.append(LEAF_ELEMENT.pack(flags, position, len(key), len(value)))
        position += len(key) + len(value) - LEAF_ELEMENT.size
    return page_of(number, bbolt.LEAF, elements, chain.from_iterable(items), position)


def branch_page(number: int, children: list[Child]) -> bytes:
    elements, position = [], BRANCH_ELEMENT.size * len(children)
    for key, child in children:
        elements.append(BRANCH_ELEMENT.pack(position, len(key), child))
        position += len(key) - BRANCH_ELEMENT.size
    return page_of(number, bbolt.BRANCH, elements, (key for key, _ in children), position)


def page_of(
    number: int, kind: int, elements: list[bytes], texts: Iterable[bytes], length: int
) -> bytes:
    """`length` is that of the texts."""
    used = bbolt.PAGE.size + LEAF_ELEMENT.size * len(elements) + length
    header = bbolt.PAGE.pack(number, kind, len(elements), (used - 1) // PAGE_SIZE)
    return b"".join((header, *elements, *texts, bytes(-used % PAGE_SIZE)))


def meta_page(number: int, meta: bbolt.Meta) -> bytes:
    state = (meta.root, 0, meta.freelist, meta.high_water, meta.transaction)
    fields = bbolt.META.pack(bbolt.MAGIC, bbolt.VERSION, meta.page_size, 0, *state, 0)
    body = fields[:-8] + struct.pack("<Q", bbolt.fnv1a(fields[:-8]))
    return (bbolt.PAGE.pack(number, META_PAGE, 0, 0) + body).ljust(meta.page_size, b"\0")
