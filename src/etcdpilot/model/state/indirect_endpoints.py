"""Endpoints that are not the address of a member, and what they hide."""

from __future__ import annotations

from enum import Enum
from typing import TYPE_CHECKING

from msgspec import Struct

if TYPE_CHECKING:
    from etcdpilot.model.etcd.answers import MemberStatus


class EntranceKind(Enum):
    """`etcd gateway` passes TCP connections on, so a client cannot tell it from a balancer."""

    BALANCER = "balancer"  # each connection may lead to another member
    PROXY = "proxy"  # each request may
    FORWARDED = "forwarded"  # all lead to one member, whose own URL cannot be reached

    @property
    def noun(self) -> str:
        return {
            EntranceKind.BALANCER: "a TCP load balancer or an etcd gateway",
            EntranceKind.PROXY: "a gRPC proxy",
            EntranceKind.FORWARDED: "a forwarded port, or a load balancer that keeps to one member",
        }[self]


class Sighting(Struct, frozen=True):
    """A member that answered through an entrance. `reads`: a linearizable read too."""

    status: MemberStatus
    reads: bool


class Entrance(Struct, frozen=True):
    """`name`: of the endpoint in the connection."""

    name: str
    url: str
    kind: EntranceKind
    sightings: tuple[Sighting, ...]
    hides_members: bool = False  # it answers the request for the member list with its own

    @property
    def is_shared(self) -> bool:
        """Whether its answers cannot be taken for those of one member."""
        return self.kind is not EntranceKind.FORWARDED

    @property
    def sentence(self) -> str:
        return f"{self.url} is {self.kind.noun}."

    @property
    def limits(self) -> str:
        """What can be checked through it, and what cannot."""
        if self.hides_members:
            return (
                "It shows the quorum, the alarms, and the status of the members that answer. It hides the "
                "member list, so a member that has failed may be missing here."
            )
        if self.is_shared:
            return (
                "It shows the quorum, the member list, the alarms, and the status of the members that it "
                "chooses. Comparing data and defragmenting need a connection to each member."
            )
        return (
            "It shows the quorum, the member list, the alarms, and one member. Of others that cannot be "
            "reached, it shows only whether they are connected."
        )
