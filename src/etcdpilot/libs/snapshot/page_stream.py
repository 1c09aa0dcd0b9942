"""Reads the records of a database in the order of its file, without keeping the file.

Only the tree tells which pages are in use, and its branches can come last. A free page still has
its old header, which can claim pages that were used again, and a value can look like a page. So
each place that looks like a page is read, and `pages_in_use` decides at the end.
"""

from array import array
from collections.abc import Iterator
from contextlib import suppress
from itertools import compress
from operator import eq

from etcdpilot.libs.snapshot import bbolt
from etcdpilot.libs.snapshot.bbolt import BRANCH, LEAF, PAGE, Corrupt, Leaf
from etcdpilot.libs.snapshot.hashes import RECORD_SIZES
from etcdpilot.libs.snapshot.mvcc import KEYS

LARGEST_PAGE = 16 * 2**20  # with its overflow; it is held in memory


def numbers_in_place(pages: memoryview, size: int, first: int) -> Iterator[int]:
    """Yield the numbers of the pages that begin with their own number."""
    found = array("Q", pages.cast("Q")[:: size // 8].tobytes())
    if not bbolt.LITTLE_ENDIAN:
        found.byteswap()
    numbers = range(first, first + len(found))
    return compress(numbers, map(eq, found, numbers, strict=False))


class PageStream:
    """Takes all pieces of one file, in their order."""

    def __init__(self, beginning: bytes) -> None:
        metas = (bbolt.meta_in(beginning, size) for size in bbolt.PAGE_SIZES)
        meta = next(filter(None, metas), None)  # both meta pages of a snapshot have the same root
        if meta is None:
            raise Corrupt("the snapshot does not begin with a meta page")
        self._meta, self._number = meta, 0
        self._rest: list[bytes | memoryview] = []  # from the page `_number` on
        self._missing = 0  # bytes of that page
        self._children: dict[int, array[int]] = {}
        self.is_readable = bytearray(meta.high_water)

    def leaves(self, piece: bytes) -> Iterator[tuple[int, Leaf]]:
        """Yield the pages that seem to hold records, with their numbers."""
        self._rest.append(piece)
        self._missing -= len(piece)
        if self._missing > 0:
            return
        data, size, first = b"".join(self._rest), self._meta.page_size, self._number
        end = len(data) // size * size
        self._missing = 0
        for number in numbers_in_place(memoryview(data)[:end], size, first):
            start = (number - first) * size
            _, flags, count, overflow = PAGE.unpack_from(data, start)
            length = (overflow + 1) * size
            fits = length <= LARGEST_PAGE and number + overflow < self._meta.high_water
            if fits and flags in (BRANCH, LEAF):
                if start + length > len(data):
                    end, self._missing = start, start + length - len(data)
                    break
                with suppress(Corrupt):
                    if leaf := self._read(data[start : start + length], number, flags, count):
                        yield number, leaf
        self._rest, self._number = [memoryview(data)[end:]], first + end // size

    def _read(self, page: bytes, number: int, flags: int, count: int) -> Leaf | None:
        if flags == BRANCH:
            children = [child for _, child in bbolt.branch_items(page, count, number)]
        elif any((leaf := Leaf(page, PAGE.size, count, "a page")).flags):
            children = [bbolt.bucket_of(*item).root for item in leaf.items() if item[0] == KEYS]
        else:
            self.is_readable[number] = RECORD_SIZES.issuperset(leaf.key_sizes)
            return leaf if self.is_readable[number] else None
        self._children[number] = array("Q", children)
        self.is_readable[number] = True
        return None

    def pages_in_use(self) -> bytearray:
        """Mark the pages from the root down to the records. Corrupt if one was not readable."""
        in_use, waiting = bytearray(self._meta.high_water), [self._meta.root]
        while waiting:
            number = waiting.pop()
            if number >= len(in_use) or in_use[number] or not self.is_readable[number]:
                raise Corrupt(f"page {number} cannot be read")
            in_use[number] = True
            waiting += self._children.get(number, ())
        return in_use
