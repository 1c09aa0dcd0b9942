"""What is asked only if members have no connection to each other, or a client port is mute."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec import Struct

if TYPE_CHECKING:
    from etcdpilot.model.spec.certificates import DistinguishedName
    from etcdpilot.model.state.member_state import Port

RESERVED_FILES = 150  # etcd keeps them for itself (reservedInternalFDNum in server/embed/etcd.go)


class SigningCa(Struct, frozen=True):
    """The CA at the top of a chain. Two CAs can have one name, but not one key identifier."""

    name: DistinguishedName
    key_id: str | None

    def is_like(self, other: SigningCa) -> bool:
        has_both = self.key_id is not None and other.key_id is not None
        return self.key_id == other.key_id if has_both else self.name == other.name


class PeerListener(Struct, frozen=True):
    """What this machine meets at the peer URL that the member list has for a member. `signer` is
    None without TLS, and for a self-signed certificate."""

    url: str
    port: Port
    has_other_scheme: bool = False
    signer: SigningCa | None = None


class OpenConnections(Struct, frozen=True):
    """At a client port on this machine. `most_files`: the limit of the process that listens."""

    count: int
    most_files: int
    busiest: str  # the address that has most of them
    of_busiest: int

    @property
    def are_too_many(self) -> bool:
        return self.count >= self.most_files - RESERVED_FILES > 0
