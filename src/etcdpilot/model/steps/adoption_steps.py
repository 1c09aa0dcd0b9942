"""A step for members that something else has started."""

from __future__ import annotations

from etcdpilot.libs.values import dataclass
from etcdpilot.model.steps.step_facts import HasReason, KeepsMembership, OfMember, Trait


@dataclass(frozen=True, slots=True)
class MoveIntoService(OfMember, KeepsMembership, HasReason):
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
    def action(self) -> str:
        return f"restart {self.member} as a service"
