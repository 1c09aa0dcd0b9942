"""Differences between two snapshots."""

from __future__ import annotations

from enum import Enum

from msgspec import Struct

from etcdpilot.libs.snapshot.table_values import Tables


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
