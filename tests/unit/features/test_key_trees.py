"""The tree that `kv ls` shows."""

from __future__ import annotations

import tracemalloc

from hypothesis import given
from hypothesis import strategies as st

from etcdpilot.features.keys.key_size_tree import Branch, parts_of
from etcdpilot.features.keys.views import tree_lines

KEYS = st.sets(st.text("a-/z", min_size=1, max_size=6).map(str.encode))


@given(KEYS, st.integers(1, 4))
def test_every_branch_counts_the_keys_below_it(keys, depth):
    root, paths = Branch(), {key: parts_of(key, b"", depth) for key in sorted(keys)}
    for key, parts in paths.items():
        root.add(parts, len(key))

    def check(branch, path):
        inside = {key: parts for key, parts in paths.items() if parts[: len(path)] == path}
        assert (branch.keys, branch.size) == (len(inside), sum(map(len, inside)))
        assert branch.own == (path in inside.values())
        names = {parts[len(path)] for parts in inside.values() if parts != path}
        assert [name for name, _ in branch.below()] == sorted(names)
        for name, below in branch.below():
            check(below, [*path, name])

    check(root, [])


def test_a_listing_needs_little_more_memory_than_the_names_of_its_keys():
    tracemalloc.start()
    try:
        root = Branch()
        for number in range(10_000):
            root.add([b"/bulk", b"/%08d" % number], 7400)
        assert sum(1 for _ in tree_lines(root, b"")) == 10_002
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 10_000 * 80
