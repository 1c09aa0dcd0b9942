"""Decides whether a consent covers a loss. The gate, recoveries and rebuilds all ask here."""

from collections.abc import Iterable

from msgspec import Struct

from etcdpilot.model.advice import Command
from etcdpilot.model.consent import NO_CONSENT, Consent
from etcdpilot.model.lost_writes import Loss
from etcdpilot.model.next_step import Topic
from etcdpilot.model.plans.plans import GatePass
from etcdpilot.model.reports.copies import DataCopy, consent_covers


class PlannedLoss(Struct, frozen=True):
    """Holds what a change is known to give up."""

    is_chosen: bool = True  # False: the histories are separate, and nobody has named one
    others: tuple[DataCopy, ...] = ()  # of the histories that are not kept
    writes: tuple[Loss, ...] = ()  # of the one that is kept

    @property
    def sentences(self) -> tuple[str, ...]:
        """Word the lost writes, for people and for the record of a restore."""
        return tuple(map(str, self.writes))


class Clearance(GatePass, frozen=True):
    """Tells the gate what a command may give up as a whole, and what its planner has found.

    Without one, the gate refuses a plan that ends a cluster, replaces its data, or drops a part of
    it. With one, it does not read again what the planner has read.
    """

    loss: PlannedLoss = PlannedLoss()  # beyond its effect, so it needs `consent`
    consent: Consent = NO_CONSENT
    members: tuple[str, ...] | None = None  # whose data it covers; None: of all, read or not
    unread: tuple[str, ...] = ()  # members whose data could not be read
    again: Command | None = None  # which accepts a further loss with its option


def open_topic(loss: PlannedLoss, consent: Consent) -> Topic | None:
    """Return what a person must still be asked, or None.

    Only a name gives up a history, and only `accepts_loss` gives up writes of the kept one. An
    answer covers what its question has shown, and an option covers everything of its kind.
    """
    if not (loss.is_chosen and consent_covers(consent, loss.others)):
        return Topic.HISTORY
    return None if accepts(consent, loss.writes) else Topic.DATA_LOSS


def accepts(consent: Consent, writes: Iterable[Loss]) -> bool:
    """Tell whether each of these losses lies within one that was accepted."""
    if not consent.accepts_loss:
        return not any(writes)
    shown = consent.shown_loss
    return shown is None or all(any(map(each.is_within, shown)) for each in writes)
