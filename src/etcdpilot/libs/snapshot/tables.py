"""Reads the small buckets of a snapshot: server/storage/schema of etcd, the same from 3.4 to 3.7
but for additions."""

import json
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Literal

from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.key_records import fields
from etcdpilot.libs.snapshot.table_values import (
    AlarmKind,
    AppliedProgress,
    StoredAlarm,
    StoredLease,
    StoredMember,
    StoredPermission,
    StoredRole,
    StoredUser,
    Tables,
)
from etcdpilot.libs.varint import signed

MALFORMED = (ValueError, TypeError, KeyError, AttributeError, RecursionError)
PERMISSIONS = {0: "read", 1: "write", 2: "readwrite"}


def read_tables(database: BoltFile) -> Tables:
    """All of them. Corrupt when an entry is not what etcd writes there; a missing bucket is an
    empty one."""

    def entries[T](bucket: bytes, read: Callable[[bytes, bytes], T]) -> tuple[T, ...]:
        try:
            return tuple(read(key, value) for key, value in database.table(bucket).items())
        except MALFORMED as wrong:
            raise Corrupt("an entry is not what etcd writes there") from wrong

    auth = database.table(b"auth")
    return Tables(
        members=entries(b"members", _member),
        removed_members=entries(b"members_removed", lambda key, _: int(key, 16)),
        alarms=entries(b"alarm", _alarm),
        leases=entries(b"lease", _lease),
        users=entries(b"authUsers", _user),
        roles=entries(b"authRoles", _role),
        auth_enabled=auth.get(b"authEnabled", b"") == b"\x01",
        auth_revision=_number(auth, b"authRevision"),
        progress=read_progress(database),
    )


def read_progress(database: BoltFile) -> AppliedProgress:
    """The entries of the buckets `meta` and `cluster` alone."""
    meta, cluster = database.table(b"meta"), database.table(b"cluster")
    return AppliedProgress(
        consistent_index=_number(meta, b"consistent_index"),
        term=_number(meta, b"term"),
        storage_version=meta.get(b"storageVersion", b"").decode(errors="replace"),
        cluster_version=cluster.get(b"clusterVersion", b"").decode(errors="replace"),
    )


def raft_members(database: BoltFile, role: Literal["voters", "learners"]) -> frozenset[int]:
    """Return the IDs with this role in raft's configuration. It is not stored before etcd 3.5."""
    with suppress(*MALFORMED):
        state = json.loads(database.table(b"meta")[b"confState"])
        return frozenset(_as(int, each) for each in state[role])
    return frozenset()


def _number(table: Mapping[bytes, bytes], name: bytes) -> int:
    return int.from_bytes(table.get(name, b""), "big")


def _member(key: bytes, value: bytes) -> StoredMember:
    document: dict[str, Any] = json.loads(value)
    return StoredMember(
        id=int(key, 16),
        name=str(document.get("name", "")),
        peer_urls=tuple(document.get("peerURLs") or ()),
        client_urls=tuple(document.get("clientURLs") or ()),
        is_learner=bool(document.get("isLearner", False)),
    )


def _alarm(key: bytes, _: bytes) -> StoredAlarm:
    """The message etcdserverpb.AlarmMember is the key itself."""
    entry = dict(fields(key))
    number = _as(int, entry.get(2, 0))
    return StoredAlarm(
        _as(int, entry.get(1, 0)), AlarmKind(number) if number in (0, 1, 2) else number
    )


def _lease(key: bytes, value: bytes) -> StoredLease:
    entry = dict(fields(value))
    identity = int.from_bytes(key, "big", signed=True)
    return StoredLease(
        identity, signed(_as(int, entry.get(2, 0))), signed(_as(int, entry.get(3, 0)))
    )


def _user(key: bytes, value: bytes) -> StoredUser:
    roles = (_as(bytes, field) for number, field in fields(value) if number == 3)
    return StoredUser(
        key.decode(errors="replace"), tuple(x.decode(errors="replace") for x in roles)
    )


def _role(key: bytes, value: bytes) -> StoredRole:
    permissions = tuple(
        _permission(_as(bytes, field)) for number, field in fields(value) if number == 2
    )
    return StoredRole(key.decode(errors="replace"), permissions)


def _permission(message: bytes) -> StoredPermission:
    entry = dict(fields(message))
    return StoredPermission(
        PERMISSIONS[_as(int, entry.get(1, 0))],
        _as(bytes, entry.get(2, b"")),
        _as(bytes, entry.get(3, b"")),
    )


def _as[T](kind: type[T], value: object) -> T:
    if not isinstance(value, kind):
        raise TypeError(f"{kind.__name__} was expected, not {value!r}")
    return value
