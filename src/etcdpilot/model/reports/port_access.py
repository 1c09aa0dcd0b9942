"""Who reaches a member at the address that it advertises."""

from __future__ import annotations

from enum import Enum, auto
from typing import TYPE_CHECKING

from msgspec import Struct

if TYPE_CHECKING:
    from etcdpilot.model.addresses import MemberUrl
    from etcdpilot.model.reports.host_checks import Firewall


class PortReach(Enum):
    OPEN = auto()  # another machine has connected
    IN_USE = auto()  # clients on other hosts are connected
    USED_LOCALLY = auto()  # its clients are on its own host, and are connected
    UNTRIED = auto()  # no machine could try whose failure would mean something
    UNDECIDED = auto()  # a probe has failed, or the member did not listen throughout
    BLOCKED = auto()  # only its own host connects
    DEAD_END = auto()  # not even its own host connects, although the member listens

    @property
    def is_passable(self) -> bool:
        return self in (PortReach.OPEN, PortReach.IN_USE, PortReach.USED_LOCALLY)

    @property
    def is_closed(self) -> bool:
        return self in (PortReach.BLOCKED, PortReach.DEAD_END)


class PortAccess(Struct, frozen=True):
    member: str
    url: MemberUrl
    reach: PortReach
    refused: tuple[str, ...] = ()  # the machines that could not connect
    is_proven: bool = True  # False: none of the other members could try, or others are `admitted`
    admitted: tuple[str, ...] = ()  # by its host's packet filter
    rule: str = ""  # of its host's packet filter
    firewall: Firewall | None = None
