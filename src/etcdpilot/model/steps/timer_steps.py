"""Steps for the timers that take backups on the members' hosts."""

from etcdpilot.model.sentences import listed
from etcdpilot.model.steps.step_facts import NO_EFFECT, KeepsMembership, OfMembers, Trait


class StartTimers(OfMembers, KeepsMembership, frozen=True):
    """Start the backup timers, and enable them at boot. Their units were written before."""

    members: tuple[str, ...]
    timer: str
    takes_first: bool = True  # a snapshot begins at once, and nothing waits for it

    traits = Trait.HARMLESS | Trait.HOUSEKEEPING | Trait.SWITCHES_TIMERS
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"start {self.timer} on {listed(self.members)}"


class StopTimers(OfMembers, KeepsMembership, frozen=True):
    """Stop the backup timers for good. What they have saved stays."""

    members: tuple[str, ...]
    timer: str

    traits = Trait.HARMLESS | Trait.HOUSEKEEPING | Trait.SWITCHES_TIMERS
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"stop {self.timer} on {listed(self.members)} permanently"
