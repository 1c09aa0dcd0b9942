"""What is checked and measured on the machines that are to run a cluster."""

import math
from collections.abc import Sequence
from enum import Enum

from msgspec import Struct

from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.hardware import Load
from etcdpilot.model.state.observation import Machine

HERE = "this machine"


class FirewallKind(Enum):
    FIREWALLD = "firewalld"
    UFW = "ufw"
    IPTABLES = "iptables"
    IP6TABLES = "ip6tables"
    NFTABLES = "nftables"


class Firewall(Struct, frozen=True):
    """One that is active on a host. `zone`: of the member's interface; empty for the default.

    `members` has the IP addresses of all members, or none if one is unknown. `caller` is the
    address from which etcdpilot has logged in.
    """

    kind: FirewallKind
    zone: str = ""
    chains: tuple[str, ...] = ()  # of nftables that drop or reject, such as `inet filter input`
    source_zones: tuple[tuple[str, str], ...] = ()  # firewalld's zones, each with a bound source
    members: tuple[str, ...] = ()
    caller: str = ""


class Link(Struct, frozen=True):
    """The way from one member's host to another's. None: it could not be measured. `blocked`: port,
    and why nothing could connect to it."""

    source: str
    target: str
    address: str
    round_trip: float | None = None  # seconds, on average
    loss: float | None = None  # share of packets without an answer
    blocked: tuple[tuple[int, str], ...] = ()
    ports_checked: bool = True  # False: the host of `source` could not try them


class HostConditions(Struct, frozen=True):
    """What decides whether a member can start on a host. What is not known is empty."""

    name: str
    has_unit: bool = False
    unresolved: tuple[str, ...] = ()  # names of members that it finds no address for
    addresses: tuple[str, ...] = ()  # on which programs can listen
    listeners: tuple[str, ...] = ()  # the hosts in the listen URLs of its member
    user: str = ""  # of the service
    closed: tuple[str, ...] = ()  # directories that this user cannot enter
    read_only: tuple[str, ...] = ()  # directories that root would have to write to
    noexec: str = ""  # the directory for the binaries, if no program can run from it
    room_for_binaries: int | None = None  # in bytes, unless etcd is installed already


class HostCheck(Struct, frozen=True):
    """The measurements of one host. `writes`: how long each synced write to the disk of its data
    directory took, in seconds; empty if it could not be measured."""

    name: str
    machine: Machine
    clock_ahead: float  # seconds, compared with this machine
    writes: tuple[float, ...] = ()
    firewall: Firewall | None = None


class HostReport(Struct, frozen=True):
    load: Load
    hosts: tuple[HostCheck, ...]
    links: tuple[Link, ...]
    findings: tuple[Finding, ...] = ()
    from_here: tuple[Link, ...] = ()  # without the members that are reached through SSH

    @property
    def is_bad(self) -> bool:
        return any(each.severity.is_bad for each in self.findings)


def percentile(values: Sequence[float], share: float) -> float:
    """The smallest value that this share of all values does not exceed. There has to be one."""
    ordered = sorted(values)
    return ordered[max(0, math.ceil(share * len(ordered)) - 1)]
