"""Changes the small buckets of a database, and adds a record, without reading its other pages.

As in a transaction of bbolt, no page is overwritten: the changed ones are appended, and new meta
pages lead to them. So the result can be sent while the old file is read, and needs no room here.
"""

import hashlib
import struct
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from io import BytesIO
from pathlib import Path

from etcdpilot.libs.snapshot import bbolt
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.mvcc import KEYS, key_bucket
from etcdpilot.libs.snapshot.writer import FREELIST, Item, PageWriter, meta_page, page_of

PIECE = 1 << 20
MANY_FREE = 0xFFFF  # as the count of a freelist: the real one comes first in the list


@dataclass(frozen=True)
class PatchedFile:
    """Is the first `kept` bytes of `base`, with `head` in place of their beginning, and `tail`."""

    base: Path
    kept: int
    head: bytes = b""
    tail: bytes = b""
    sha256: str = ""  # that all of `base` must have, if it is known

    @property
    def size(self) -> int:
        return self.kept + len(self.tail)

    def pieces(self) -> Iterator[bytes]:
        """Yield its content. If `base` has changed, raise Corrupt before the last piece."""
        digest = hashlib.sha256()
        with self.base.open("rb") as file, ThreadPoolExecutor(1) as thread:
            digest.update(file.read(len(self.head)))
            waiting = self.head
            while piece := file.read(min(PIECE, self.kept - file.tell())):
                hashing = thread.submit(digest.update, piece if self.sha256 else b"")
                yield waiting
                waiting = piece
                hashing.result()
            is_whole = file.tell() == self.kept
            while piece := file.read(PIECE):
                digest.update(piece)
        if not is_whole or self.sha256 not in ("", digest.hexdigest()):
            raise Corrupt(f"{self.base} has changed since it was verified")
        yield waiting + self.tail


def patched(
    base: Path, tables: Mapping[bytes, Mapping[bytes, bytes]], record: Item | None, sha256: str = ""
) -> PatchedFile:
    """Replace the buckets in `tables`, and add a `record` that sorts after all others."""
    with BoltFile.open(base) as database:
        database.require_whole()
        old, tail = database.meta, BytesIO()
        writer = PatchWriter(database, tail)
        roots = {each.name: each.inline for each in database.buckets()}
        writer.free_tree(old.root)
        for name, table in tables.items():
            if (bucket := database.bucket(name)) and bucket.root:
                writer.free_tree(bucket.root)
            roots[name] = bbolt.BUCKET.pack(writer.tree(sorted(table.items())), 0)
        if record is not None:
            roots[KEYS] = bbolt.BUCKET.pack(writer.keys_with(record), 0)
        root = writer.tree(sorted(roots.items()), bbolt.BUCKET_FLAG)
        freelist = writer.freelist()
    metas = (bbolt.Meta(old.page_size, root, writer.pages, number, freelist) for number in (0, 1))
    head = b"".join(meta_page(number, meta) for number, meta in enumerate(metas))
    return PatchedFile(base, old.size, head, tail.getvalue(), sha256)


class PatchWriter(PageWriter):
    """Writes the pages that follow those of a database, and knows which of those they replace."""

    def __init__(self, database: BoltFile, tail: BytesIO) -> None:
        super().__init__(tail, pages=database.meta.high_water, page_size=database.meta.page_size)
        self._database = database
        self._freed: list[int] = []

    def keys_with(self, record: Item) -> int:
        """Write the pages on the way to the last record again. Return the root of the keys."""
        bucket = key_bucket(self._database)
        if not bucket.root:
            return self.tree((*self._database.items(bucket), record))
        branches = []
        data, kind, count = self._replace(number := bucket.root)
        while kind == bbolt.BRANCH:
            *others, (_, number) = bbolt.branch_items(data, count, number)
            branches.append(others)
            data, kind, count = self._replace(number)
        items = [*bbolt.Leaf(data, bbolt.PAGE.size, count, f"page {number}").items(), record]
        child = self.leaf(items)
        for others in reversed(branches):
            child = self.branch([*others, child])
        return child[1]

    def free_tree(self, number: int) -> None:
        data, kind, count = self._replace(number)
        if kind == bbolt.BRANCH:
            for _, child in bbolt.branch_items(data, count, number):
                self.free_tree(child)

    def freelist(self) -> int:
        """Write the list of free pages, if the database has one. Without one, etcd finds them."""
        if self._database.meta.freelist == bbolt.NO_FREELIST:
            return bbolt.NO_FREELIST
        data, _, count = self._replace(self._database.meta.freelist)
        words = [word for (word,) in struct.iter_unpack("<Q", data[bbolt.PAGE.size :])]
        were_free = words[1 : words[0] + 1] if count == MANY_FREE else words[:count]
        free = sorted((*were_free, *self._freed))
        words = [len(free), *free] if len(free) >= MANY_FREE else free
        content = struct.pack(f"<{len(words)}Q", *words)
        count = min(len(free), MANY_FREE)
        return self.append(page_of(self.pages, FREELIST, count, content, self.page_size))

    def _replace(self, number: int) -> tuple[bytes, int, int]:
        """Read a page that the result does not use. Return its bytes, its kind and its count."""
        if number in self._freed:
            raise Corrupt(f"page {number} hangs in the tree twice")
        data, kind, count = self._database.page(number)
        self._freed += range(number, number + len(data) // self.page_size)
        return data, kind, count
