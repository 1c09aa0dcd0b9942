"""Reads the pages of a bbolt database. Everything in the file is checked before it is used.

The format (little endian, as the writing host's): a page starts with id u64, flags u16, count u16,
overflow u32. Pages 0 and 1 are meta pages; the valid one with the higher transaction is the newest
state. A branch holds elements of (pos u32, ksize u32, page u64), a leaf of (flags u32, pos u32,
ksize u32, vsize u32), positions counted from the element itself. A bucket is a leaf element of flag
1 whose value is root u64, sequence u64; root 0 means that its one page follows inline.

Pages are read with `pread`, not through a memory map: if a mapped file shrinks, the process is
killed (SIGBUS, as happens to etcd's tools with a truncated file), and mapped pages count as memory
of the process."""

import os
import stat
import struct
import sys
from array import array
from collections.abc import Iterator, Sequence
from itertools import accumulate, chain, takewhile
from operator import add
from pathlib import Path

from msgspec import Struct

from etcdpilot.libs.snapshot.arrival import Arrival

MAGIC, VERSION = 0xED0CDAED, 2
PAGE_SIZES = (4096, 8192, 16384, 32768, 65536)  # the writing host's page size; 4096 nearly always
PAGE = struct.Struct("<QHHI")
META = struct.Struct("<4I6Q")
BUCKET = struct.Struct("<QQ")
BRANCH, LEAF = 1, 2
BUCKET_FLAG = 1
NO_FREELIST = (1 << 64) - 1
USUAL_AT_MOST = 1 << 17  # bytes that are read at once before it is known how many a page has
DEEPEST = 32  # levels; a real tree of terabytes has fewer than ten
LITTLE_ENDIAN = sys.byteorder == "little"


class Corrupt(Exception):
    """The file is not a database, or its pages do not fit together. The message names the page."""


class NoMetaPage(Corrupt):
    """Both meta pages are destroyed, or the file has never been a database."""


class TooShort(Corrupt):
    """The file has fewer pages than its newest state needs."""


class Meta(Struct, frozen=True):
    """The state that a meta page describes."""

    page_size: int
    root: int
    high_water: int  # one more than the highest page in use
    transaction: int
    freelist: int = NO_FREELIST  # its page

    @property
    def size(self) -> int:
        """Bytes of the database: what `snapshot status` calls its total size."""
        return self.high_water * self.page_size


class Leaf:
    """The items of one leaf page, in key order."""

    __slots__ = ("_base", "_end", "_words", "count", "data", "offset")

    def __init__(self, data: bytes, base: int, count: int, where: str, offset: int = 0) -> None:
        """`base` is where the elements start in `data`, and `offset` where that is in the file.

        Corrupt when an element points outside.
        """
        self.data, self._base, self.count, self.offset = data, base, count, offset
        self._words = words = _words(data, base, 4 * count, where)
        self._end: int | None = (
            base  # where the run of keys and values ends; None if they are no run
        )
        if not count:
            return
        positions = words[1::4]
        starts = list(map(add, positions, range(base, base + 16 * count, 16), strict=False))
        ends = list(accumulate(map(add, words[2::4], words[3::4], strict=False), initial=starts[0]))
        self._end = ends.pop()
        if starts != ends:
            self._end = None
        last = self._end or max(
            map(add, starts, map(add, words[2::4], words[3::4], strict=False), strict=False)
        )
        if last > len(data) or min(starts) < base + 16 * count:
            raise Corrupt(f"an element of {where} points outside its page")

    def items(self) -> Iterator[tuple[bytes, bytes]]:
        """Key and value of each item; buckets are items too."""
        data = self.data
        for start, middle, end in self.places():
            yield data[start:middle], data[middle:end]

    def places(self) -> Iterator[tuple[int, int, int]]:
        """Where in `data` each key begins, where its value does, and where that ends."""
        words, at = self._words, self._base
        for position, key_size, value_size in zip(
            words[1::4], words[2::4], words[3::4], strict=True
        ):
            start = at + position
            middle = start + key_size
            yield start, middle, middle + value_size
            at += 16

    @property
    def flags(self) -> array[int]:
        return self._words[0::4]

    @property
    def key_sizes(self) -> array[int]:
        return self._words[2::4]

    @property
    def value_sizes(self) -> array[int]:
        return self._words[3::4]

    def value_starts(self) -> list[int]:
        """Where in `data` each value begins."""
        elements = range(self._base, self._base + 16 * self.count, 16)
        rows = zip(elements, self._words[1::4], self.key_sizes, strict=True)
        return [element + position + key_size for element, position, key_size in rows]

    def packed(self) -> bytes:
        """Every key and value in order as one run of bytes.

        bbolt always lays them out as one run; hashing a run at once is what makes small records
        fast.
        """
        if self._end is None:
            return b"".join(key + value for key, value in self.items())
        return self.data[self._base + self._words[1] : self._end] if self.count else b""

    def last_key(self) -> bytes:
        """The greatest key of a leaf that is not empty."""
        *_, position, key_size, _ = self._words
        start = self._base + 16 * (self.count - 1) + position
        return self.data[start : start + key_size]


class Bucket(Struct, frozen=True):
    """A named table: its root page, or its inline page."""

    name: bytes
    root: int
    inline: bytes
    offset: int = 0  # of `inline` in the file


class BoltFile:
    """An open database file, the trailer of a snapshot not counted. A context manager."""

    def __init__(self, descriptor: int, arrival: Arrival | None = None) -> None:
        """Takes over `descriptor`. Corrupt when there is no valid meta page. Waits for pages that
        were not received yet."""
        self._descriptor, self._arrival, self._usual = descriptor, arrival, 0
        try:
            self.file_size = (arrival and arrival.total()) or _size_of_file(descriptor)
            self.meta = self._newest_meta()
        except BaseException:
            os.close(descriptor)
            raise

    @classmethod
    def open(cls, path: Path, arrival: Arrival | None = None) -> BoltFile:
        """OSError when it cannot be opened; Corrupt if it is a pipe or a device."""
        return cls(os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NONBLOCK), arrival)

    def close(self) -> None:
        os.close(self._descriptor)

    def __enter__(self) -> BoltFile:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def require_whole(self) -> None:
        """TooShort if the file has fewer bytes than its newest state needs."""
        if self.meta.size > self.file_size:
            raise TooShort(
                f"the end of the file is missing: it has {self.file_size} of {self.meta.size} bytes"
            )

    def buckets(self) -> tuple[Bucket, ...]:
        """Every bucket of the newest state, in the order of its names."""
        found = []
        for leaf in self._walk(self.meta.root, b"", self._unseen(), 0):
            for flag, (start, middle, end) in zip(leaf.flags, leaf.places(), strict=True):
                if flag & BUCKET_FLAG:
                    name, value = leaf.data[start:middle], leaf.data[middle:end]
                    found.append(bucket_of(name, value, leaf.offset + middle))
        return tuple(found)

    def bucket(self, name: bytes) -> Bucket | None:
        return next((bucket for bucket in self.buckets() if bucket.name == name), None)

    def leaves(self, bucket: Bucket, start: bytes = b"") -> Iterator[Leaf]:
        """The leaves of a bucket in key order, from the one that `start` belongs to; Corrupt when a
        page is wrong."""
        if bucket.root:
            yield from self._walk(bucket.root, start, self._unseen(), 0)
        else:
            yield inline_leaf(bucket)

    def halves(self, bucket: Bucket, start: bytes) -> tuple[Iterator[Leaf], Iterator[Leaf]]:
        """The leaves from the one that `start` belongs to, and those before it. No page is read
        twice.

        Corrupt as `leaves`, now or when they are read. The halves may be read in either order.
        """
        if not bucket.root:
            return iter((inline_leaf(bucket),)), iter(())
        return self._halves(bucket.root, start, self._unseen(), 0)

    def items(self, bucket: Bucket) -> Iterator[tuple[bytes, bytes]]:
        """Every key and value of a bucket, in key order."""
        for leaf in self.leaves(bucket):
            yield from leaf.items()

    def table(self, name: bytes) -> dict[bytes, bytes]:
        """Read a small bucket. A missing one is empty."""
        bucket = self.bucket(name)
        return dict(self.items(bucket)) if bucket else {}

    def page(self, number: int) -> tuple[bytes, int, int]:
        """Read one page with its overflow. Return its bytes, flags and count of elements."""
        return self._page(number, self._unseen())

    def read_all(self, places: Sequence[tuple[int, int]]) -> list[bytes]:
        """Read these sizes at these offsets, which must be inside leaves that were read before."""
        descriptor = self._descriptor
        pieces = [os.pread(descriptor, size, offset) for size, offset in places]
        if sum(map(len, pieces)) != sum(size for size, _ in places):
            raise TooShort("the file has become shorter while it was read")
        return pieces

    def _unseen(self) -> bytearray:
        """A bit for each page that was read. A page that is reached twice is an error: a damaged
        branch could cause an endless loop."""
        return bytearray(self.file_size // self.meta.page_size // 8 + 1)

    def _halves(
        self, number: int, start: bytes, seen: bytearray, depth: int
    ) -> tuple[Iterator[Leaf], Iterator[Leaf]]:
        data, flags, count = self._page(number, seen)
        if flags != BRANCH:
            return iter((self._leaf(number, data, flags, count),)), iter(())
        children = _children(data, count, b"", number, depth)
        border = len(children) - len(_children(data, count, start, number))
        if not children:
            return iter(()), iter(())
        after, before = self._halves(children[border], start, seen, depth + 1)
        return (
            chain(after, self._walks(children[border + 1 :], seen, depth + 1)),
            chain(self._walks(children[:border], seen, depth + 1), before),
        )

    def _walks(self, numbers: list[int], seen: bytearray, depth: int) -> Iterator[Leaf]:
        for number in numbers:
            yield from self._walk(number, b"", seen, depth)

    def _walk(self, number: int, start: bytes, seen: bytearray, depth: int) -> Iterator[Leaf]:
        data, flags, count = self._page(number, seen)
        if flags != BRANCH:
            yield self._leaf(number, data, flags, count)
            return
        for child in _children(data, count, start, number, depth):
            yield from self._walk(child, start, seen, depth + 1)

    def _leaf(self, number: int, data: bytes, flags: int, count: int) -> Leaf:
        if flags != LEAF:
            raise Corrupt(f"page {number} is neither branch nor leaf but {flags:#x}")
        return Leaf(data, 16, count, f"page {number}", number * self.meta.page_size)

    def _page(self, number: int, seen: bytearray) -> tuple[bytes, int, int]:
        """The bytes of a page with its overflow, its flags and its count of elements."""
        size = self.meta.page_size
        if not 2 <= number < self.meta.high_water:
            raise Corrupt(
                f"the database refers to page {number}, but its pages go from 2 to {self.meta.high_water - 1}"
            )
        if (number + 1) * size > self.file_size:
            raise TooShort(f"page {number} lies behind the end of the file")
        if seen[number >> 3] & 1 << (number & 7):
            raise Corrupt(f"page {number} hangs in the tree twice")
        seen[number >> 3] |= 1 << (number & 7)
        # As long as the one before, which nearly always is right: then it is one read.
        data = self._read(number * size, size, self._usual)
        identity, flags, count, overflow = PAGE.unpack_from(data)
        if identity != number:
            raise Corrupt(f"page {number} says that it is page {identity}")
        if overflow and number + overflow >= self.meta.high_water:
            raise Corrupt(f"page {number} claims {overflow} more pages than there are")
        whole = (overflow + 1) * size
        if len(data) < whole:
            data = self._read(number * size, whole)  # appending would copy it once more
        self._usual = whole if whole <= USUAL_AT_MOST else 0
        return data if len(data) == whole else data[:whole], flags, count

    def _newest_meta(self) -> Meta:
        for size in PAGE_SIZES:
            pages = (self._bytes(number * size, 16 + META.size) for number in (0, 1))
            if metas := [meta for page in pages if (meta := meta_in(page, size))]:
                return max(metas, key=lambda meta: meta.transaction)
        raise NoMetaPage("there is no valid meta page in it: this is not a database of etcd")

    def _read(self, offset: int, length: int, at_most: int = 0) -> bytes:
        data = self._bytes(offset, max(length, min(at_most, self.file_size - offset)))
        if len(data) < length:
            raise TooShort(f"{length} bytes were to be read at {offset}, {len(data)} are there")
        return data

    def _bytes(self, offset: int, length: int) -> bytes:
        if self._arrival is not None:
            self._arrival.wait_for(offset + length)
            self._arrival.read += length
        return os.pread(self._descriptor, length, offset)


def meta_in(page: bytes, page_size: int) -> Meta | None:
    """None if this is not the beginning of a valid meta page."""
    if len(page) < 16 + META.size:
        return None
    magic, version, size, _, root, _, freelist, high_water, transaction, checksum = (
        META.unpack_from(page, 16)
    )
    if (magic, version, size) != (MAGIC, VERSION, page_size) or checksum != fnv1a(page[16:72]):
        return None
    return Meta(size, root, high_water, transaction, freelist)


def branch_items(data: bytes, count: int, number: int) -> list[tuple[bytes, int]]:
    """The first key and the page of each child. Corrupt if an element points outside."""
    words = _words(data, 16, 4 * count, f"page {number}")
    keys = []
    for place in range(count):
        start, size = 16 + 16 * place + words[4 * place], words[4 * place + 1]
        if start + size > len(data):
            raise Corrupt(f"an element of page {number} points outside its page")
        keys.append(data[start : start + size])
    return list(zip(keys, _children(data, count, b"", number), strict=True))


def _size_of_file(descriptor: int) -> int:
    status = os.fstat(descriptor)
    if not stat.S_ISREG(status.st_mode):
        raise Corrupt("this is not a regular file")
    return status.st_size


def bucket_of(name: bytes, value: bytes, offset: int = 0) -> Bucket:
    if len(value) < BUCKET.size:
        raise Corrupt(f"the bucket {name!r} has no header")
    root, _ = BUCKET.unpack_from(value)
    return Bucket(name, root, value, offset)


def inline_leaf(bucket: Bucket) -> Leaf:
    where = f"the inline page of the bucket {bucket.name!r}"
    if len(bucket.inline) < BUCKET.size + PAGE.size:
        raise Corrupt(f"{where} is cut off")
    _, flags, count, _ = PAGE.unpack_from(bucket.inline, BUCKET.size)
    if flags != LEAF:
        raise Corrupt(f"{where} is not a leaf")
    return Leaf(bucket.inline, BUCKET.size + PAGE.size, count, where, bucket.offset)


def _children(data: bytes, count: int, start: bytes, number: int, depth: int = 0) -> list[int]:
    """The pages below a branch, from the one in whose range `start` lies."""
    if depth >= DEEPEST:
        raise Corrupt(f"page {number} lies deeper than {DEEPEST} levels")
    words = _words(data, 16, 4 * count, f"page {number}")
    first = 0
    if start:
        firsts = (key for key, _ in branch_items(data, count, number))
        first = max(sum(1 for _ in takewhile(lambda key: key <= start, firsts)) - 1, 0)
    return [
        low | high << 32
        for low, high in zip(words[4 * first + 2 :: 4], words[4 * first + 3 :: 4], strict=True)
    ]


def _words(data: bytes, start: int, count: int, where: str) -> array[int]:
    """`count` little-endian words of 32 bits."""
    words = array("I")
    raw = data[start : start + 4 * count]
    if len(raw) != 4 * count:
        raise Corrupt(f"{where} claims more elements than fit into it")
    words.frombytes(raw)
    if not LITTLE_ENDIAN:
        words.byteswap()
    return words


def fnv1a(data: bytes) -> int:
    """FNV-1a of 64 bits, the checksum of a meta page."""
    value = 0xCBF29CE484222325
    for byte in data:
        value = (value ^ byte) * 0x100000001B3 & 0xFFFFFFFFFFFFFFFF
    return value
