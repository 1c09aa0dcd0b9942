"""Divides a range of keys into pages, so that reading all of it takes linear time.

etcd visits every key of a requested range to count it, also if it returns only the first ones, and
writes wait meanwhile. Asking for "the rest" on every page would visit a million keys a thousand
times. So a page ends where the common prefix of the previous page ends.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from itertools import takewhile

from etcdpilot.etcd.errors import Unavailable
from etcdpilot.etcd.keys import END_OF_KEYS, prefix_end
from etcdpilot.model.etcd.answers import RangeResult

# A page has about this many bytes. The first one is small and the next ones grow in steps, because
# the size of the values is not known before they are read.
PAGE_BYTES = 4 * 1024 * 1024
FIRST_PAGE, LARGEST_PAGE, GROWTH = 64, 10_000, 16
# etcd loads the values of a page even if it returns only the keys, and does not tell their size.
LARGEST_PAGE_OF_KEYS = 500
CHEAP_TO_COUNT = 20_000  # keys
SENDING_SECONDS = 0.001  # in which a request leaves, before the caller occupies the event loop

type ReadPage = Callable[[], Awaitable[RangeResult]]


class Pager:
    """Read up to `limit` keys from `start` to `end`, and pass the answer to `turn`, until
    `is_done`. `keys_left`: about how many have not been read; 0 before the first page.

    etcd limits a page by keys, not by bytes, and large values can follow small ones. If the
    `whole_size` of all keys is given, their mean size limits the pages too.
    """

    def __init__(
        self, start: bytes, end: bytes, largest: int = LARGEST_PAGE, whole_size: int = 0
    ) -> None:
        self.start, self.end, self.limit = start, end, min(FIRST_PAGE, largest)
        self.is_done, self.keys_left = False, 0
        self._last_end, self._largest = end, largest
        self._prefix, self._shorten_by = b"", 1
        self._whole_size, self.keys_read = whole_size, 0

    def covered_by(self, page: RangeResult) -> tuple[bytes, bytes]:
        """The range of which this answer has every key. The next page begins at its end."""
        return self.start, page.kvs[-1].key + END_OF_KEYS if page.more else self.end

    def turn(self, page: RangeResult) -> None:
        reaches_the_end = self.end == self._last_end
        self.is_done = reaches_the_end and not page.more
        self.keys_left = (page.count if reaches_the_end else self.keys_left) - len(page.kvs)
        self.keys_read += len(page.kvs)
        if page.more:
            self._prefix, self._shorten_by = _common_prefix(self.start, page.kvs[-1].key), 1
        else:  # doubling, so that a long prefix does not cost one empty page for each byte
            self._prefix = self._prefix[: -self._shorten_by]
            self._shorten_by *= 2
        self.start = self.covered_by(page)[1]
        self.end, self.limit = self._next_end(), self._next_limit(page)

    def shrink(self) -> bool:
        """Use smaller pages from now on, because one took too long. False if they are small."""
        if self.limit <= FIRST_PAGE:
            return False
        self.limit = self._largest = max(FIRST_PAGE, self.limit // GROWTH)
        return True

    def _next_end(self) -> bytes:
        end = prefix_end(self._prefix)
        is_inside = self.start < end and (self._last_end == END_OF_KEYS or end < self._last_end)
        return end if is_inside and self.keys_left > CHEAP_TO_COUNT else self._last_end

    def _next_limit(self, page: RangeResult) -> int:
        if not page.kvs:
            return self.limit
        size = sum(len(kv.key) + len(kv.value) for kv in page.kvs)
        fitting = PAGE_BYTES * len(page.kvs) // max(1, size)
        if self._whole_size:
            keys = self.keys_read + self.keys_left
            fitting = min(fitting, PAGE_BYTES * keys // self._whole_size)
        justified = max(self.limit, GROWTH * len(page.kvs))
        return max(1, min(self._largest, fitting, justified))


@asynccontextmanager
async def ahead(read: ReadPage) -> AsyncIterator[ReadPage]:
    """Begin to read a page, so that etcd works while the block runs. Yields the wait for it."""
    task = asyncio.ensure_future(read())

    async def result() -> RangeResult:
        try:
            return await task
        except Unavailable:  # the block may have held the event loop beyond the deadline
            return await read()

    try:
        await asyncio.sleep(SENDING_SECONDS)
        yield result
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


def _common_prefix(one: bytes, other: bytes) -> bytes:
    equal = takewhile(lambda pair: pair[0] == pair[1], zip(one, other, strict=False))
    return one[: sum(1 for _ in equal)]
