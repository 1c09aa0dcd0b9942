"""Finds the newest record of each live key, during a pass that reads the database anyway.

Memory: 13 bytes for each record. Keys are told apart by a hash of 64 bits and 10 bits of a CRC.
Among ten million keys, two are confused once in 300 million runs. That gives a wrong hash of keys,
which fails a check and changes no data.
"""

from array import array
from collections import defaultdict
from dataclasses import dataclass

from google_crc32c import extend

from etcdpilot.libs.snapshot.bbolt import BoltFile, Leaf
from etcdpilot.libs.snapshot.hashes import CrcPiece, joined_crc
from etcdpilot.libs.snapshot.key_records import is_tombstone, key_value, names_and_keys
from etcdpilot.libs.snapshot.mvcc import KEYS, key_bucket, record_named

PARTS = 1024  # only the keys of one part are in a dict at a time
RUN_BYTES = 4 << 20
DEAD, LIVE, LIVE_WITH_PREFIX = range(3)


@dataclass(slots=True)
class LeafRun:
    """Holds the checksum of neighbouring leaves. They are read again only for a dead record."""

    name: bytes  # of a record in its first leaf
    first: int  # the number of its first record
    checksum: CrcPiece
    count: int = 0


class LiveRecords:
    """Takes each leaf of the key bucket in order. Call `finish` after the last one."""

    def __init__(self, prefix: bytes, suffixes: tuple[bytes, ...]) -> None:
        self.with_suffix: dict[bytes, bytes] = {}  # live keys, and the names of their records
        self._prefix = prefix
        self._suffixes = suffixes
        self._states = bytearray()  # of each record
        self._runs: list[LeafRun] = []
        self._parts: dict[int, tuple[array[int], array[int]]] = defaultdict(
            lambda: (array("q"), array("I"))
        )

    def add(self, leaf: Leaf) -> None:
        if not leaf.count:
            return
        if not self._runs or self._runs[-1].checksum.size >= RUN_BYTES:
            self._runs.append(LeafRun(leaf.last_key(), len(self._states), CrcPiece()))
        self._runs[-1].checksum.add(leaf.packed())
        self._runs[-1].count += leaf.count
        for name, key in names_and_keys(leaf):
            hashes, numbers = self._parts[extend(0, key) % PARTS]
            hashes.append(hash(key))
            numbers.append(len(self._states))
            if is_tombstone(name) or not key:  # an earlier restore has left the empty key
                self._states.append(DEAD)
                self.with_suffix.pop(key, None)
                continue
            self._states.append(LIVE_WITH_PREFIX if key.startswith(self._prefix) else LIVE)
            if key.endswith(self._suffixes):
                self.with_suffix[key] = bytes(name)

    def finish(self) -> None:
        """Mark the records that a later one of their key has replaced."""
        states = bytearray(len(self._states))
        for hashes, numbers in self._parts.values():
            newest = dict(zip(hashes, numbers, strict=True))
            for number in newest.values():
                states[number] = self._states[number]
        self._states = states
        self._parts.clear()

    @property
    def has_prefix(self) -> bool:
        """Tell whether a live key begins with the prefix."""
        return LIVE_WITH_PREFIX in self._states

    def value_in(self, database: BoltFile, key: bytes) -> bytes:
        """Read the value of a key that has one of the suffixes. It is empty if there is none."""
        wanted = self.with_suffix.get(key)
        return b"" if wanted is None else key_value(record_named(database, wanted)).value

    def hash_in(self, database: BoltFile) -> int:
        """Compute etcd's hash of keys over the live records alone."""
        value: int = extend(0, KEYS)
        bucket = key_bucket(database)
        for run in self._runs:
            states = self._states[run.first : run.first + run.count]
            if DEAD not in states:
                value = joined_crc(value, run.checksum)
            elif any(states):
                items = (
                    item for leaf in database.leaves(bucket, run.name) for item in leaf.items()
                )
                for state, (name, content) in zip(states, items, strict=False):
                    if state != DEAD:
                        value = extend(extend(value, name), content)
        return value
