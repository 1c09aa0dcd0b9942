"""Compares the keys of two snapshots. Values are compared, not revisions, so they can be from
different clusters."""

from collections.abc import Iterator

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.differences import ChangeKind, KeyChange, KeyState, TableDifference
from etcdpilot.libs.snapshot.key_table import key_table
from etcdpilot.libs.snapshot.tables import read_tables


def differences(before: BoltFile, after: BoltFile, *, prefix: bytes = b"") -> Iterator[KeyChange]:
    """Every key that was added, removed, changed or rewritten, in the order of bytes."""
    with key_table(before, after, prefix=prefix) as table:
        for key, old, new in table.unequal():
            if kind := _kind(old, new):
                yield KeyChange(kind, key, _state(old), _state(new))


def table_differences(before: BoltFile, after: BoltFile) -> TableDifference:
    return TableDifference.between(read_tables(before), read_tables(after))


def _kind(old: KeyValue | None, new: KeyValue | None) -> ChangeKind | None:
    if old is None or new is None:
        return ChangeKind.ADDED if old is None else ChangeKind.REMOVED
    if (old.value, old.lease) != (new.value, new.lease):
        return ChangeKind.CHANGED
    return ChangeKind.REWRITTEN if old.mod_revision != new.mod_revision else None


def _state(pair: KeyValue | None) -> KeyState | None:
    return KeyState(pair.mod_revision, len(pair.value), pair.lease) if pair else None
