"""The steps that look after what is in a cluster, none of which changes who is in it. Part of the
closed set of `model/steps.py`.
"""

from __future__ import annotations

from etcdpilot.libs.values import dataclass
from etcdpilot.model.sentences import listed
from etcdpilot.model.step_facts import HasReason, KeepsMembership, OfMember, OfMembers, Trait


@dataclass(frozen=True, slots=True)
class CompactHistory(KeepsMembership, HasReason):
    """Cannot be undone: what keys held before that revision can be read from a backup alone."""

    revision: int
    because: str

    traits = Trait.ONLY_REQUESTS
    signs = False
    hosts = ()

    @property
    def action(self) -> str:
        return f"compact the history before revision {self.revision}"


@dataclass(frozen=True, slots=True)
class DefragmentMember(OfMember, KeepsMembership, HasReason):
    """The member answers nothing meanwhile."""

    member: str
    because: str

    traits = Trait.PAUSES_MEMBER | Trait.HARMLESS | Trait.ONLY_REQUESTS
    signs = False

    @property
    def action(self) -> str:
        return f"defragment {self.member}"


@dataclass(frozen=True, slots=True)
class DisarmNoSpace(KeepsMembership):
    """Only where every member is below its quota: an alarm that has a reason comes back with the
    next write."""

    members: tuple[str, ...]  # names; of members that are gone, the ID

    traits = Trait.ONLY_REQUESTS
    signs = False
    hosts = ()

    def __str__(self) -> str:
        return f"disarm the alarm NOSPACE of {listed(self.members)}"


@dataclass(frozen=True, slots=True)
class ProveWrite(KeepsMembership):
    """Verifies that all members answer reads, that a write works, and that no alarm is raised."""

    traits = Trait.HARMLESS | Trait.ONLY_REQUESTS
    signs = False
    hosts = ()

    def __str__(self) -> str:
        return "check that the cluster accepts writes"


@dataclass(frozen=True, slots=True)
class StartTimers(OfMembers, KeepsMembership):
    """Enabled at boot too. Their units were written before."""

    members: tuple[str, ...]
    timer: str

    traits = Trait.HARMLESS | Trait.HOUSEKEEPING
    signs = False

    def __str__(self) -> str:
        return f"start {self.timer} on {listed(self.members)}"


@dataclass(frozen=True, slots=True)
class StopTimers(OfMembers, KeepsMembership):
    """What they have saved stays."""

    members: tuple[str, ...]
    timer: str

    traits = Trait.NONE
    signs = False

    def __str__(self) -> str:
        return f"stop {self.timer} on {listed(self.members)} permanently"


Upkeep = CompactHistory | DefragmentMember | DisarmNoSpace | ProveWrite | StartTimers | StopTimers
