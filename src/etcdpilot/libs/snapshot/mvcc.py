"""The keys in a snapshot: every record in the order of revisions, and the keys that live at one of
them."""

from collections.abc import Iterator

from msgspec import Struct

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import BoltFile, Bucket, Corrupt, Leaf
from etcdpilot.libs.snapshot.key_records import (
    LIVE_SIZE,
    TOMBSTONE_SIZE,
    is_tombstone,
    key_of,
    key_value,
    name_after,
    revision_of,
)

KEYS, META = b"key", b"meta"
SCHEDULED, FINISHED = b"scheduledCompactRev", b"finishedCompactRev"
NEVER = -1
NAME_SIZES = frozenset((LIVE_SIZE, TOMBSTONE_SIZE))


class OutOfRange(ValueError):
    """The snapshot does not contain this revision: it was compacted, or is newer."""


class Revisions(Struct, frozen=True):
    """The revisions that a snapshot contains. -1 if there never was a compaction."""

    current: int  # etcd goes on counting from here
    newest_record: int  # what `snapshot status` calls the revision; 0 without any record
    scheduled_compaction: int = NEVER
    finished_compaction: int = NEVER

    @property
    def compacted(self) -> int:
        """Revisions up to this one are compacted, or are being compacted."""
        return max(self.scheduled_compaction, self.finished_compaction)

    def require(self, revision: int) -> None:
        if revision > self.current:
            raise OutOfRange(
                f"revision {revision} is not in the snapshot, which ends at {self.current}"
            )
        if revision < self.compacted:
            raise OutOfRange(
                f"revision {revision} was compacted away: the snapshot begins at {self.compacted}"
            )


def key_bucket(database: BoltFile) -> Bucket:
    """The bucket of all records; Corrupt when there is none, as in a bbolt file of some other
    program."""
    bucket = database.bucket(KEYS)
    if bucket is None:
        raise Corrupt(
            "there is no bucket of keys in it: this is a bbolt database, but not one of etcd"
        )
    return bucket


def read_revisions(database: BoltFile) -> Revisions:
    """The revisions that etcd would find when it starts with this file."""
    scheduled, finished = compactions(database)
    newest = newest_record(database)
    # A store counts from 1; and after a compaction of nothing but tombstones no record is as new as
    # the compaction.
    return Revisions(max(1, newest, scheduled, finished), newest, scheduled, finished)


def compactions(database: BoltFile) -> tuple[int, int]:
    """The revisions up to which a compaction was begun, and was finished; -1 where there never was
    one."""
    table = database.table(META)
    return _main_of(table.get(SCHEDULED)), _main_of(table.get(FINISHED))


def newest_record(database: BoltFile) -> int:
    """The main revision of the last record. 0 if there is none."""
    last = 0
    for leaf in database.leaves(key_bucket(database), b"\xff"):
        if leaf.count:
            last = revision_of(leaf.last_key())[0]
    return last


def key_leaves(database: BoltFile, first: bytes = b"") -> Iterator[Leaf]:
    """The leaves with the records, from the one that the name `first` belongs to."""
    for leaf in database.leaves(key_bucket(database), first):
        if not NAME_SIZES.issuperset(leaf.key_sizes):
            raise Corrupt("the name of a record in the key bucket is not a revision")
        yield leaf


def records(
    database: BoltFile, after: int = NEVER, upto: int | None = None
) -> Iterator[tuple[bytes, bytes]]:
    """Name and raw value of each record with `after` < revision ≤ `upto`, in order; one page in
    memory at a time."""
    first = name_after(after) if after >= 0 else b""
    end = None if upto is None else name_after(upto)
    for leaf in key_leaves(database, first):
        for name, value in leaf.items():
            if end is not None and name >= end:
                return
            if name >= first:
                yield name, value


def record_named(database: BoltFile, name: bytes) -> bytes:
    """The raw value of one record. Corrupt if there is none of this name."""
    for leaf in database.leaves(key_bucket(database), name):
        for each, record in leaf.items():
            if each == name:
                return record
    raise Corrupt(f"the record {name!r} is missing")


def live_names(
    database: BoltFile, *, at: int | None = None, prefix: bytes = b""
) -> dict[bytes, bytes]:
    """Each live key, with the name of its newest record. Memory: about 200 bytes a key; values are
    not held.

    Without the empty key: no client can write or read it. etcd's restore leaves one behind when it
    bumps the revision. OutOfRange when the snapshot does not hold revision `at`.
    """
    if at is not None:
        read_revisions(database).require(at)
    newest: dict[bytes, bytes] = {}
    for name, value in records(database, upto=at):
        key = key_of(value)
        if not key.startswith(prefix):
            continue
        if is_tombstone(name):
            newest.pop(key, None)
        else:
            newest[key] = name
    newest.pop(b"", None)
    return newest


def live_keys(
    database: BoltFile, *, at: int | None = None, prefix: bytes = b""
) -> Iterator[KeyValue]:
    """Each live key with its value, in the order of its last change; one value in memory at a
    time."""
    newest = live_names(database, at=at, prefix=prefix)
    for name, value in records(database, upto=at):
        if newest.get(key_of(value)) == name:
            yield key_value(value)


def live_count(database: BoltFile) -> int:
    """How many live keys there are, without the empty one. Memory: about 100 bytes a key.

    `etcdutl snapshot status` calls it `totalKey` from 3.6 on, and counts the empty key.
    """
    seen: set[bytes] = set()
    for name, value in records(database):
        if is_tombstone(name):
            seen.discard(key_of(value))
        else:
            seen.add(key_of(value))
    seen.discard(b"")
    return len(seen)


def _main_of(name: bytes | None) -> int:
    return NEVER if name is None else revision_of(name)[0]
