"""The tree of keys: it shows every key once, and does not read all of them."""

from __future__ import annotations

import re
from bisect import bisect_left
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpilot.etcd.keys import as_bytes
from etcdpilot.features.dashboard import key_tree
from etcdpilot.features.dashboard.key_tree import MOST_KEYS, Entry, Level, facts_of, list_level
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.etcd.answers import Header, RangeResult


class SortedKeys:
    """Answers ranges like etcd, and counts the keys that it has to visit."""

    def __init__(self, keys: set[bytes]) -> None:
        self.keys = sorted(keys)
        self.visited = 0

    async def range(
        self,
        key: str | bytes,
        *,
        range_end: str | bytes = b"",
        limit: int = 0,
        serializable: bool = False,
        keys_only: bool = False,
        timeout: float | None = None,
    ) -> RangeResult:
        begin, end = as_bytes(key, "key"), as_bytes(range_end, "end")
        first = bisect_left(self.keys, begin)
        last = len(self.keys) if end == b"\0" else bisect_left(self.keys, end)
        found = self.keys[first : max(first, last)]
        self.visited += len(found)
        kvs = tuple(KeyValue(each, b"", 1, 1, 1, 0) for each in found[:limit])
        return RangeResult(Header(1, 1, 1, 1), kvs, len(found), len(found) > limit)


async def whole_level(kv: SortedKeys, prefix: bytes, most: int) -> list[Entry]:
    found: list[Entry] = []
    start = b""
    while True:
        level: Level = await list_level(kv, prefix, start, most)
        found += level.entries
        if not level.more:
            return found
        assert level.more > start
        start = level.more


def expected(keys: set[bytes], prefix: bytes) -> dict[bytes, int]:
    found: dict[bytes, int] = {}
    for key in sorted(each for each in keys if each.startswith(prefix)):
        part = re.match(rb"/*[^/]*/?", key[len(prefix) :], re.DOTALL)
        assert part
        path = prefix + part[0]
        found[path] = found.get(path, 0) + 1 if path.endswith(b"/") and path != prefix else 0
    return found


def keys_of(*parts: bytes) -> st.SearchStrategy[set[bytes]]:
    key = st.lists(st.sampled_from(parts), min_size=1, max_size=5).map(b"".join)
    return st.sets(key, max_size=25)


# Keys of few different bytes are in deep folders. The other bytes are at the edges of key ranges.
KEYS = keys_of(b"/", b"a", b"b") | keys_of(b"/", b"a", b"z", b"\xff", b"\0", b"-")


@given(
    KEYS, st.sampled_from([b"", b"/", b"a/", b"a"]), st.integers(1, 5), st.sampled_from([1, 4, 99])
)
async def test_every_key_is_in_exactly_one_folder(
    keys: set[bytes], prefix: bytes, most: int, cheap: int
) -> None:
    """Also if the keys are read in very small ranges."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(key_tree, "CHEAP", cheap)
        found = await whole_level(SortedKeys(keys), prefix, most)
    assert {each.path: each.keys for each in found} == expected(keys, prefix)
    assert len(found) == len(expected(keys, prefix))


@pytest.mark.parametrize("name", ["ns-{:03d}", "{:03d}-team", "{0:03d}{0:03d}{0:03d}"])
async def test_listing_a_folder_with_many_keys_reads_each_only_a_few_times(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(key_tree, "CHEAP", 2000)
    folders = [name.format(number * 7 % 1000) for number in range(300)]
    keys = {f"/pods/{folder}/{key}".encode() for folder in folders for key in range(210)}
    kv = SortedKeys(keys)
    level = await list_level(kv, b"/pods/", most=300, seconds=60)
    assert [each.keys for each in level.entries] == [210] * len(folders)
    assert kv.visited <= 10 * len(keys)


async def test_keys_found_before_the_time_limit_are_shown() -> None:
    kv = SortedKeys({f"{folder}/{key}".encode() for folder in range(9) for key in range(300)})
    level = await list_level(kv, b"", seconds=0)
    assert [each.path for each in level.entries] == [b"0/"] and level.more == b"1/"


async def test_a_folder_has_its_exact_size_or_none() -> None:
    small = {b"small/" + b"x" * length for length in range(1, 100)}
    kv = SortedKeys(small | {b"large/%d" % number for number in range(MOST_KEYS + 1)})
    sizes = await facts_of(SimpleNamespace(kv=kv), (await list_level(kv, b"")).entries)
    assert {path: each.stored for path, each in sizes.items()} == {b"small/": sum(map(len, small))}
