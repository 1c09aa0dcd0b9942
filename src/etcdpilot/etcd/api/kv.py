"""Keys and values: read, write, delete, transactions, compaction."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import aclosing
from typing import Never

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api import responses
from etcdpilot.etcd.api.range_pages import LARGEST_PAGE, LARGEST_PAGE_OF_KEYS, Pager, Ranges
from etcdpilot.etcd.api.txn import (
    Delete,
    Get,
    If,
    Put,
    SortBy,
    Txn,
    all_of,
    delete_request,
    request_of,
    set_order,
)
from etcdpilot.etcd.keys import HasLeaseId, as_bytes, key_range, lease_id
from etcdpilot.etcd.other_names import no_argument
from etcdpilot.etcd.transport.calls import Part
from etcdpilot.etcd.transport.methods import (
    COMPACT,
    DELETE_RANGE,
    PUT,
    RANGE,
    RANGE_LOCAL,
    TXN,
    TXN_OF_READS,
)
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.etcd.answers import DeleteResult, Header, PutResult, RangeResult, TxnResult


class Kv(Part):
    """Reads are linearizable. With `serializable`, the member answers from its own state, which may
    be older."""

    async def get(
        self,
        /,
        key: str | bytes,
        *,
        revision: int = 0,
        serializable: bool = False,
        timeout: float | None = None,
        **unknown: Never,
    ) -> KeyValue | None:
        """One key with its value, or None if it does not exist. For several, see `range` and
        `scan`."""
        if unknown:
            raise no_argument("get", next(iter(unknown)))
        request = pb.RangeRequest(key=as_bytes(key, "key"))
        if revision:  # each argument of a message takes time, and no call is more frequent
            request.revision = revision
        if serializable:
            request.serializable = True
        method = RANGE_LOCAL if serializable else RANGE
        found = (await self._calls.unary(method, request, timeout)).kvs
        return responses.key_value(found[0]) if found else None

    async def range(
        self,
        key: str | bytes,
        *,
        prefix: bool = False,
        range_end: str | bytes = b"",
        limit: int = 0,
        revision: int = 0,
        sort_by: SortBy | None = None,
        descending: bool = False,
        serializable: bool = False,
        keys_only: bool = False,
        count_only: bool = False,
        min_mod_revision: int = 0,
        max_create_revision: int = 0,
        timeout: float | None = None,
    ) -> RangeResult:
        """All matching keys in one answer of any size. `range_end` is exclusive; one zero byte
        means "to the end"."""
        start, end = key_range(key, prefix, range_end)
        request = pb.RangeRequest(
            key=start,
            range_end=end,
            limit=limit,
            revision=revision,
            serializable=serializable,
            keys_only=keys_only,
            count_only=count_only,
            min_mod_revision=min_mod_revision,
            max_create_revision=max_create_revision,
        )
        set_order(request, sort_by, descending)
        return responses.range_result(await Ranges(self._calls).read(request, timeout))

    async def scan(
        self,
        key: str | bytes = b"",
        *,
        range_end: str | bytes = b"",
        revision: int = 0,
        keys_only: bool = False,
        timeout: float | None = None,
    ) -> AsyncIterator[KeyValue]:
        """Every key that begins with `key`, or all keys from `key` to `range_end`. Reads a few
        megabytes at a time, so it works for any number of keys.

        All pages have the revision of the first one. `timeout` is for each page. Raises Compacted
        if that revision is compacted during the scan.
        """
        pages = self.pages(
            key, range_end=range_end, revision=revision, keys_only=keys_only, timeout=timeout
        )
        async for page in pages:
            for kv in page:
                yield kv

    async def pages(
        self,
        key: str | bytes = b"",
        *,
        range_end: str | bytes = b"",
        revision: int = 0,
        keys_only: bool = False,
        timeout: float | None = None,
    ) -> AsyncGenerator[tuple[KeyValue, ...]]:
        """As `scan`, but one page at a time. The next one is read while the caller has this."""
        largest = LARGEST_PAGE_OF_KEYS if keys_only else LARGEST_PAGE
        pager = Pager(*key_range(key, not range_end, range_end), largest)
        pages = Ranges(self._calls).pages(
            pager, revision=revision, keys_only=keys_only, timeout=timeout
        )
        async with aclosing(pages):
            async for page in pages:
                if page.kvs or not pager.keys_read:  # an empty range has one empty page
                    yield responses.key_values(page.kvs)

    async def put(
        self,
        /,
        key: str | bytes,
        value: str | bytes,
        *,
        lease: int | HasLeaseId | None = None,
        previous: bool = False,
        timeout: float | None = None,
        repeat: bool = False,
        **unknown: Never,
    ) -> PutResult:
        """Write a key. `previous` returns what was there. `repeat`: if no answer comes, write again
        at another member, instead of raising UnknownOutcome; for values that may be written twice.
        """
        if unknown:
            raise no_argument("put", next(iter(unknown)))
        request = pb.PutRequest(key=as_bytes(key, "key"), value=as_bytes(value, "value"))
        if lease is not None:
            request.lease = lease_id(lease)
        if previous:
            request.prev_kv = True
        return responses.put_result(await self._calls.unary(PUT, request, timeout, repeat=repeat))

    async def create(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        lease: int | HasLeaseId | None = None,
        timeout: float | None = None,
    ) -> bool:
        """Write a key that does not exist yet. False: it exists, and was not changed."""
        put = Put(key, value, lease)
        return (await self.txn([If.missing(key)], [put], timeout=timeout)).succeeded

    async def replace(
        self,
        key: str | bytes,
        old: str | bytes,
        new: str | bytes,
        *,
        lease: int | HasLeaseId | None = None,
        timeout: float | None = None,
    ) -> bool:
        """Write a key if its value is `old`. False: it is not, and was not changed."""
        put = Put(key, new, lease)
        return (await self.txn([If.value(key, "=", old)], [put], timeout=timeout)).succeeded

    async def delete(
        self,
        key: str | bytes,
        *,
        prefix: bool = False,
        range_end: str | bytes = b"",
        previous: bool = False,
        timeout: float | None = None,
        repeat: bool = False,
    ) -> DeleteResult:
        """Delete one key, all that begin with it (`prefix`), or those up to `range_end`. `repeat`
        as for `put`."""
        request = delete_request(Delete(key, prefix, range_end, previous))
        answer = await self._calls.unary(DELETE_RANGE, request, timeout, repeat=repeat)
        return responses.delete_result(answer)

    async def txn(
        self,
        when: If | Sequence[If] = (),
        then: Get | Put | Delete | Txn | Sequence[Get | Put | Delete | Txn] = (),
        otherwise: Get | Put | Delete | Txn | Sequence[Get | Put | Delete | Txn] = (),
        *,
        timeout: float | None = None,
        repeat: bool = False,
    ) -> TxnResult:
        """If all of `when` holds, do `then`, otherwise `otherwise`, at one revision:
        `txn([If.missing("a")], [Put("a", "1")], [Get("a")])`. One alone needs no list.
        `repeat` as for `put`."""
        conditions = (when,) if isinstance(when, If) else tuple(when)
        txn = Txn(conditions, all_of(then), all_of(otherwise))
        method = TXN_OF_READS if txn.only_reads else TXN
        answer = await self._calls.unary(method, request_of(txn), timeout, repeat=repeat)
        return responses.txn_result(answer)

    async def compact(
        self, revision: int, *, physical: bool = False, timeout: float | None = None
    ) -> Header:
        """Delete all revisions before this one. `physical` waits until their space is free for new
        data."""
        request = pb.CompactionRequest(revision=revision, physical=physical)
        return responses.header((await self._calls.unary(COMPACT, request, timeout)).header)
