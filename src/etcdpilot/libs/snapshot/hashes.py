"""The two hashes of etcd, computed from the file alone; both are CRC-32C (Castagnoli).

The snapshot's (`snapshot status`) goes over each bucket's name and then each of its keys and
values. If two files have the same one, their content is equal, including the consistent index and
leases.

The server's hash of keys (`endpoint hashkv`) goes over the word `key` and every record up to a
revision, without those that a compaction removes. The server may not have removed them yet, so at
or below the compaction both sides count only the newest record of each key that still lives at the
revision asked for (hash.go and key_index.go in server/storage/mvcc of etcd; the same from 3.4 to
3.7). A tombstone at the compaction is not counted either: from 3.4.34 and 3.5.16 on it is kept,
older ones delete it.
"""

from collections.abc import Callable, Iterable
from copy import copy
from dataclasses import dataclass

from google_crc32c import extend

from etcdpilot.libs.snapshot.bbolt import BoltFile, Bucket, Corrupt, Leaf
from etcdpilot.libs.snapshot.key_records import (
    LIVE_SIZE,
    TOMBSTONE_SIZE,
    is_tombstone,
    key_of,
    name_after,
    names_and_keys,
    revision_of,
)
from etcdpilot.libs.snapshot.mvcc import (
    KEYS,
    OutOfRange,
    compactions,
    key_bucket,
    read_revisions,
    records,
)
from etcdpilot.libs.snapshot.snapshot_values import KeysHash, Snapshot
from etcdpilot.libs.snapshot.tables import read_progress

RECORD_SIZES = {LIVE_SIZE, TOMBSTONE_SIZE}

Keeps = Callable[[bytes, bytes], bool]
LeafListener = Callable[[Leaf], None]

POLYNOMIAL = 0x82F63B78  # Castagnoli's, its lowest power first
ONE = 1 << 31  # x^0
BYTE = 1 << 23  # x^8


# Computes both hashes of the key bucket in one pass: the snapshot's, and the server's hash of keys.
#
# Records after the compaction are read first. If a key has one, the server's hash omits its older
# records. Then both parts are combined in their order.


def require_plain(leaf: Leaf, bucket: bytes) -> None:
    if any(leaf.flags):
        raise Corrupt(f"the bucket {bucket!r} holds another bucket; etcd makes none such")
    if bucket == KEYS and not RECORD_SIZES.issuperset(leaf.key_sizes):
        raise Corrupt("the name of a record in the key bucket is not a revision")


class Records:
    """Reads every page of the key bucket once. Memory: the keys changed since the compaction."""

    def __init__(self, database: BoltFile, bucket: Bucket, compacted: int) -> None:
        """`compacted` is the revision, or -1 where there never was a compaction. Corrupt when a
        page is wrong."""
        self.count = 0
        self._compacted, self._border = compacted, name_after(compacted) if compacted >= 0 else b""
        # In the order of the file: below the border, the leaf on it, above it.
        self._below, self._on, self._above = CrcPiece(), CrcPiece(), CrcPiece()
        self._lives: dict[bytes, bool] = {}  # of keys above the border; False if deleted
        self._counting_below: CrcPiece | None = None  # where it is not all of it
        self._counting_on = CrcPiece()
        self._one_counts = False  # below the border
        above, below = database.halves(bucket, self._border)
        held = self._read_above(above)
        self._read_below(below)
        for name, value in held:
            if self._counts(name, key_of(value)):
                self._counting_below = self._counting_below or copy(self._below)
                self._counting_below.add(name + value)
                self._one_counts = True

    def hash_of_all(self, value: int) -> int:
        """The hash of the data that `value` belongs to, followed by all records."""
        return joined_crc(value, self._below, self._on, self._above)

    def hash_of_keys(self) -> int | None:
        """The server's hash of keys, if its compaction is finished. None if no key exists: then
        other rules apply."""
        if self._compacted >= 0 and not self._one_counts and not any(self._lives.values()):
            return None
        return joined_crc(
            extend(0, KEYS), self._counting_below or self._below, self._counting_on, self._above
        )

    def _read_above(self, leaves: Iterable[Leaf]) -> list[tuple[bytes, bytes]]:
        """Returns the records of the first leaf that are before the border."""
        held: list[tuple[bytes, bytes]] = []
        lives, border = self._lives, self._border
        for place, leaf in enumerate(leaves):
            packed = self._packed(leaf)
            if place:
                self._above.add(packed)
            else:
                self._on.add(packed)
                held = [item for item in leaf.items() if item[0] < self._border]
                self._counting_on.add(packed[sum(len(name) + len(value) for name, value in held) :])
            if self._compacted >= 0:
                for name, key in names_and_keys(leaf):
                    if name >= border:
                        lives[key] = not is_tombstone(name)
        return held

    def _read_below(self, leaves: Iterable[Leaf]) -> None:
        lives = self._lives
        for leaf in leaves:
            packed = counting = self._packed(leaf)
            if any(key in lives or is_tombstone(name) for name, key in names_and_keys(leaf)):
                self._counting_below = self._counting_below or copy(self._below)
                items = (item for item in leaf.items() if self._counts(item[0], key_of(item[1])))
                counting = b"".join(name + value for name, value in items)
            if self._counting_below is not None:
                self._counting_below.add(counting)
            self._below.add(packed)
            self._one_counts = self._one_counts or bool(counting)

    def _packed(self, leaf: Leaf) -> bytes:
        require_plain(leaf, KEYS)
        self.count += leaf.count
        return leaf.packed()

    def _counts(self, name: bytes, key: bytes) -> bool:
        """Whether the server's hash includes a record before the border."""
        return not is_tombstone(name) and key not in self._lives


def read_snapshot(
    database: BoltFile, *, hash_keys: bool = False, on_keys: LeafListener | None = None
) -> tuple[Snapshot, KeysHash | None]:
    """Reads every page in use once. Corrupt when one is wrong. With `hash_keys`, that pass also
    gives the hash of keys at the snapshot's own revision and compaction. `on_keys` gets each
    leaf of the key bucket, in order."""
    database.require_whole()
    value = count = 0
    keys_value: int | None = None
    scheduled, finished = compactions(database)
    for bucket in database.buckets():
        value = extend(value, bucket.name)
        if hash_keys and bucket.name == KEYS and finished >= scheduled and not on_keys:
            records = Records(database, bucket, finished)
            value, count = records.hash_of_all(value), count + records.count
            keys_value = records.hash_of_keys()
            continue
        for leaf in database.leaves(bucket):
            require_plain(leaf, bucket.name)
            value, count = extend(value, leaf.packed()), count + leaf.count
            if on_keys and bucket.name == KEYS:
                on_keys(leaf)
    snapshot = _snapshot(database, value, count)
    if keys_value is None:
        return snapshot, hash_of_keys(database) if hash_keys else None
    return snapshot, KeysHash(keys_value, snapshot.current_revision, finished)


def _snapshot(database: BoltFile, value: int, count: int) -> Snapshot:
    revisions, progress = read_revisions(database), read_progress(database)
    return Snapshot(
        revision=revisions.newest_record,
        hash=value,
        records=count,
        total_size=database.meta.size,
        compact_revision=revisions.compacted,
        consistent_index=progress.consistent_index,
        term=progress.term,
        storage_version=progress.storage_version,
        cluster_version=progress.cluster_version,
    )


def hash_of_keys(
    database: BoltFile, *, revision: int | None = None, compact_revision: int | None = None
) -> KeysHash:
    """The hash that a server with this data gives for `revision`, compacted at `compact_revision`.

    Both default to the snapshot's own. A later compaction than its own can be asked for: the live
    cluster may have compacted since. OutOfRange when the snapshot cannot tell, because records are
    gone or not there yet.
    """
    revisions = read_revisions(database)
    upto = revisions.current if revision is None else revision
    compacted = revisions.compacted if compact_revision is None else compact_revision
    revisions.require(upto)
    if not revisions.compacted <= compacted <= upto:
        raise OutOfRange(
            f"the hash is for a compaction at revision {compacted}, but this snapshot only gives hashes for "
            f"compactions at revisions {revisions.compacted} to {upto}"
        )
    settled = revisions.finished_compaction >= compacted
    keeps = _keeper(database, compacted, upto, settled) if compacted >= 0 else None
    border, end = name_after(compacted) if keeps else b"", name_after(upto)
    value = extend(0, KEYS)
    for leaf in database.leaves(key_bucket(database)):
        require_plain(leaf, KEYS)
        if leaf.count and leaf.last_key() < end and next(leaf.items())[0] >= border:
            value = extend(value, leaf.packed())
            continue
        for name, record in leaf.items():
            if name < end and (keeps is None or name >= border or keeps(name, record)):
                value = extend(value, name + record)
    return KeysHash(value, upto, compacted)


def _keeper(database: BoltFile, compacted: int, upto: int, settled: bool) -> Keeps:
    """A function that tells whether the server's hash includes a record at or below the compaction.

    Memory: the keys changed since the compaction; every key's newest record too while a compaction
    has not finished.
    """
    lives = {
        key_of(value): not is_tombstone(name) for name, value in records(database, compacted, upto)
    }
    newest = (
        None
        if settled
        else {key_of(value): name for name, value in records(database, upto=compacted)}
    )

    def is_newest_of_a_live_key(name: bytes, value: bytes) -> bool:
        if is_tombstone(name) or (key := key_of(value)) in lives:
            return False
        return newest is None or newest[key] == name

    if any(lives.values()) or any(
        is_newest_of_a_live_key(*record) for record in records(database, upto=compacted)
    ):
        return is_newest_of_a_live_key
    # Where no key lives, the server leaves nothing out but the tombstone at the compaction.
    return lambda name, value: not (is_tombstone(name) and revision_of(name)[0] == compacted)


# CRC-32C of pieces that are hashed separately and then combined.
#
# The checksum of `a + b` follows from those of `a` and of `b` and the length of `b`: the first is
# multiplied by x^(8·length) modulo the polynomial, as if that many zero bytes followed, and the
# second is added (Mark Adler's method, as in zlib's crc32_combine).


@dataclass(slots=True)
class CrcPiece:
    """The checksum of what was hashed so far, and its length."""

    value: int = 0
    size: int = 0

    def add(self, data: bytes) -> None:
        self.value = extend(self.value, data)
        self.size += len(data)


def joined_crc(value: int, *pieces: CrcPiece) -> int:
    """The checksum of the data that `value` belongs to, followed by the pieces."""
    for piece in pieces:
        value = multiplied(value, power(BYTE, piece.size)) ^ piece.value
    return value


def power(base: int, exponent: int) -> int:
    found = ONE
    while exponent:
        if exponent & 1:
            found = multiplied(found, base)
        base = multiplied(base, base)
        exponent >>= 1
    return found


def multiplied(one: int, other: int) -> int:
    """Two polynomials over GF(2) modulo Castagnoli's; bit 31 is x^0."""
    product = 0
    for place in range(31, -1, -1):
        if one >> place & 1:
            product ^= other
        other = other >> 1 ^ (POLYNOMIAL if other & 1 else 0)
    return product
