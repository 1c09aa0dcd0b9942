"""The tree that `kv ls` shows."""

from __future__ import annotations

import json
import tracemalloc
from itertools import batched

from hypothesis import given
from hypothesis import strategies as st

from etcdpilot.features.keys.key_size_tree import PART, Branch
from etcdpilot.features.keys.views import tree_blocks, tree_json

KEYS = st.sets(st.text("a-/z", min_size=1, max_size=6).map(str.encode))


@given(KEYS, st.integers(1, 4), st.sampled_from([b"", b"/", b"a", b"/a"]), st.integers(1, 9))
def test_every_branch_counts_the_keys_below_it(keys, depth, prefix, in_a_page):
    root, paths = Branch(), {prefix + key: PART.findall(key) for key in sorted({b"", *keys})}
    for page in batched(paths, in_a_page, strict=False):
        root.add_keys(list(page), list(map(len, page)), prefix, depth)

    def check(branch, path):
        inside = {key: parts for key, parts in paths.items() if parts[: len(path)] == path}
        assert (branch.keys, branch.size) == (len(inside), sum(map(len, inside)))
        assert branch.own == (path in inside.values())
        names = {parts[len(path)] for parts in inside.values() if parts[:depth] != path}
        assert [name for name, _ in branch.below()] == sorted(names)
        for name, below in branch.below():
            check(below, [*path, name])

    check(root, [])


def test_the_document_tells_keys_from_folders_at_the_deepest_level():
    root = Branch()
    root.add_keys([b'/a/"', b"/a/b/1", b"/a/b/2"], [1, 2, 3], b"", 2)
    key = {"name": '/"', "keys": 1, "size": 1, "is_key": True, "below": []}
    folder = {"name": "/b", "keys": 2, "size": 5, "is_key": False, "below": []}
    top = {"name": "/a", "keys": 3, "size": 6, "is_key": False, "below": [key, folder]}
    expected = {"name": "", "keys": 3, "size": 6, "is_key": False, "below": [top]}
    assert "".join(tree_json(root, b"")) == json.dumps(expected, indent=2)


def test_a_listing_needs_little_more_memory_than_the_names_of_its_keys():
    tracemalloc.start()
    try:
        root = Branch()
        for number in range(10_000):
            root.add_keys([b"/bulk/%08d" % number], [7400], b"", 2)
        assert sum(block.count("\n") + 1 for block in tree_blocks(root, b"")) == 10_002
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 10_000 * 80
