"""The steps that free space in the databases. Part of the closed set of `model/steps/steps.py`."""

from etcdpilot.libs.values import dataclass
from etcdpilot.model.sentences import listed
from etcdpilot.model.steps.step_facts import (
    NO_EFFECT,
    DataEffect,
    Effects,
    HasReason,
    KeepsMembership,
    OfMember,
    Trait,
)


@dataclass(frozen=True, slots=True)
class CompactHistory(KeepsMembership, HasReason):
    """Cannot be undone: what keys held before that revision can be read from a backup alone."""

    revision: int
    because: str

    traits = Trait.ONLY_REQUESTS
    hosts = ()

    @property
    def effects(self) -> Effects:
        return {DataEffect.DROPS_HISTORY: ()}

    @property
    def action(self) -> str:
        return f"compact the history before revision {self.revision}"


@dataclass(frozen=True, slots=True)
class DefragmentMember(OfMember, KeepsMembership, HasReason):
    """The member answers nothing meanwhile."""

    member: str
    because: str

    traits = Trait.PAUSES_MEMBER | Trait.HARMLESS | Trait.ONLY_REQUESTS

    @property
    def effects(self) -> Effects:
        return {DataEffect.REOPENS: self.hosts}

    @property
    def action(self) -> str:
        return f"defragment {self.member}"


@dataclass(frozen=True, slots=True)
class DisarmNoSpace(KeepsMembership):
    """Only where every member is below its quota: an alarm that has a reason comes back with the
    next write."""

    members: tuple[str, ...]  # names; of members that are gone, the ID

    traits = Trait.ONLY_REQUESTS
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"disarm the alarm NOSPACE of {listed(self.members)}"


@dataclass(frozen=True, slots=True)
class DisarmCorrupt(KeepsMembership):
    traits = Trait.ONLY_REQUESTS
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return "disarm the alarm CORRUPT, because the members have the same data"


@dataclass(frozen=True, slots=True)
class ProveWrite(KeepsMembership):
    """Verifies that all members answer reads, that a write works, and that no alarm is raised."""

    traits = Trait.HARMLESS | Trait.ONLY_REQUESTS
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return "check that the cluster accepts writes"


SpaceStep = CompactHistory | DefragmentMember | DisarmNoSpace | DisarmCorrupt | ProveWrite
