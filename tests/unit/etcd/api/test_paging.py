"""How a range of keys is divided into pages."""

from __future__ import annotations

import asyncio
import random
from bisect import bisect_left

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api import range_pages
from etcdpilot.etcd.api.range_pages import Pager
from etcdpilot.etcd.call_errors import Unavailable
from etcdpilot.etcd.keys import key_range


def page_of(keys, count):
    kvs = [pb.KeyValue(key=key) for key in keys]
    return pb.RangeResponse(kvs=kvs, count=count, more=count > len(kvs))


def read_all(keys, pager):
    """The keys that are returned, the requests, and the keys that etcd visits to count them."""
    read, requests, visited = [], 0, 0
    while not pager.is_done:
        assert pager.end == b"\0" or pager.start <= pager.end
        first = bisect_left(keys, pager.start)
        count = (len(keys) if pager.end == b"\0" else bisect_left(keys, pager.end)) - first
        some = keys[first : first + min(count, pager.limit)]
        pager.turn(page_of(some, count))
        read += some
        requests, visited = requests + 1, visited + count
        assert requests < 100_000
    return read, requests, visited


AWKWARD = st.lists(st.sampled_from(b"\0\x01a/\xfe\xff"), max_size=5).map(bytes)


@given(st.sets(AWKWARD.filter(bool), max_size=80), AWKWARD, st.integers(1, 5))
def test_the_pages_contain_every_key_of_the_range_once(keys, prefix, largest):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(range_pages, "CHEAP_TO_COUNT", 0)
        read, _, _ = read_all(sorted(keys), Pager(*key_range(prefix, True, b""), largest))
    assert read == sorted(key for key in keys if key.startswith(prefix))


@pytest.mark.parametrize(
    "key_of",
    [
        lambda number, _: b"/data/%08d" % number,
        lambda _, chance: b"/registry/pods/" + chance.randbytes(8).hex().encode(),
        lambda number, _: b"/%d/" % (number % 50) + b"long" * 30 + b"/%d" % number,
    ],
    ids=["numbers", "random", "long prefixes"],
)
def test_etcd_visits_each_key_a_few_times_however_many_pages_there_are(key_of, monkeypatch):
    monkeypatch.setattr(range_pages, "CHEAP_TO_COUNT", 2000)
    chance = random.Random(1)
    keys = sorted(key_of(number, chance) for number in range(50_000))
    read, requests, visited = read_all(keys, Pager(*key_range("/", True, b""), 50))
    assert read == keys
    assert visited < 8 * len(keys)  # 500 times if every page reached to the end
    assert requests < 3 * len(keys) / 50


@pytest.mark.parametrize(("whole_size", "limit"), [(40 << 20, 10_000), (4 << 30, 195)])
def test_small_keys_get_small_pages_only_if_the_database_has_room_for_large_ones(whole_size, limit):
    pager = Pager(b"\0", b"\0", whole_size=whole_size)
    for _ in range(3):
        numbers = range(pager.keys_read, pager.keys_read + pager.limit)
        pager.end = b"\0"
        pager.turn(page_of([b"/%08d" % each for each in numbers], 200_000 - pager.keys_read))
    assert pager.limit == limit


async def test_a_page_that_is_read_ahead_is_asked_for_again_if_its_time_ran_out():
    answers = [Unavailable("KV/Range", "It is too late."), "page"]

    async def read():
        if isinstance(answer := answers.pop(0), Exception):
            raise answer
        return answer

    async with range_pages.ahead(read) as coming:
        assert answers == ["page"]
        assert await coming() == "page"


async def test_a_caller_that_stops_reading_leaves_no_request_behind():
    before = asyncio.all_tasks()
    async with range_pages.ahead(asyncio.Event().wait):
        assert asyncio.all_tasks() != before
    assert asyncio.all_tasks() == before


def test_pages_become_smaller_if_one_takes_too_long_but_not_endlessly():
    pager = Pager(b"\0", b"\0")
    pager.limit = range_pages.LARGEST_PAGE
    assert [pager.shrink() for _ in range(3)] == [True, True, False]
    assert pager.limit == range_pages.FIRST_PAGE
