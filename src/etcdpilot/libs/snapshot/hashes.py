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

from __future__ import annotations

from collections.abc import Callable

from google_crc32c import extend

from etcdpilot.libs.snapshot.bbolt import BoltFile, Leaf
from etcdpilot.libs.snapshot.mvcc import (
    KEYS,
    OutOfRange,
    compactions,
    key_bucket,
    read_revisions,
    records,
)
from etcdpilot.libs.snapshot.one_pass import Records, require_plain
from etcdpilot.libs.snapshot.records import is_tombstone, key_of, name_after, revision_of
from etcdpilot.libs.snapshot.tables import read_progress
from etcdpilot.libs.snapshot.values import KeysHash, Snapshot

Keeps = Callable[[bytes, bytes], bool]
LeafListener = Callable[[Leaf], None]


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
