"""What a scan of all keys has found. It has names of keys, but no value."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec import Struct

if TYPE_CHECKING:
    from etcdpilot.libs.prefixes import PrefixSize


class Undecodable(Struct, frozen=True):
    """A key whose value the API server of Kubernetes cannot decode. `good_revision`: the last one
    at which it could, or 0 if etcd does not have one."""

    key: bytes
    why: str
    revision: int
    lease: int = 0
    good_revision: int = 0


class LeaseCount(Struct, frozen=True):
    """`ttls`: the seconds for which a sample of those without a key was granted."""

    total: int
    without_keys: int
    ttls: tuple[int, ...] = ()


class Contents(Struct, frozen=True):
    """The bytes of `prefixes` estimate the space in the database. Their history is that of the
    present keys: a scan does not see deleted ones."""

    prefixes: tuple[PrefixSize, ...]
    undecodable: tuple[Undecodable, ...] = ()
    undecodable_count: int = 0  # also those that are not listed
    leases: LeaseCount | None = None  # None: not counted

    @property
    def live_bytes(self) -> int:
        return sum(each.live_bytes for each in self.prefixes)
