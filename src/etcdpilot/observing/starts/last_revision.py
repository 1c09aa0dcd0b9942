"""Computes the revision that a database reaches with its WAL, from the ends of both."""

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from google_crc32c import value as crc32c

from etcdpilot.hosts.scripts.failed_start_scripts import BLOCK
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.replay.key_requests import Doubt, KeyRange, LiveKey, is_within
from etcdpilot.libs.replay.machine import StateMachine, UnknownRequest
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.key_records import key_value
from etcdpilot.libs.snapshot.mvcc import KEYS, Revisions, read_revisions, records
from etcdpilot.libs.snapshot.tables import read_progress, read_tables
from etcdpilot.libs.wal import frames
from etcdpilot.libs.wal.entries import RaftEntry
from etcdpilot.libs.wal.summary import OF_MEMBERS, EntryMark
from etcdpilot.model.reports.starts import ListedFile
from etcdpilot.observing.starts.data_damage import ReadPiece, index_of, part, written_part

TAIL = 4 * BLOCK
RECENT_REVISIONS, RECENT_BYTES = 2000, 2 << 20  # of the database, to decide transactions


class RevisionInFiles(NamedTuple):
    number: int
    is_exact: bool
    of_auth: int = 1  # grows with each change of users and roles
    has_auth: bool = False  # authentication is enabled
    last_request: tuple[int, EntryMark] | None = None  # with its index; only beside an estimate


class RecentKeys:
    """The keys whose last change is known. If it `lacks_changes`, there may be others."""

    def __init__(self, revision: int) -> None:
        self.revision, self.lacks_changes = revision, revision > 1
        self.last: dict[bytes, KeyValue] = {}  # a deletion has the version 0

    def read(self, database: BoltFile, revisions: Revisions) -> None:
        after = self.revision - RECENT_REVISIONS
        if after <= revisions.compacted and database.meta.size <= RECENT_BYTES:
            after = 0
        last, size = {}, 0
        for _, content in records(database, after):
            size += len(content)
            if size > RECENT_BYTES:
                return
            change = key_value(content)
            last[change.key] = change
        self.last, self.lacks_changes = last, after > 1

    def within(self, keys: KeyRange) -> tuple[list[LiveKey], bool]:
        if keys[1] != keys[0] + b"\0":
            return self.live(x for x in self.last if is_within(x, keys)), not self.lacks_changes
        return (self.live(keys[:1]), True) if keys[0] in self.last else ([], not self.lacks_changes)

    def leased(self, lease: int) -> tuple[list[LiveKey], bool]:
        keys = (each.key for each in self.last.values() if each.lease == lease)
        return self.live(keys), not self.lacks_changes

    def value(self, key: bytes) -> bytes:
        return self.last[key].value

    def live(self, keys: Iterable[bytes]) -> list[LiveKey]:
        doubt = Doubt.NUMBERS if self.lacks_changes else Doubt.NONE
        return [
            LiveKey(x.key, x.create_revision, x.mod_revision, x.version, x.lease, doubt)
            for x in map(self.last.__getitem__, sorted(keys))
            if x.version
        ]


def last_revision(
    database: BoltFile, logs: Sequence[ListedFile], read: ReadPiece
) -> RevisionInFiles:
    """Count all entries of the WAL, as a restore does: the last ones may have been acknowledged.

    It is not exact if a transaction or a deletion depends on keys that were not read.
    """
    if database.bucket(KEYS) is None and has_only_founding_entries(logs, read):
        return RevisionInFiles(1, True, 0)  # etcd has exited during its first start
    revisions, applied = read_revisions(database), read_progress(database).consistent_index
    entries = entries_after(applied, logs, read)
    if not entries or entries[-1].number != applied + len(entries):
        tables = read_tables(database)
        is_exact = not entries
        return RevisionInFiles(
            revisions.current, is_exact, tables.auth_revision, tables.auth_enabled
        )
    result = replayed(database, entries, RecentKeys(revisions.current))
    if result.is_exact:
        return result
    keys = RecentKeys(revisions.current)
    keys.read(database, revisions)
    result = replayed(database, entries, keys)
    if result.is_exact:
        return result
    last = next(entry for entry in reversed(entries) if entry.data)
    return result._replace(last_request=(last.number, EntryMark(last.term, crc32c(last.data))))


def has_only_founding_entries(logs: Sequence[ListedFile], read: ReadPiece) -> bool:
    """Tell whether there is at most the WAL of a member that has never had a leader."""
    if len(logs) > 1 or any(map(index_of, logs)):
        return False
    return all(entry.term <= 1 for entry in entries_after(0, logs, read))


def replayed(database: BoltFile, entries: Iterable[RaftEntry], keys: RecentKeys) -> RevisionInFiles:
    tables = {x.name: dict(database.items(x)) for x in database.buckets() if x.name != KEYS}
    machine = StateMachine(tables, keys, max(read_revisions(database).compacted, 0))
    is_exact = True
    for entry in entries:
        try:
            outcome = machine.apply(entry)
        except UnknownRequest:
            return RevisionInFiles(
                keys.revision, False, machine.auth.revision, machine.auth.is_enabled
            )
        if outcome is not None:
            is_exact &= not outcome.may_shift
            keys.revision += bool(outcome.changes or outcome.is_partial)
            keys.last.update((each.key, each) for each in outcome.changes)
    return RevisionInFiles(keys.revision, is_exact, machine.auth.revision, machine.auth.is_enabled)


def entries_after(applied: int, logs: Sequence[ListedFile], read: ReadPiece) -> list[RaftEntry]:
    """Read whole files only if the end of the last one does not reach back to `applied`."""
    entries: list[RaftEntry] = []
    if logs and add_entries(entries, last_records(logs[-1], read), applied):
        return entries
    entries.clear()
    first = max((at for at, each in enumerate(logs) if index_of(each) <= applied + 1), default=0)
    for file in logs[first:]:
        add_entries(entries, frames.intact_records(written_part(file, read)), applied)
    return entries


def add_entries(
    entries: list[RaftEntry], logged: Iterable[tuple[int, int, bytes]], applied: int
) -> bool:
    """Add those after `applied`, overwriting like raft. Tell whether the log reaches back to it."""
    reaches_back = False
    for _, kind, data in logged:
        if kind != frames.ENTRY:
            continue
        index = frames.number(data, 3)
        reaches_back |= index <= applied + 1
        while entries and entries[-1].number >= index:
            entries.pop()
        if index > applied:
            changes_members = frames.number(data, 1) == OF_MEMBERS
            entries.append(RaftEntry(index, frames.number(data, 2), changes_members, part(data, 4)))
    return reaches_back


def last_records(file: ListedFile, read: ReadPiece) -> list[tuple[int, int, bytes]]:
    """Return the records before the zeros at the end of a WAL file, or none if that is unclear.

    A value that consists of zeros may look like the end. Then its record is cut off.
    """

    def is_blank(block: int) -> bool:
        return frames.is_blank(read(file.path, block * BLOCK, BLOCK))

    blocks = TAIL // BLOCK
    if not is_blank(blocks):
        blocks = bisect_left(range(file.size // BLOCK + 1), True, blocks, key=is_blank)
    start = blocks * BLOCK - TAIL
    content, at, checksum = read(file.path, start, TAIL), 0, 0
    if start:
        at, record = next(frames.records_after(content, 0), (0, b""))
        checksum = frames.number(record, 2) & 0xFFFF_FFFF
    intact = list(frames.intact_records(content, at, checksum))
    return intact if intact and frames.is_blank(content, intact[-1][0]) else []
