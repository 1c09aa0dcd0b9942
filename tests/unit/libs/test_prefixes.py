"""Sizes are grouped by prefixes that say what takes the space."""

from __future__ import annotations

import tracemalloc

from hypothesis import given, settings
from hypothesis import strategies as st

from etcdpilot.libs.prefixes import PrefixTree
from lab.support.extent import examples


def grouped(sizes):
    tree = PrefixTree()
    for key, size in sorted(sizes.items()):
        tree.add(key.encode(), size, 1, size)
    return tree.sizes()


def names(sizes):
    return [each.prefix.decode() for each in grouped(sizes)]


def keys(prefix, count, size=1000, namespaces=1):
    return {f"{prefix}ns{n % namespaces}/{n}": size for n in range(count)}


def cluster(root="/registry/"):
    kinds = ("pods", "secrets", "configmaps", "leases", "minions")
    return {"compact_rev_key": 30} | {
        key: size
        for kind in kinds
        for key, size in keys(f"{root}{kind}/", 50, namespaces=5).items()
    }


def test_a_folder_that_holds_everything_is_divided():
    assert "/registry/pods/" in names(cluster())
    assert "/tenant/registry/pods/" in names(cluster("/tenant/registry/"))


def test_a_resource_that_is_spread_over_namespaces_is_named_as_a_whole():
    assert (
        names(cluster() | keys("/registry/events/", 3000, namespaces=30))[0] == "/registry/events/"
    )


def test_a_namespace_that_holds_most_of_a_resource_is_named():
    assert names(cluster() | keys("/registry/events/", 3000))[0] == "/registry/events/ns0/"


def test_one_large_key_is_named():
    first = grouped(cluster() | {"/registry/configmaps/ns0/large": 900_000})[0]
    assert (first.prefix, first.is_key) == (b"/registry/configmaps/ns0/large", True)


def test_keys_without_slashes_are_grouped_at_colons():
    sizes = {f"session:{n}": 100 for n in range(900)} | {f"user:{n}": 100 for n in range(100)}
    assert names(sizes) == ["session:", "user:"]


@given(st.dictionaries(st.text("ab/:", min_size=1, max_size=30), st.integers(1, 200_000)))
@settings(max_examples=examples(200), deadline=None)
def test_each_key_is_counted_once(sizes):
    found = grouped(sizes)
    assert sum(each.keys for each in found) == len(sizes)
    assert sum(each.record_bytes for each in found) == sum(sizes.values())


def test_the_memory_does_not_grow_with_the_number_of_folders():
    def peak(count):
        tree = PrefixTree()
        tracemalloc.start()
        try:
            for number in range(count):
                tree.add(b"/jobs/%08d/state" % number, 100, 1, 100)
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert peak(20_000) < 2 * peak(2_000)
