"""Keys as a tree of their parts between slashes, with how many and how big."""

from __future__ import annotations

import re
from array import array
from collections.abc import Iterator
from copy import replace
from dataclasses import dataclass
from heapq import merge
from itertools import groupby, pairwise
from operator import itemgetter

PART = re.compile(rb"/[^/]*|[^/]+")


class Leaves:
    """Names in rising order, each with the size of one key. Packed, because an object for each of a
    million keys takes hundreds of megabytes."""

    def __init__(self) -> None:
        self.last = b""
        self._names, self._ends, self._sizes = bytearray(), array("Q", (0,)), array("Q")

    def append(self, name: bytes, size: int) -> None:
        self.last = name
        self._names += name
        self._ends.append(len(self._names))
        self._sizes.append(size)

    def __iter__(self) -> Iterator[tuple[bytes, Branch]]:
        for (start, end), size in zip(pairwise(self._ends), self._sizes, strict=True):
            yield bytes(self._names[start:end]), Branch(1, size, own=True)


@dataclass(slots=True)
class Branch:
    """`keys` and `size` (bytes of keys and values) count everything at and below it; `own` says
    that it is itself a key."""

    keys: int = 0
    size: int = 0
    own: bool = False
    _branches: dict[bytes, Branch] | None = None
    _leaves: Leaves | None = None

    def add(self, parts: list[bytes], size: int) -> None:
        self.keys += 1
        self.size += size
        if not parts:
            self.own = True
            return
        name, *rest = parts
        if not rest and (self._leaves is None or name > self._leaves.last):
            self._leaves = self._leaves or Leaves()
            self._leaves.append(name, size)
            return
        branches = self._branches = self._branches or {}
        (branches.get(name) or branches.setdefault(name, Branch())).add(rest, size)

    def below(self) -> Iterator[tuple[bytes, Branch]]:
        """By name. A name can be among both the branches and the leaves."""
        if not self._branches:
            yield from self._leaves or ()
            return
        by_name = itemgetter(0)
        branches = sorted(self._branches.items(), key=by_name)
        for name, same in groupby(merge(branches, self._leaves or (), key=by_name), by_name):
            branch, *leaves = (each for _, each in same)
            for leaf in leaves:
                branch = replace(
                    branch, keys=branch.keys + 1, size=branch.size + leaf.size, own=True
                )
            yield name, branch


def parts_of(key: bytes, prefix: bytes, depth: int) -> list[bytes]:
    """`/a/b/c` below `/a` is `/b`, `/c`: its first `depth` parts."""
    return PART.findall(key, len(prefix))[:depth]
