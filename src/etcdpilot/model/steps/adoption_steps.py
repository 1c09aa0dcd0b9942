"""Steps for members that something else has started."""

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


class MoveIntoService(OfMember, KeepsMembership, HasReason, frozen=True):
    """End a member that was started by hand, and start it as a service with the same data."""

    member: str
    pid: int
    because: str

    traits = (
        Trait.BLOCKED_BY_ALARM
        | Trait.PAUSES_MEMBER
        | Trait.MEETS_PEERS_AGAIN
        | Trait.STARTS
        | Trait.RESTARTS
    )

    @property
    def effects(self) -> Effects:
        """Declare that the member stops, and starts again with its data."""
        return {DataEffect.STOPS: self.hosts, DataEffect.STARTS: self.hosts}

    @property
    def action(self) -> str:
        return f"restart {self.member} as a service"


class TryServices(KeepsMembership, frozen=True):
    """Check with the user and the sandbox of each new unit that it can use its files."""

    written: tuple[tuple[str, tuple[str, ...]], ...]  # by member, the files that later steps write
    replaces_data: bool
    with_own_units: tuple[str, ...]  # these return to their present units if the new ones fail

    traits = Trait.HARMLESS | Trait.NEEDS_NO_MEMBERS | Trait.PART_OF_ROTATION
    hosts = ()
    effects = NO_EFFECT

    @property
    def members(self) -> tuple[str, ...]:
        """Name the members whose new units are checked."""
        return tuple(member for member, _ in self.written)

    def __str__(self) -> str:
        return f"check that the new service of {listed(self.members)} can use its files"
