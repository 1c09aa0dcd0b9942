"""Looking for an older fork does not make a member load its whole database."""

from types import SimpleNamespace

import pytest

from etcdpilot.etcd.api.kv import Kv
from etcdpilot.etcd.api.range_pages import Ranges
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.observing.keys.separate_histories import (
    PAGE_BYTES,
    PAGE_KEYS,
    agree_on_keys,
    has_other_writes,
    oldest_differences,
)
from tests.support.doubles.range_answers import range_answer


class Member:
    """Answers ranges as etcd does, and notes the bytes of values that it loads for each."""

    def __init__(self, keys, value_size, without=()):
        self.kvs = {
            b"/%06d" % number: KeyValue(b"/%06d" % number, b"", number + 2, number + 2, 1, 0)
            for number in range(keys)
            if number not in without
        }
        self.value_size, self.loaded = value_size, []
        self.kv, self.ranges, self.maintenance = Kv(self), Ranges(self), self

    async def status(self, **_):
        return SimpleNamespace(most_in_use=len(self.kvs) * self.value_size)

    async def unary(self, method, request, timeout):
        answer = range_answer(self.kvs, request)
        self.loaded.append(len(answer.kvs) * self.value_size)
        return answer


@pytest.mark.parametrize(("keys", "value_size"), [(2000, 1 << 20), (20_000, 100_000)])
async def test_equal_members_with_large_values_load_one_small_page(keys, value_size):
    one, other = Member(keys, value_size), Member(keys, value_size)
    assert await oldest_differences(one, other, keys + 1) == []
    assert 0 < sum(one.loaded) <= PAGE_BYTES
    assert 0 < sum(other.loaded) <= PAGE_BYTES


async def test_small_values_give_the_whole_sample():
    one, other = Member(3 * PAGE_KEYS, 5000), Member(3 * PAGE_KEYS, 5000)
    await oldest_differences(one, other, 1)
    assert sum(other.loaded) == PAGE_KEYS * 5000


async def test_a_missing_key_is_found_beyond_the_first_page():
    one, other = Member(2000, 1 << 20), Member(2000, 1 << 20, without={1900})
    assert [each.key for each in await oldest_differences(one, other, 2001)] == [b"/001900"]
    assert max(one.loaded + other.loaded) <= PAGE_BYTES


async def test_equal_members_are_read_once_each_and_not_for_each_pair():
    members = [Member(100, 1) for _ in range(5)]
    assert await agree_on_keys(members, 101)
    assert [member.loaded for member in members] == [[100]] * 5


@pytest.mark.parametrize("without", [{4}, {3, 1900}], ids=["first page", "number of keys"])
async def test_one_member_with_other_keys_ends_the_agreement(without):
    members = [Member(2000, 1 << 20, each) for each in ({3}, {3}, without)]
    assert not await agree_on_keys(members, 2001)


@pytest.mark.parametrize(("key", "has_forked"), [(b"/000002", False), (b"/other", True)])
async def test_a_key_that_a_compaction_has_left_can_show_a_fork(key, has_forked):
    writes = (KeyValue(key, b"", 4, 4, 1, 0), KeyValue(b"/of a large txn", b"", 3, 3, 1, 0))
    stopped = DataReport(revision=4, writes=writes)
    assert await has_other_writes(Member(6, 1), stopped) is has_forked
