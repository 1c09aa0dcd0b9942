"""Finds the newest state of a damaged database, and reads its buckets other than the keys."""

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from google.protobuf.message import DecodeError

from etcdpilot.libs.messages import MESSAGES
from etcdpilot.libs.replay.auth import AUTH, ROLES, USERS, Buckets
from etcdpilot.libs.replay.machine import ALARMS, LEASES, lease_key
from etcdpilot.libs.replay.members import MEMBERS, REMOVED
from etcdpilot.libs.salvage.pages import BadPage, DamagedFile, PlacedLeaf
from etcdpilot.libs.snapshot.bbolt import BRANCH, BUCKET_FLAG, Bucket, Corrupt, bucket_of
from etcdpilot.libs.snapshot.mvcc import FINISHED, KEYS, META, SCHEDULED
from etcdpilot.libs.snapshot.records import revision_of

INDEX, TERM = b"consistent_index", b"term"
EVERY_ROOT_HAS = {ALARMS, AUTH, KEYS, LEASES, META}  # if a root is a branch, no leaf has them all


def is_role(key: bytes, value: bytes) -> bool:
    role = MESSAGES["Role"].FromString(value)
    return bool(role.name == key and all(0 <= each.kind <= 2 for each in role.permissions))


def is_member(key: bytes, value: bytes) -> bool:
    member = json.loads(value)
    return bool(member["id"] == int(key, 16) and all(map(len, member.get("peerURLs") or ())))


# Whether an item is what etcd writes there. They may raise errors too.
CHECKS: dict[bytes, Callable[[bytes, bytes], bool]] = {
    LEASES: lambda key, value: lease_key(MESSAGES["Lease"].FromString(value).id) == key,
    USERS: lambda key, value: bool(MESSAGES["User"].FromString(value).name == key),
    ROLES: is_role,
    MEMBERS: is_member,
    REMOVED: lambda key, value: int(key, 16) > 0 and value == b"removed",
    ALARMS: lambda key, value: not value and bool(MESSAGES["AlarmMember"].FromString(key).alarm),
    META: lambda key, value: key not in (FINISHED, SCHEDULED) or bool(revision_of(value)),
}


@dataclass(slots=True)
class RootState:
    """One committed state of the database."""

    page: int
    buckets: dict[bytes, Bucket]
    tables: Buckets = field(default_factory=dict)
    damaged: list[bytes] = field(default_factory=list)  # tables that may lack items

    def number(self, name: bytes) -> int:
        return int.from_bytes(self.tables[META].get(name, b"")[:8], "big")

    @property
    def compacted(self) -> int:
        return max(self.number(SCHEDULED), self.number(FINISHED))

    @property
    def age(self) -> tuple[int, int, int]:
        """A compaction commits without a new index."""
        return self.number(INDEX), self.number(SCHEDULED), self.number(FINISHED)


def root_at(file: DamagedFile, page: int) -> RootState | None:
    """With the bucket `meta` alone. None if the page, or one below it, is damaged."""
    buckets: dict[bytes, Bucket] = {}
    for each in file.walk(page):
        if isinstance(each, BadPage) or each.flags - {BUCKET_FLAG}:
            return None
        for name, value in each.items():
            if not name.decode("latin-1").isidentifier() or len(value) < 16:
                return None
            buckets[name] = bucket_of(name, value)
    root = RootState(page, buckets)
    if KEYS not in buckets or META not in buckets:
        return None
    read_table(file, root, META)
    return None if root.damaged else root


def loose_roots(file: DamagedFile) -> Iterator[RootState]:
    """Each commit writes a new root. The old one stays until its page is used again."""
    for number, kind, has_bucket in file.heads():
        is_root = file.first_key_below(number) == ALARMS if kind == BRANCH else has_bucket
        if is_root and (root := root_at(file, number)) and root.buckets.keys() >= EVERY_ROOT_HAS:
            yield root


def read_tables_of(file: DamagedFile, root: RootState) -> None:
    for name in root.buckets.keys() - {KEYS, META}:
        read_table(file, root, name)
    root.damaged.sort()


def read_table(file: DamagedFile, root: RootState, name: bytes) -> None:
    table = root.tables[name] = {}
    is_whole = True
    for each in file.bucket_leaves(root.buckets[name]):
        items = sound_items(each, name) if isinstance(each, PlacedLeaf) else None
        is_whole &= items is not None
        table.update(items or ())
    if not is_whole:
        root.damaged.append(name)


def sound_items(placed: PlacedLeaf, name: bytes) -> list[tuple[bytes, bytes]] | None:
    items, check = placed.items(), CHECKS.get(name)
    keys = [key for key, _ in items]
    if any(placed.flags) or keys != sorted(set(keys)) or not all(map(any, keys)):
        return None
    try:
        return items if check is None or all(check(*each) for each in items) else None
    except DecodeError, Corrupt, ValueError, TypeError, KeyError, AttributeError, RecursionError:
        return None
