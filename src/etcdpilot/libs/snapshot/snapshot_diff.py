"""Compares two snapshots: their keys, and their other tables. Values are compared, not revisions,
so they can be from different clusters."""

from collections.abc import AsyncIterator
from enum import Enum

from msgspec import Struct

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.key_records import key_of, key_value
from etcdpilot.libs.snapshot.key_table import key_table
from etcdpilot.libs.snapshot.table_values import Tables
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.libs.sorted_pages import unequal


class ChangeKind(Enum):
    """How a key differs between an older and a newer snapshot."""

    ADDED = "added"
    REMOVED = "removed"
    CHANGED = "changed"  # another value or lease
    REWRITTEN = "rewritten"  # put again with what it held


class KeyState(Struct, frozen=True):
    """A key in one snapshot; `size` is the bytes of its value."""

    mod_revision: int
    size: int
    lease: int = 0


class KeyChange(Struct, frozen=True):
    """One key that differs."""

    kind: ChangeKind
    key: bytes
    before: KeyState | None
    after: KeyState | None


class TableDifference(Struct, frozen=True):
    """Differences other than keys, as words: `member m3`, `user bob`; both in order."""

    only_before: tuple[str, ...]
    only_after: tuple[str, ...]

    @classmethod
    def between(cls, before: Tables, after: Tables) -> TableDifference:
        one, other = frozenset(_words(before)), frozenset(_words(after))
        return cls(tuple(sorted(one - other)), tuple(sorted(other - one)))


def _words(tables: Tables) -> list[str]:
    return [
        *(
            f"member {member.name or hex(member.id)[2:]} {','.join(member.peer_urls)}"
            for member in tables.members
        ),
        *(
            f"alarm {getattr(alarm.kind, 'name', alarm.kind)} of {alarm.member:x}"
            for alarm in tables.alarms
        ),
        *(f"lease {lease.id:x}" for lease in tables.leases),
        *(f"user {user.name} ({', '.join(user.roles)})" for user in tables.users),
        *(f"role {role.name}" for role in tables.roles),
        f"auth {'on' if tables.auth_enabled else 'off'}",
        f"cluster version {tables.progress.cluster_version}",
    ]


async def differences(
    before: BoltFile, after: BoltFile, *, prefix: bytes = b""
) -> AsyncIterator[KeyChange]:
    """Every key that was added, removed, changed or rewritten, in the order of bytes."""
    older = await key_table(before, prefix)
    newer = await key_table(after, prefix)
    async for key, *records in unequal(older.pages(), newer.pages(), key_of):
        old, new = (key_value(each) if each else None for each in records)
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
