"""Computes how many bytes of a snapshot each prefix uses, for present keys and for the history."""

from collections.abc import Iterator
from dataclasses import dataclass

from etcdpilot.libs.prefixes import PrefixSize, PrefixTally, PrefixTree
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.key_records import is_tombstone, key_of
from etcdpilot.libs.snapshot.mvcc import records


@dataclass(slots=True)
class Tally:
    """Of one key. `live_bytes`: its newest record, or 0 if it is deleted."""

    live_bytes: int = 0
    records: int = 0
    record_bytes: int = 0


def sizes_by_prefix(
    database: BoltFile, *, depth: int | None = None, prefix: bytes = b""
) -> tuple[PrefixSize, ...]:
    """The largest first. `depth` is how many parts between slashes make a group; without it, large
    groups are divided until they say something. Memory: about 200 bytes a key."""
    if depth is None:
        tree = PrefixTree()
        for key, each in _tallies(database, prefix):
            tree.add(key, each.live_bytes, each.records, each.record_bytes)
        return tree.sizes()
    groups: dict[bytes, PrefixTally] = {}
    for key, each in _tallies(database, prefix):
        name = group_of(key, depth)
        own = PrefixTally(
            key, int(each.live_bytes > 0), each.live_bytes, each.records, each.record_bytes
        )
        groups.setdefault(name, PrefixTally(name)).count(own)
    sizes = (group.as_size() for group in groups.values())
    return tuple(sorted(sizes, key=lambda size: (-size.record_bytes, size.prefix)))


def _tallies(database: BoltFile, prefix: bytes) -> Iterator[tuple[bytes, Tally]]:
    """In the order of the keys."""
    tallies: dict[bytes, Tally] = {}
    for name, value in records(database):
        key = key_of(value)
        if not key or not key.startswith(prefix):
            # the empty key is left by a restore that bumped the revision; no client can read it
            continue
        tally = tallies.get(key) or tallies.setdefault(key, Tally())
        tally.records += 1
        tally.record_bytes += len(value)
        tally.live_bytes = 0 if is_tombstone(name) else len(value)
    return ((key, tallies[key]) for key in sorted(tallies))


def group_of(key: bytes, depth: int) -> bytes:
    """The first `depth` parts of a key with their slashes: `/registry/pods/` at depth 2; b""
    without a slash."""
    root = int(key.startswith(b"/"))
    *folders, rest = key[root:].split(b"/", max(depth, 0))
    return key.removesuffix(rest) if folders else b""
