"""etcd's v2 API, which has keys of its own: whether a member serves it, and what it stores."""

from collections.abc import Mapping
from enum import Enum

from msgspec import Struct

from etcdpilot.model.etcd.versions import Version

ENABLE_V2 = "enable-v2"
OFF_BY_DEFAULT = (3, 4)
REMOVED = (3, 6)
COST_OF_DEFAULT = (
    "It is on by default up to etcd 3.3, and off from 3.4 on. Clients that use it would lose "
    "access to their keys."
)
COST_OF_REMOVAL = (
    "Data that was stored through it would be lost, and etcd 3.6 does not start with such data."
)


class V2Store(Enum):
    """What a member answers, the most telling first. No listing shows keys that begin with `_`."""

    HAS_KEYS = "has-keys"
    NOT_LISTED = "not-listed"  # it is served, but wants a login
    EMPTY = "empty"
    OFF = "off"


class V2Node(Struct, frozen=True):
    """A key, or without a `value` a directory. `ttl`: its own remaining seconds; 0 if it does not
    expire. `index`: of its last change."""

    key: str
    value: str | None
    ttl: int = 0
    index: int = 0


class V2Logins(Struct, frozen=True):
    """The users and roles of the v2 API, which are not those of v3. etcd shows no passwords.

    `users`: each with its roles. `roles`: each with the keys that it may read, and may write.
    """

    enabled: bool = False
    users: tuple[tuple[str, tuple[str, ...]], ...] = ()
    roles: tuple[tuple[str, tuple[str, ...], tuple[str, ...]], ...] = ()


class V2Content(Struct, frozen=True):
    """The v2 store as `member` showed it, with the nodes in the order of their keys.

    `logins`: None if they could not be read. `has_hidden`: whether keys that begin with `_` were
    searched for. `is_current`: False if the member had no quorum, and may lag.
    """

    member: str
    nodes: tuple[V2Node, ...]
    logins: V2Logins | None
    has_hidden: bool
    is_current: bool

    @property
    def keys(self) -> tuple[V2Node, ...]:
        return tuple(each for each in self.nodes if each.value is not None)


def serves_v2(options: Mapping[str, str], release: Version | None) -> bool:
    """The option decides. Without it, the release does."""
    if ENABLE_V2 in options:
        return options[ENABLE_V2].lower() in ("true", "1", "t")
    return release is not None and release.line < OFF_BY_DEFAULT


def loses_v2(options: Mapping[str, str], release: Version, target: Version) -> bool:
    """Whether the API would go off only because its default changes."""
    return ENABLE_V2 not in options and release.line < OFF_BY_DEFAULT <= target.line
