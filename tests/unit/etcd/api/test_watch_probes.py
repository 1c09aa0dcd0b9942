"""The reads with which a watch checks its member find a stall, and cost etcd little."""

import asyncio
from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot import Denied, Unavailable
from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api.watch import Interest, MemberProbe, WatchReader
from etcdpilot.etcd.api.watch_history import WatchedHistory

STALLED = Unavailable("KV/Range", "no answer")


@pytest.mark.parametrize(
    ("own", "other", "has_trouble", "leaves"),
    [
        (STALLED, None, True, True),
        (STALLED, STALLED, True, False),
        ([STALLED, None, STALLED, *[None] * 99], None, False, False),
        (Denied("KV/Range", "permission denied"), None, False, False),
    ],
)
async def test_a_watch_leaves_a_member_that_stays_stalled_for_a_current_one(
    monkeypatch, own, other, has_trouble, leaves
):
    monkeypatch.setattr("etcdpilot.etcd.api.watch.AUDIT_SECONDS", 0)
    reads = {"a": AsyncMock(side_effect=own), "b": AsyncMock(side_effect=other)}
    calls = Mock(pinned=False, has_proxy=False, endpoints=("a", "b"), spawn=asyncio.create_task)
    calls.only = lambda endpoint: Mock(unary=reads[endpoint])
    calls.stream.return_value = nullcontext(AsyncMock(read=asyncio.Event().wait))
    reader = WatchReader(calls, Interest(b"key"), 2)
    reader.endpoint = "a"
    reading = asyncio.create_task(reader.run())
    for _ in range(20):
        await asyncio.sleep(0)
    assert reader.ended_by is None
    assert (bool(reader.trouble), calls.move_on_from.called) == (has_trouble, leaves)
    reading.cancel()


async def test_many_watches_share_one_probe():
    probe, member = MemberProbe(), AsyncMock()
    assert all(await asyncio.gather(*(probe.is_current(member, b"key") for _ in range(9))))
    member.unary.assert_awaited_once()


@pytest.mark.parametrize(("size", "sorts"), [(1000, True), (100_000, False)])
async def test_a_new_watch_does_not_make_etcd_sort_large_values(size, sorts):
    answer = pb.RangeResponse(count=1000, kvs=[pb.KeyValue(value=bytes(size))])
    calls = Mock(pinned=False, timeout=60, unary=AsyncMock(return_value=answer))
    await WatchedHistory(calls, b"a", b"b").join(pb.Header(cluster_id=1, revision=5), 6)
    assert bool(calls.unary.call_args.args[1].sort_order) == sorts
