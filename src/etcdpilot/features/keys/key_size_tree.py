"""Keys as a tree of their parts between slashes, with how many and how big."""

from __future__ import annotations

import re
from array import array
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from copy import replace
from dataclasses import dataclass
from heapq import merge
from itertools import accumulate, groupby, pairwise, starmap
from operator import itemgetter

from etcdpilot.etcd.keys import prefix_end
from etcdpilot.model.sentences import printable

PART = re.compile(rb"/[^/]*|[^/]+")


class Leaves:
    """Names in rising order that have nothing listed below them: keys, and folders at the deepest
    level. Packed, because an object for each of a million keys takes hundreds of megabytes."""

    def __init__(self) -> None:
        self.last = b""
        self._names, self._ends, self._sizes = bytearray(), array("Q", (0,)), array("Q")
        self._keys_below = array("I")  # 0 for a key

    def extend(self, names: Sequence[bytes], sizes: Sequence[int], keys_below: int) -> None:
        self.last = names[-1]
        self._ends.extend(accumulate(map(len, names), initial=self._ends.pop()))
        self._names += b"".join(names)
        self._sizes.extend(sizes)
        self._keys_below.extend([keys_below] * len(names))

    def _names_in[Text: (str, bytes)](self, joined: Text) -> Iterator[Text]:
        return map(joined.__getitem__, starmap(slice, pairwise(self._ends)))

    def printable_columns(self) -> tuple[Iterator[str], Sequence[int], Sequence[int]]:
        """Return the names as text, the number of keys below each, and their size or its own."""
        joined = bytes(self._names)
        if joined.isascii() and (text := joined.decode()).isprintable():
            return self._names_in(text), self._keys_below, self._sizes
        return map(printable, self._names_in(joined)), self._keys_below, self._sizes

    def __iter__(self) -> Iterator[tuple[bytes, Branch]]:
        rows = zip(self._names_in(bytes(self._names)), self._keys_below, self._sizes, strict=True)
        return ((name, Branch(keys or 1, size, not keys)) for name, keys, size in rows)


@dataclass(slots=True)
class Branch:
    """`keys` and `size` (bytes of keys and values) count everything at and below it; `own` says
    that it is itself a key."""

    keys: int = 0
    size: int = 0
    own: bool = False
    _branches: dict[bytes, Branch] | None = None
    _leaves: Leaves | None = None

    def add_keys(self, keys: list[bytes], sizes: list[int], prefix: bytes, depth: int) -> None:
        """Add sorted keys with their first `depth` parts after the prefix: `/a/b/c` below `/a` has
        `/b` and `/c`. Neighbours that end in one folder are added together, which saves time."""
        first = 0
        while first < len(keys):
            parts = PART.findall(keys[first], len(prefix))
            if len(parts) > depth:
                folder = prefix + b"".join(parts[:depth]) + b"/"
                end = bisect_left(keys, prefix_end(folder), first)
                *path, name = parts[:depth]
                self._add(path, [name], [sum(sizes[first:end])], end - first)
            elif parts:
                end, start = (
                    _end_of_siblings(keys, first, prefix),
                    len(keys[first]) - len(parts[-1]),
                )
                self._add(parts[:-1], [key[start:] for key in keys[first:end]], sizes[first:end], 0)
            else:
                end = first + 1
                self.keys, self.size, self.own = self.keys + 1, self.size + sizes[first], True
            first = end

    def _add(self, path: list[bytes], names: list[bytes], sizes: list[int], below: int) -> None:
        """Add these keys to the branch at `path`, or one folder that has so many keys `below`."""
        keys, size, branch = below or len(names), sum(sizes), self
        for part in path:
            branch.keys, branch.size = branch.keys + keys, branch.size + size
            branch = branch._branch(part)
        branch.keys, branch.size = branch.keys + keys, branch.size + size
        leaves = branch._leaves = branch._leaves or Leaves()
        if below and names[0] <= leaves.last:  # `/a/b` comes after `/a-b`, or in the next page
            folder = branch._branch(names[0])
            folder.keys, folder.size = folder.keys + keys, folder.size + size
        else:
            leaves.extend(names, sizes, below)

    def _branch(self, name: bytes) -> Branch:
        branches = self._branches = self._branches or {}
        return branches.get(name) or branches.setdefault(name, Branch())

    @property
    def is_last(self) -> bool:
        """Tell whether nothing is listed below it."""
        return self._branches is None and self._leaves is None

    @property
    def only_leaves(self) -> Leaves | None:
        """Return what is listed below it, if none of that goes deeper."""
        return None if self._branches else self._leaves

    def below(self) -> Iterator[tuple[bytes, Branch]]:
        """By name. A name can be among both the branches and the leaves."""
        return self._merged(self._branches) if self._branches else iter(self._leaves or ())

    def _merged(self, branches: dict[bytes, Branch]) -> Iterator[tuple[bytes, Branch]]:
        by_name = itemgetter(0)
        all_ones = merge(sorted(branches.items(), key=by_name), self._leaves or (), key=by_name)
        for name, same in groupby(all_ones, by_name):
            branch, *leaves = (each for _, each in same)
            for leaf in leaves:
                keys, size = branch.keys + leaf.keys, branch.size + leaf.size
                branch = replace(branch, keys=keys, size=size, own=leaf.own)
            yield name, branch


def _end_of_siblings(keys: list[bytes], first: int, prefix: bytes) -> int:
    """Return where the keys end that differ from this one only after their last slash."""
    slash = keys[first].rfind(b"/")
    folder = keys[first][: slash + 1] if slash >= len(prefix) else prefix
    for end in range(first + 1, len(keys)):
        if not keys[end].startswith(folder) or keys[end].rfind(b"/") != slash:
            return end
    return len(keys)
