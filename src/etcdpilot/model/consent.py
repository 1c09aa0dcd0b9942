"""What a person has allowed one command to give up."""

from typing import NamedTuple

from msgspec import Struct

from etcdpilot.model.lost_writes import Loss


class ShownCopy(NamedTuple):
    """How far a copy went when a question named it."""

    name: str
    revision: int
    raft_index: int  # changes of users, roles, leases and v2 keys make no revision


class Consent(Struct, frozen=True):
    """Belongs to a loss, not to a command, and ends with the run that got it."""

    keeps: tuple[str, ...] = ()  # the members of the history that stays; others may be given up
    shown: tuple[ShownCopy, ...] | None = None  # None if an option gave the answer
    accepts_loss: bool = False  # of writes, as by a start without a copy or behind a backup
    is_presumed: bool = False  # nobody was asked, because only `keeps` had writes
    shown_loss: tuple[Loss, ...] | None = None  # all that it accepts; None if an option does


NO_CONSENT = Consent()
