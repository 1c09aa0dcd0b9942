"""The phases of a rotation of authorities, which decide who signs and who is trusted."""

from enum import Enum

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy


class RotationPhase(Enum):
    """A rotation goes through the first four in this order. A rescue uses RESCUING instead. The
    values are stored, so they never change."""

    TRUSTING = "trusting"  # both are trusted, the old one signs
    ISSUING = "issuing"  # both are trusted, the new one signs
    RETIRING = "dropping"  # the new one alone is trusted
    DONE = "settled"  # the old one is archived
    RESCUING = "rescuing"  # only the new one is trusted; no member runs meanwhile

    @property
    def signs_new(self) -> bool:
        return self is not RotationPhase.TRUSTING

    @property
    def trusts_both(self) -> bool:
        return self in (RotationPhase.TRUSTING, RotationPhase.ISSUING)

    @property
    def condition(self) -> str:
        """Say what must hold before the next phase, as the words before its command."""
        if self is RotationPhase.TRUSTING:
            return "Once your clients have the new ca.crt:"
        if self is RotationPhase.ISSUING:
            return "Once your clients have new certificates:"
        return "To finish it:"

    @property
    def place(self) -> int:
        return list(RotationPhase).index(self)


# After which a rotation can stop, by their names on the command line.
PHASES = {
    "trusted": RotationPhase.TRUSTING,
    "issued": RotationPhase.ISSUING,
    "done": RotationPhase.DONE,
}


class Rotation(Struct, frozen=True):
    """The recorded rotation: `names` of the authorities, and when it began and ended (ISO, UTC)."""

    phase: RotationPhase
    names: tuple[str, ...]
    began: str = ""
    ended: str = ""
    awaits_backup: bool = False  # it is done, but not every store names the new CAs yet

    @property
    def reminder(self) -> Remedy:
        """Only its own command continues it, and not `apply`."""
        rescuing = self.phase is RotationPhase.RESCUING
        return "The replacement of the CAs is not finished. To continue: " + (
            Command("pki rescue") if rescuing else Command("pki rotate-ca")
        )
