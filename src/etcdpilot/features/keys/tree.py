"""Keys as a tree of their parts between slashes, with how many and how big."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from types import MappingProxyType

NOTHING_BELOW: Mapping[bytes, Branch] = MappingProxyType({})


@dataclass(slots=True)
class Branch:
    """`keys` and `size` (bytes of keys and values) count everything at and below it; `own` says
    that it is itself a key."""

    keys: int = 0
    size: int = 0
    own: bool = False
    _below: dict[bytes, Branch] | None = None  # most branches are single keys, and need none

    @property
    def below(self) -> Mapping[bytes, Branch]:
        return self._below or NOTHING_BELOW

    def add(self, parts: list[bytes], size: int) -> None:
        here = self
        here._count(size)
        for part in parts:
            below = here._below = here._below or {}
            here = below.get(part) or below.setdefault(part, Branch())
            here._count(size)
        here.own = True

    def _count(self, size: int) -> None:
        self.keys += 1
        self.size += size


def parts_of(key: bytes, prefix: bytes, depth: int) -> list[bytes]:
    """`/a/b/c` below `/a` is `/b`, `/c`: its first `depth` parts."""
    return re.findall(rb"/[^/]*|[^/]+", key[len(prefix) :])[:depth]
