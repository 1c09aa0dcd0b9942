"""Answers of etcd. IDs are integers (etcdctl prints them in hex), sizes are in bytes."""

from __future__ import annotations

import warnings
from collections.abc import Iterator
from enum import Enum

from msgspec import Struct

from etcdpilot.libs.key_value import KeyValue


class Header(Struct, frozen=True):
    """Who answered, and at which revision of the store (0 where the call does not touch it)."""

    cluster_id: int
    member_id: int
    revision: int
    raft_term: int


class RangeResult(Struct, frozen=True):
    """`count`: all keys in the range, even beyond the limit. `more`: whether there are such
    keys."""

    header: Header
    kvs: tuple[KeyValue, ...]
    count: int
    more: bool

    def __iter__(self) -> Iterator[KeyValue]:
        return iter(self.kvs)

    def __bool__(self) -> bool:
        """Return True, also for an empty range: programs rely on that."""
        if not (self.kvs or self.count):
            text = "The range is empty, but its result is always true. Test `.kvs` or `.count`."
            warnings.warn(text, RuntimeWarning, stacklevel=2)
        return True


class PutResult(Struct, frozen=True):
    """`previous`: only if requested, and the key existed."""

    header: Header
    previous: KeyValue | None


class DeleteResult(Struct, frozen=True):
    """`deleted`: the number of keys. `previous`: only if requested."""

    header: Header
    deleted: int
    previous: tuple[KeyValue, ...]

    def __bool__(self) -> bool:
        """Return True, also if there was no such key: programs rely on that."""
        if not self.deleted:
            text = "No key was deleted, but the result is always true. Test `.deleted`."
            warnings.warn(text, RuntimeWarning, stacklevel=2)
        return True


class TxnResult(Struct, frozen=True):
    """`succeeded`: the conditions held. `results` are those of the branch that ran, in its
    order."""

    header: Header
    succeeded: bool
    results: tuple[RangeResult | PutResult | DeleteResult | TxnResult, ...]

    def __bool__(self) -> bool:
        """Return True, also if the conditions did not hold: programs rely on that."""
        if not self.succeeded:
            text = "The transaction has failed, but its result is always true. Test `.succeeded`."
            warnings.warn(text, RuntimeWarning, stacklevel=2)
        return True


class EventType(Enum):
    """What happened to a key."""

    PUT = "put"
    DELETE = "delete"


class WatchEvent(Struct, frozen=True):
    """One change of one key. `previous`: only if requested, and not compacted."""

    type: EventType
    kv: KeyValue
    previous: KeyValue | None = None

    @property
    def revision(self) -> int:
        return self.kv.mod_revision


class WatchProgress(Struct, frozen=True):
    """Every event up to and including this revision has been delivered."""

    revision: int


class Lease(Struct, frozen=True):
    """A granted lease; `ttl` in seconds, as etcd chose it (it has a minimum of its own)."""

    id: int
    ttl: int


class LeaseTimeToLive(Struct, frozen=True):
    """The remaining seconds (-1: expired or revoked), and those granted. `keys`: only if
    requested."""

    id: int
    ttl: int
    granted_ttl: int
    keys: tuple[bytes, ...]


class MemberEntry(Struct, frozen=True):
    """An entry of the member list. A member that never started has no name and no client URLs."""

    id: int
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    is_learner: bool

    def is_at(self, peer_urls: tuple[str, ...]) -> bool:
        """Whether the member list has these peer URLs, in any order: etcd sorts them."""
        return set(self.peer_urls) == set(peer_urls)


class MemberList(Struct, frozen=True):
    """All members, as the one that answered knows them."""

    header: Header
    members: tuple[MemberEntry, ...]


class MemberAdded(Struct, frozen=True):
    """The new member's entry, and the new member list."""

    header: Header
    member: MemberEntry
    members: tuple[MemberEntry, ...]


class MemberStatus(Struct, frozen=True):
    """The status of one member. `leader` is 0 without a leader.

    None means that this release does not report it: `storage_version`, `db_size_quota` and
    `downgrade_target` are new in 3.6. (`downgrade_target` is "" without a downgrade.)
    Before 3.4, `db_size_in_use` and `raft_applied_index` are not reported, and are 0.
    """

    header: Header
    version: str
    db_size: int
    db_size_in_use: int
    leader: int
    raft_index: int
    raft_term: int
    raft_applied_index: int
    is_learner: bool
    errors: tuple[str, ...]
    storage_version: str | None = None
    db_size_quota: int | None = None
    downgrade_target: str | None = None

    @property
    def most_in_use(self) -> int:
        """The bytes in use; the whole file if this release does not report them."""
        return self.db_size_in_use or self.db_size

    @property
    def member_id(self) -> int:
        return self.header.member_id

    @property
    def cluster_id(self) -> int:
        return self.header.cluster_id

    @property
    def revision(self) -> int:
        return self.header.revision

    @property
    def is_leader(self) -> bool:
        return self.leader == self.header.member_id


class AlarmType(Enum):
    """A database has reached its quota, or its data differs from that of the others."""

    NOSPACE = "NOSPACE"
    CORRUPT = "CORRUPT"


class Alarm(Struct, frozen=True):
    """It lasts until it is disarmed."""

    member_id: int
    type: AlarmType


class HashOfKeys(Struct, frozen=True):
    """CRC-32C of a member's keys up to `revision`. Comparable only with the same compact
    revision."""

    header: Header
    hash: int
    revision: int
    compact_revision: int


class AuthStatus(Struct, frozen=True):
    """`auth_revision` grows with each change of users and roles."""

    header: Header
    enabled: bool
    auth_revision: int


class Access(Enum):
    """What a permission allows."""

    READ = "read"
    WRITE = "write"
    READWRITE = "readwrite"


class Permission(Struct, frozen=True):
    """Access to `key`, or to `[key, range_end)`; a `range_end` of one zero byte means "to the
    end"."""

    access: Access
    key: bytes
    range_end: bytes = b""
