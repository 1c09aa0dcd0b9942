"""Who reaches a member: its peers, its clients, and the hosts that answer when it seems lost."""

from __future__ import annotations

from enum import Enum, auto
from typing import TYPE_CHECKING

from msgspec import Struct, field

from etcdpilot.model.advice import Act, Remedy, instruct
from etcdpilot.model.errors import Refused
from etcdpilot.model.sentences import listed

if TYPE_CHECKING:
    from etcdpilot.model.addresses import MemberUrl
    from etcdpilot.model.reports.host_checks import Firewall
    from etcdpilot.model.spec.certificates import DistinguishedName
    from etcdpilot.model.state.member_state import Port

RESERVED_FILES = 150  # etcd keeps them for itself (reservedInternalFDNum in server/embed/etcd.go)

STOP_THEM = instruct(
    "To give up a member that runs, stop its etcd or its machine first, and run this again.",
    Act.STOP,
)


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


class LostMemberProbes(Struct, frozen=True):
    alive: dict[str, tuple[str, str]] = field(
        default_factory=dict
    )  # peer URL, host that reaches it
    unprobed: tuple[str, ...] = ()

    @property
    def caution(self) -> str:
        text = f"No host could probe {listed(self.unprobed)}. Make sure that no etcd runs there."
        return text if self.unprobed else ""

    def refusal(self, remedy: Remedy) -> Refused:
        verb = "is" if len(self.alive) == 1 else "are"
        seen = (f"{host} reaches {name} at {url}." for name, (url, host) in self.alive.items())
        return Refused(
            f"{listed(self.alive)} {verb} not lost, and may accept writes.",
            why=" ".join(seen),
            remedy=Remedy(remedy, STOP_THEM),
            code="REF-044",
        )
