"""Takes the newest writes of a database, to look for them in another copy of the data."""

from collections import deque
from collections.abc import Sequence
from copy import replace
from functools import cache
from hashlib import sha256

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.event_records import record_name
from etcdpilot.libs.snapshot.key_records import is_tombstone, key_of, key_value, revision_of
from etcdpilot.libs.snapshot.mvcc import live_names, newest_record, read_revisions, records

SAMPLES = 8
UNAPPLIED_ENTRIES = 16  # the sample of a WAL: the first entries that its database lacks
SEARCHED_REVISIONS = 64


def digested(write: KeyValue) -> KeyValue:
    """Replace the value, which may be a secret, by its digest."""
    return replace(write, value=sha256(write.value).digest())


def newest_writes(database: BoltFile) -> tuple[KeyValue, ...]:
    return tuple(map(digested, last_puts(database)))


def last_puts(database: BoltFile) -> tuple[KeyValue, ...]:
    """Return the newest first. A restore leaves a record without a key."""
    last = newest_record(database)
    for revisions in (1, SAMPLES, SEARCHED_REVISIONS):  # each may have megabytes
        recent = records(database, last - revisions)
        puts = deque((value for name, value in recent if not is_tombstone(name)), SAMPLES)
        if len(puts) == SAMPLES:
            break
    return tuple(each for each in map(key_value, reversed(puts)) if each.key)


def final_deletion(database: BoltFile) -> KeyValue | None:
    """Return the key and revision of its last change, if that is a deletion."""
    last = newest_record(database)
    for name, value in records(database, last - 1):
        if is_tombstone(name):
            return replace(key_value(value), mod_revision=last)
    return None


def counterparts_in(
    database: BoltFile, writes: Sequence[KeyValue], *, reads_all: bool
) -> list[tuple[KeyValue, KeyValue | None]]:
    """Pair each write with what the database has at its revision. One that may have been compacted
    is left out, unless `reads_all` finds an older write of its key."""
    compacted, pairs = read_revisions(database).compacted, []
    live = cache(lambda: live_names(database))
    for write in writes:
        stored = records(database, write.mod_revision - 1, write.mod_revision)
        candidates = (digested(key_value(value)) for _, value in stored)
        theirs = next((each for each in candidates if each.key == write.key), None)
        name = record_name(write.mod_revision, 0)
        is_kept = theirs is not None or write.mod_revision > compacted
        if is_kept or (reads_all and live().get(write.key, name) < name):
            pairs.append((write, theirs))
    return pairs


def has_last_change(database: BoltFile, other: BoltFile) -> bool | None:
    """Tell whether it has the last revision of `other`, which may be a delete that no sample shows.

    Return None if a compaction hides that. The record that a restore leaves does not count.
    """
    last = newest_record(other)
    if last < read_revisions(other).current:
        return None
    recent = records(other, last - SEARCHED_REVISIONS)
    for name, value in deque((each for each in recent if key_of(each[1])), 1):
        revision = revision_of(name)[0]
        if (name, value) in records(database, revision - 1, revision):
            return True
        if is_tombstone(name) and revision > read_revisions(database).compacted:
            return False
    return None


def has_other_change(database: BoltFile, other: BoltFile) -> bool:
    """Tell whether it has given the last revision of `other` to another change."""
    last, revisions = newest_record(other), read_revisions(database)
    if not revisions.compacted < last <= revisions.current:
        return False
    theirs = {each for each in records(other, last - 1, last) if key_of(each[1])}
    return not theirs <= set(records(database, last - 1, last))


def has_other_past(database: BoltFile, older: BoltFile) -> bool:
    """Tell whether both have changed different keys at one revision.

    A compaction leaves the last write of each key. So the newest record from the time of `older`
    can show separate histories also if the last revision of `older` is compacted.
    """
    last, compacted = newest_record(older), read_revisions(older).compacted
    upto, width = last, 1
    while upto > max(compacted, 0):
        after = max(compacted, upto - width)
        for name, value in deque(records(database, after, upto), 1):
            revision, key = revision_of(name)[0], key_of(value)
            their_keys = {key_of(each) for _, each in records(older, revision - 1, revision)}
            return bool(key and any(their_keys)) and key not in their_keys
        upto, width = after, 2 * width
    return False


def have_diverged(pairs: Sequence[tuple[KeyValue, KeyValue | None]]) -> bool:
    """Judge writes by what another copy has for them. A single other value may be damage."""
    if any(theirs is None or theirs.mod_revision != own.mod_revision for own, theirs in pairs):
        return True
    return sum(own != theirs for own, theirs in pairs) > 1
