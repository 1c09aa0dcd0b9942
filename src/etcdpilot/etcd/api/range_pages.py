"""Reads a range of keys in pages, so that reading all of it takes linear time.

etcd visits every key of a requested range to count it, also if it returns only the first ones, and
writes wait meanwhile. Asking for "the rest" on every page would visit a million keys a thousand
times. So a page ends with a prefix that has had about a page of keys so far.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from itertools import takewhile

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.call_errors import Compacted, Unavailable
from etcdpilot.etcd.keys import END_OF_KEYS, prefix_end
from etcdpilot.etcd.transport.calls import Part
from etcdpilot.etcd.transport.methods import RANGE, RANGE_LOCAL

# A page has about this many bytes. The first one is small and the next ones grow in steps, because
# the size of the values is not known before they are read.
PAGE_BYTES = 4 * 1024 * 1024
FIRST_PAGE, LARGEST_PAGE, GROWTH = 64, 10_000, 16
# etcd loads the values of a page even if it returns only the keys, and does not tell their size.
LARGEST_PAGE_OF_KEYS = 500
CHEAP_TO_COUNT = 20_000  # keys
PARTS = 3  # a prefix is long enough if it has one of so many parts of a page
SMALL_STEPS = 4  # by which a prefix is shortened, before the steps begin to grow
SENDING_SECONDS = 0.001  # in which a request leaves, before the caller occupies the event loop

type ReadPage = Callable[[], Awaitable[pb.RangeResponse]]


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
        self.keys_read = self.bytes_read = 0
        self._last_end, self._largest, self._whole_size = end, largest, whole_size
        self._prefix_length = self._shortenings = 0

    def request(self) -> pb.RangeRequest:
        return pb.RangeRequest(key=self.start, range_end=self.end, limit=self.limit)

    def end_of(self, page: pb.RangeResponse) -> bytes:
        """Return the end of the range of which this answer has every key."""
        return page.kvs[-1].key + END_OF_KEYS if page.more else self.end

    def turn(self, page: pb.RangeResponse) -> None:
        keys, size = len(page.kvs), page.ByteSize()
        reaches_the_end = self.end == self._last_end
        self.is_done = reaches_the_end and not page.more
        self.keys_left = (page.count if reaches_the_end else self.keys_left) - keys
        self.keys_read += keys
        self.bytes_read += size
        if page.more:
            self._prefix_length, self._shortenings = _usual_prefix_length(page), 0
        elif keys * PARTS >= self.limit:
            self._shortenings = 0
        elif len(self.start) <= self._prefix_length:  # a whole prefix, not only the rest of one
            self._shorten_prefix()
        self.start = self.end_of(page)
        self.end = self._next_end()
        if keys:
            self.limit = self._next_limit(keys, size)

    def shrink(self) -> bool:
        """Use smaller pages from now on, because one took too long. False if they are small."""
        if self.limit <= FIRST_PAGE:
            return False
        self.limit = self._largest = max(FIRST_PAGE, self.limit // GROWTH)
        return True

    def _shorten_prefix(self) -> None:
        """Growing steps keep a long prefix from costing an empty page for each byte. They stop at
        a slash, because the folder above may have a great many keys."""
        step = 8 ** max(0, self._shortenings - SMALL_STEPS)
        folder = self.start.rfind(b"/", 0, max(0, self._prefix_length - 1)) + 1
        self._prefix_length = max(folder, self._prefix_length - step)
        self._shortenings = 0 if self._prefix_length == folder else self._shortenings + 1

    def _next_end(self) -> bytes:
        end = prefix_end(self.start[: self._prefix_length])
        is_inside = self.start < end and (self._last_end == END_OF_KEYS or end < self._last_end)
        return end if is_inside and self.keys_left > CHEAP_TO_COUNT else self._last_end

    def _next_limit(self, keys: int, size: int) -> int:
        fitting = PAGE_BYTES * keys // size
        if self._whole_size:
            all_keys = self.keys_read + self.keys_left
            fitting = min(fitting, PAGE_BYTES * all_keys // self._whole_size)
        justified = max(self.limit, GROWTH * keys)
        return max(1, min(self._largest, fitting, justified))


class Ranges(Part):
    """Gives etcd's own messages, because making a `KeyValue` of each key takes most of the time."""

    async def read(self, request: pb.RangeRequest, timeout: float | None) -> pb.RangeResponse:
        method = RANGE_LOCAL if request.serializable else RANGE
        return await self._calls.unary(method, request, timeout)

    async def pages(
        self,
        pager: Pager,
        *,
        revision: int = 0,
        keys_only: bool = False,
        serializable: bool = False,
        outlasts_compactions: bool = False,
        timeout: float | None = None,
    ) -> AsyncGenerator[pb.RangeResponse]:
        """Yield each page, also empty ones. The next one is read while the caller has this.

        All have one revision. If that is compacted, as Kubernetes does every five minutes, this
        raises Compacted, or with `outlasts_compactions` goes on at a newer one.
        """

        async def next_page() -> pb.RangeResponse:
            nonlocal revision
            while True:
                request = pager.request()
                request.revision, request.keys_only = revision, keys_only
                request.serializable = serializable
                try:
                    page = await self.read(request, timeout)
                except Compacted:
                    if not (outlasts_compactions and revision):
                        raise
                    revision = 0
                except Unavailable as error:  # the member may have to read each key from its disk
                    is_late = any(each.code == "DEADLINE_EXCEEDED" for each in error.failures)
                    if not (is_late and pager.shrink()):
                        raise
                else:
                    revision = revision or page.header.revision
                    return page

        page = await next_page()
        pager.turn(page)
        while not pager.is_done:
            async with ahead(next_page) as coming:
                yield page
                page = await coming()
            pager.turn(page)
        yield page


@asynccontextmanager
async def ahead(read: ReadPage) -> AsyncIterator[ReadPage]:
    """Begin to read a page, so that etcd works while the block runs. Yields the wait for it."""
    task = asyncio.ensure_future(read())

    async def result() -> pb.RangeResponse:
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


def _usual_prefix_length(page: pb.RangeResponse) -> int:
    """Return the length of the prefix that the keys of one part of this page usually share."""
    keys = [kv.key for kv in page.kvs[:: -max(1, len(page.kvs) // PARTS)]]
    lengths = sorted(map(_common_length, keys, keys[1:], strict=False))
    return lengths[len(lengths) // 2] if lengths else len(keys[0])


def _common_length(one: bytes, other: bytes) -> int:
    equal = takewhile(lambda pair: pair[0] == pair[1], zip(one, other, strict=False))
    return sum(1 for _ in equal)
