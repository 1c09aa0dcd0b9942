"""Says what a rebuild in place needs from a platform, and in which ways the platforms differ."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import TYPE_CHECKING, Literal, Protocol

from etcdpilot.applying.nodes import ControlPlanes
from etcdpilot.diagnosing.database.history_rules import answering_copies
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.model.advice import Command
from etcdpilot.model.edits import MemberEdit
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.disk_room import PRUNE
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.starts import StartEvidence
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.planning.checks.new_data import DataCheck

if TYPE_CHECKING:
    from etcdpilot.workflows.backup.survivors import SalvagedCopies

Guard = DataCheck | Literal["host locks", "data in use", "probe from here", "room"]


class MemberSupervisor(Protocol):
    """Stops and starts members by their names. Both can be repeated."""

    async def stop(self, name: str) -> bool:
        """Stop the member, and return whether it was meant to run until now."""

    async def start(self, name: str) -> None:
        """Start the member, unless it runs already."""


class PeerUrls(Enum):
    """Says where the peer URLs of the new members come from."""

    STORED = auto()  # the member list in the data, as etcd would take them
    OPTIONS = auto()  # the member's options
    LISTENING = auto()  # of these two, those at which the member listens


@dataclass(frozen=True)
class Rules:
    """Holds all in which the rebuild of one platform differs from the others."""

    peer_urls: PeerUrls
    stops_together: bool = False  # to stop or start one member does that to all
    is_one_directory: bool = False  # the user has named the data, and stops and starts its member
    always_needs_option: bool = False  # --rebuild, also for a single member
    without: Mapping[Guard, str] = field(default_factory=dict)  # each with its reason


SERVICES = Rules(PeerUrls.LISTENING, always_needs_option=True)
CONTAINERS = Rules(PeerUrls.STORED)
CHART = Rules(
    PeerUrls.OPTIONS,
    stops_together=True,
    without={
        "host locks": "Pods share no host. A Lease beside the StatefulSet is the lock.",
        "data in use": "A pod has no other data than its claim.",
        "probe from here": "The names of pods are known only inside Kubernetes.",
    },
)
DIRECTORY = Rules(
    PeerUrls.STORED,
    is_one_directory=True,
    without={
        "host locks": "The command runs on that machine, and locks its state there.",
        "data in use": "The user has named the directory.",
    },
)
EMBEDDED = Rules(
    PeerUrls.STORED,
    without={
        "host locks": "No data is replaced: the user restores the snapshot.",
        "data in use": "k3s, RKE2 and k0s have one place for it.",
        "peer URLs": "Their restore takes the URL from their own settings.",
        "room": "Only one host gets the snapshot, and its room is checked then.",
    },
)


@dataclass
class RebuildSite:
    """Is one platform to a rebuild: a shell beside each member's data, and who stops and starts it.

    The other fields are what the diagnosis has seen. `--data-dir` has none.
    """

    members: Mapping[str, MemberData]
    supervisor: MemberSupervisor
    rules: Rules
    is_needed: Callable[[SalvagedCopies], Awaitable[bool]]  # still: reading and asking take long
    evidence: ClusterEvidence | None = None
    config: ClientConfig | None = None
    installed: Mapping[str, InstalledMember] = field(default_factory=dict)
    examined: Sequence[StartEvidence] = ()
    running: tuple[str, ...] = ()  # although no lock of theirs can be seen
    control_planes: ControlPlanes = field(default_factory=ControlPlanes)
    edits: Mapping[str, tuple[MemberEdit, ...]] = field(default_factory=dict)  # before any start
    foreign_urls: frozenset[str] = frozenset()  # of peers, where another cluster answers now
    confirm_lock: Callable[[], Awaitable[None]] | None = None  # in place of the hosts' locks
    prune: Command = PRUNE  # for the kept copies beside these members

    def guarded(self, guard: Guard) -> Mapping[str, InstalledMember]:
        """Return the members to which a guard applies: all, or none if the platform opts out."""
        return {} if guard in self.rules.without else self.installed

    @property
    def answering(self) -> list[DataCopy]:
        """Return what those of these members have said that have answered the diagnosis."""
        copies = answering_copies(self.evidence) if self.evidence else ()
        return [copy for copy in copies if copy.name in self.members]

    def units(self, names: Sequence[str]) -> Sequence[str]:
        """Return the names for the supervisor: all, or only the first if it treats them as one."""
        return names[:1] if self.rules.stops_together else names

    def other_founders(self) -> tuple[str, ...]:
        """Name the members that an option `initial-cluster` lists, but this rebuild lacks."""
        names = {name for member in self.members.values() for name, _ in member.place.founders}
        return tuple(sorted(names - {"", *self.members}))
