"""Steps that free space in the databases, and disarm alarms."""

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


class CompactHistory(KeepsMembership, HasReason, frozen=True):
    """Compact the key history before a revision. Only a backup has the old values afterwards."""

    revision: int
    because: str

    traits = Trait.ONLY_REQUESTS
    hosts = ()

    @property
    def effects(self) -> Effects:
        """Declare that old revisions are dropped, on all members."""
        return {DataEffect.DROPS_HISTORY: ()}

    @property
    def action(self) -> str:
        return f"compact the history before revision {self.revision}"


class DefragmentMember(OfMember, KeepsMembership, HasReason, frozen=True):
    """Defragment one member's database. The member answers nothing meanwhile."""

    member: str
    because: str

    traits = Trait.PAUSES_MEMBER | Trait.HARMLESS | Trait.ONLY_REQUESTS

    @property
    def effects(self) -> Effects:
        """Declare that the member keeps running, but opens its database file again."""
        return {DataEffect.REOPENS: self.hosts}

    @property
    def action(self) -> str:
        return f"defragment {self.member}"


class DisarmNoSpace(KeepsMembership, frozen=True):
    """Disarm the alarm NOSPACE.

    Every member must be below its quota, or the alarm comes back with the next write.
    """

    members: tuple[str, ...]  # names; of members that are gone, the ID

    traits = Trait.ONLY_REQUESTS
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"disarm the alarm NOSPACE of {listed(self.members)}"


class DisarmCorrupt(KeepsMembership, frozen=True):
    """Disarm the alarm CORRUPT, once the members are known to have the same data."""

    traits = Trait.ONLY_REQUESTS
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return "disarm the alarm CORRUPT, because the members have the same data"


class ProveWrite(KeepsMembership, frozen=True):
    """Verifies that all members answer reads, that a write works, and that no alarm is raised."""

    traits = Trait.HARMLESS | Trait.ONLY_REQUESTS
    hosts = ()
    effects = NO_EFFECT

    def __str__(self) -> str:
        return "check that the cluster accepts writes"


SpaceStep = CompactHistory | DefragmentMember | DisarmNoSpace | DisarmCorrupt | ProveWrite
