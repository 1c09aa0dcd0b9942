"""What a person has allowed one command to give up."""

from __future__ import annotations

from collections.abc import Mapping

from etcdpilot.libs.values import dataclass


@dataclass(frozen=True, slots=True)
class Consent:
    """Belongs to a loss, not to a command, and ends with the run that got it."""

    keeps: tuple[str, ...] = ()  # the members of the history that stays; others may be given up
    # The copies that a question has named, with their revisions. None if an option gave the answer.
    shown: tuple[tuple[str, int | None], ...] | None = None
    accepts_loss: bool = False  # members may start without room for a copy, or behind their backup

    def covers(self, revisions: Mapping[str, int | None]) -> bool:
        """Tell whether these copies have no write beyond those that the person was told of."""
        if self.shown is None:
            return True
        shown = dict(self.shown)
        return all(x in shown and (now or 0) <= (shown[x] or 0) for x, now in revisions.items())


NO_CONSENT = Consent()
