"""Content of a snapshot other than keys: members, alarms, leases, users, roles, and how far the log
was applied."""

from enum import Enum

from msgspec import Struct


class AlarmKind(Enum):
    """The alarms of etcd; the values are etcd's own numbers."""

    NONE = 0
    NOSPACE = 1
    CORRUPT = 2


class StoredMember(Struct, frozen=True):
    """A member in the database. Client URLs may be missing: 3.5.1 does not write them."""

    id: int
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    is_learner: bool


class StoredAlarm(Struct, frozen=True):
    """A raised alarm. It is still there after a restore, although its member is not: see
    `ghost_alarms`."""

    member: int
    kind: AlarmKind | int  # a number where we know no word


class StoredLease(Struct, frozen=True):
    """A lease; times in seconds, `remaining` 0 when etcd wrote none down."""

    id: int
    ttl: int
    remaining: int


class StoredUser(Struct, frozen=True):
    """A user of etcd's own auth; its password hash is not read."""

    name: str
    roles: tuple[str, ...]


class StoredPermission(Struct, frozen=True):
    """What a role may do; an empty `range_end` is the one key."""

    kind: str  # read, write, readwrite
    key: bytes
    range_end: bytes


class StoredRole(Struct, frozen=True):
    """A role of etcd's own auth."""

    name: str
    permissions: tuple[StoredPermission, ...]


class AppliedProgress(Struct, frozen=True):
    """How far the log was applied, and what wrote the database. 0 or empty if unknown."""

    consistent_index: int = 0
    term: int = 0
    storage_version: str = ""  # from 3.6 on
    cluster_version: str = ""


class Tables(Struct, frozen=True):
    """Everything in a snapshot but its keys."""

    members: tuple[StoredMember, ...]
    removed_members: tuple[int, ...]
    alarms: tuple[StoredAlarm, ...]
    leases: tuple[StoredLease, ...]
    users: tuple[StoredUser, ...]
    roles: tuple[StoredRole, ...]
    auth_enabled: bool
    auth_revision: int
    progress: AppliedProgress

    @property
    def has_keyless_writes(self) -> bool:
        """Tell whether clients have stored something that makes no revision of the keys."""
        return bool(self.leases or self.users or self.roles or self.auth_enabled)

    @property
    def ghost_alarms(self) -> tuple[StoredAlarm, ...]:
        """Alarms of members that are not in the member list: after a restore they block every
        write, forever."""
        known = {member.id for member in self.members}
        return tuple(alarm for alarm in self.alarms if alarm.member not in known)
