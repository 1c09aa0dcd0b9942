"""Compares two databases in all records that both have, or must have, and in their users, roles and
leases.

A record never changes once it is written. So two copies of one history differ only by their ends,
and by what a compaction has removed. Any other difference is damage, or a second history.

Both files are read once, side by side, with one page of each in memory.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import ExitStack
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.salvage.scratch_databases import scratch_database
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.key_records import (
    LIVE_SIZE,
    is_tombstone,
    key_of,
    key_value,
    name_after,
)
from etcdpilot.libs.snapshot.mvcc import KEYS, read_revisions, records
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.libs.snapshot.writer import Item, write_snapshot

MOST_LISTED = 1000  # more differing records are only counted, and are not taken for damage
NEWEST = "CREATE TABLE newest (side, key, lone, PRIMARY KEY (side, key)) WITHOUT ROWID"

Pair = tuple[bytes, Item | None, Item | None]  # a position, and the record of each database there
NewestRow = tuple[int, bytes, bytes | None]  # a side, a key, and its position if only that has it

BCRYPT = re.compile(rb"(\$2.{27})(.{31})", re.DOTALL)  # the cost with the salt, and the digest


@dataclass
class RecordDifferences:
    """Says in which records two databases differ. A position is a record's name without its `t`."""

    upto: int  # the last revision that was compared
    count: int = 0
    keys: dict[bytes, tuple[bytes, ...]] = field(
        default_factory=dict
    )  # by position, the first ones
    has_lone: bool = False  # one database lacks a record that it must have
    has_unlike: bool = False  # two records differ by more than a few changed bytes can explain
    last_differing: bytes = b""
    last_equal: bytes = b""

    @property
    def may_be_damage(self) -> bool:
        """Tell whether changed bytes or a lost page can explain all differences."""
        return not self.has_unlike and self.count <= MOST_LISTED

    @property
    def agree_afterwards(self) -> bool:
        """Tell whether an equal record follows the last difference. Two histories stay apart."""
        return self.last_equal > self.last_differing

    def add(self, position: bytes, *keys: bytes) -> None:
        """Note one record that differs, with its key in each database that has it."""
        self.count += 1
        self.last_differing = max(self.last_differing, position)
        if len(self.keys) < MOST_LISTED:
            self.keys[position] = keys


def compare_records(
    one: Path, other: Path, *, upto: int, must_be_complete: bool, scratch: Path
) -> RecordDifferences:
    """Compare the records up to the revision `upto`, which both databases must have reached.

    If they `must_be_complete`, a record that only one has is a difference too, unless a compaction
    explains that. Temporary files go into the folder `scratch`.
    """
    found = RecordDifferences(upto)
    with ExitStack() as stack:
        first, second = (stack.enter_context(BoltFile.open(each)) for each in (one, other))
        pairs = side_by_side(records(first, upto=upto), records(second, upto=upto))
        compared = with_contents_compared(pairs, found)
        if not must_be_complete:
            for _ in compared:
                pass
            return found
        compactions = (read_revisions(second).compacted, read_revisions(first).compacted)
        rows = rows_below_compactions(compared, compactions, found)
        for key, position in lone_and_last(rows, scratch):
            found.has_lone = True
            found.add(position, key)
    return found


def lone_and_last(rows: Iterable[NewestRow], scratch: Path) -> Iterator[tuple[bytes, bytes]]:
    """Yield the key and the position of each lone record that no later row of its key follows."""
    import sqlite3  # `doctor` loads this module also where Python lacks SQLite

    try:
        with ExitStack() as stack:
            newest = scratch_database(scratch, stack, NEWEST)
            newest.executemany("INSERT OR REPLACE INTO newest VALUES (?, ?, ?)", rows)
            yield from newest.execute("SELECT key, lone FROM newest WHERE lone NOT NULL")
    except sqlite3.OperationalError as error:
        raise OSError(0, f"A temporary file could not be written: {error}") from error


def side_by_side(ones: Iterator[Item], others: Iterator[Item]) -> Iterator[Pair]:
    """Yield each position at which either database has a record, in order."""
    one, other = next(ones, None), next(others, None)
    while one and other:
        here, there = one[0][:LIVE_SIZE], other[0][:LIVE_SIZE]
        if here == there:
            yield here, one, other
            one, other = next(ones, None), next(others, None)
        elif here < there:
            yield here, one, None
            one = next(ones, None)
        else:
            yield there, None, other
            other = next(others, None)
    while one:
        yield one[0][:LIVE_SIZE], one, None
        one = next(ones, None)
    while other:
        yield other[0][:LIVE_SIZE], None, other
        other = next(others, None)


def with_contents_compared(pairs: Iterable[Pair], found: RecordDifferences) -> Iterator[Pair]:
    """Pass the pairs on, and note for each record that both databases have whether it is equal."""
    for pair in pairs:
        position, one, other = pair
        if one == other:
            found.last_equal = position
        elif one and other:
            found.add(position, key_of(one[1]), key_of(other[1]))
            found.has_unlike |= not are_alike(one, other)
        yield pair


def are_alike(one: Item, other: Item) -> bool:
    """Tell whether two records have the same size, and differ either in their key or beside it."""
    if one[0] != other[0] or len(one[1]) != len(other[1]):
        return False
    first, second = key_value(one[1]), key_value(other[1])
    return first.key == second.key or replace(first, key=second.key) == second


def rows_below_compactions(
    pairs: Iterable[Pair], compactions: tuple[int, int], found: RecordDifferences
) -> Iterator[NewestRow]:
    """Judge the records that only one side has. `compactions`: for each side, that of the other.

    One above the other's compaction is a difference. One below it was rightly removed if its key
    was changed again up to that compaction. So only the last row of each key counts, and the caller
    keeps that. If the compaction lies after the compared revisions, nothing shows such a change.
    """
    ends = [name_after(max(0, each)) for each in compactions]
    can_judge = [each <= found.upto for each in compactions]
    has_rows = [False, False]
    for position, *both in pairs:
        is_lone = None in both
        if not (is_lone or any(has_rows)):
            continue
        for side, record in enumerate(both):
            if record is None or not can_judge[side]:
                continue
            key = key_of(record[1])
            if not key:  # the record with which a restore raises the revision
                continue
            if position >= ends[side]:
                if is_lone:
                    found.has_lone = True
                    found.add(position, key)
            elif is_lone or has_rows[side]:
                has_rows[side] = True
                yield side, key, position if is_lone and not is_tombstone(record[0]) else None


def write_corrected(damaged: Path, right: Path, positions: Collection[bytes], out: Path) -> None:
    """Write `damaged` as the snapshot `out`, with what `right` has at these positions."""
    with BoltFile.open(damaged) as own, BoltFile.open(right) as other:
        pairs = side_by_side(records(own), records(other))
        chosen = (theirs if position in positions else ours for position, ours, theirs in pairs)
        buckets: dict[bytes, Iterable[Item]] = {x.name: own.items(x) for x in own.buckets()}
        write_snapshot(out, buckets | {KEYS: filter(None, chosen)})


# Compares the users, roles and leases of two databases with one history.
#
# Unlike keys, these are changed in place. So users and roles must be equal only at the same
# revision of the authentication, and leases only at the same entry of the Raft log.


def differing_entries(one: Path, other: Path) -> tuple[str, ...]:
    """Name the entries that must be equal, but are not, such as `user alice`."""
    with BoltFile.open(one) as first, BoltFile.open(other) as second:
        ours, theirs = read_tables(first), read_tables(second)
        passwords = list(damaged_passwords(first.table(b"authUsers"), second.table(b"authUsers")))
    titles: set[str] = set()
    if ours.auth_revision == theirs.auth_revision:
        titles.update(f"user {each.name}" for each in set(ours.users) ^ set(theirs.users))
        titles.update(f"role {each.name}" for each in set(ours.roles) ^ set(theirs.roles))
        titles.update(f"user {name}" for name in passwords)
    # Before etcd 3.5, which stores the term, the index stays as it is while only leases change.
    positions = {(each.progress.term, each.progress.consistent_index) for each in (ours, theirs)}
    if len(positions) == 1 and ours.progress.term:
        granted = [{(lease.id, lease.ttl) for lease in each.leases} for each in (ours, theirs)]
        titles.update(f"lease {as_hex(lease)}" for lease, _ in granted[0] ^ granted[1])
    return tuple(sorted(titles))


def damaged_passwords(ones: Mapping[bytes, bytes], others: Mapping[bytes, bytes]) -> Iterator[str]:
    """Yield the users whose password hashes differ in the salt or in the digest, but not in both.

    Before etcd 3.5, each member hashes a password with a salt of its own.
    """
    for name in ones.keys() & others.keys():
        one, other = (BCRYPT.search(each[name].partition(name)[2]) for each in (ones, others))
        if one and other and (one[1] == other[1]) != (one[2] == other[2]):
            yield name.decode(errors="replace")
