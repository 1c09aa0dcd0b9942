"""What `check hosts` measures on the machines that are to run a cluster."""

import math
from collections.abc import Sequence
from enum import Enum

from etcdpilot.libs.values import dataclass
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.hardware import Load
from etcdpilot.model.state.observation import Machine

HERE = "this machine"


class FirewallKind(Enum):
    FIREWALLD = "firewalld"
    UFW = "ufw"


@dataclass(frozen=True, slots=True)
class Firewall:
    """One that is active on a host. `zone`: of the member's interface; empty for the default."""

    kind: FirewallKind
    zone: str = ""


@dataclass(frozen=True, slots=True)
class Link:
    """The way from one member's host to another's. None: it could not be measured. `blocked`: port,
    and why nothing could connect to it."""

    source: str
    target: str
    address: str
    round_trip: float | None = None  # seconds, on average
    loss: float | None = None  # share of packets without an answer
    blocked: tuple[tuple[int, str], ...] = ()
    ports_checked: bool = True  # False: the sshd of `source` forwards no connections


@dataclass(frozen=True, slots=True)
class HostCheck:
    """One host. `writes`: how long each synced write to the disk of its data directory took, in
    seconds; empty if it could not be measured."""

    name: str
    machine: Machine
    clock_ahead: float  # seconds, compared with this machine
    writes: tuple[float, ...] = ()
    unresolved: tuple[str, ...] = ()  # names of members that it finds no address for
    firewall: Firewall | None = None
    peer_port: int = 0
    addresses: tuple[str, ...] = ()  # of its interfaces
    listeners: tuple[str, ...] = ()  # the hosts in the listen URLs of its member


@dataclass(frozen=True, slots=True)
class HostReport:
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
