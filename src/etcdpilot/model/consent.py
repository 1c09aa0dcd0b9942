"""What a person has allowed one command to give up."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

from etcdpilot.libs.values import dataclass

if TYPE_CHECKING:
    from etcdpilot.model.reports.copies import DataCopy


class ShownCopy(NamedTuple):
    """How far a copy went when a question named it."""

    name: str
    revision: int
    raft_index: int  # changes of users, roles, leases and v2 keys make no revision

    @classmethod
    def of(cls, copy: DataCopy) -> ShownCopy:
        return cls(copy.name, copy.revision or 0, max(copy.log.last, copy.raft_index))

    def covers(self, copy: DataCopy) -> bool:
        has_more = (copy.revision or 0) > self.revision or copy.log.written > self.raft_index
        return copy.name == self.name and not has_more


@dataclass(frozen=True, slots=True)
class Consent:
    """Belongs to a loss, not to a command, and ends with the run that got it."""

    keeps: tuple[str, ...] = ()  # the members of the history that stays; others may be given up
    shown: tuple[ShownCopy, ...] | None = None  # None if an option gave the answer
    accepts_loss: bool = False  # members may start without room for a copy, or behind their backup

    def covers(self, copies: Iterable[DataCopy]) -> bool:
        """Tell whether these copies have no write beyond those that the person was told of."""
        if self.shown is None:
            return True
        return all(any(each.covers(copy) for each in self.shown) for copy in copies)


NO_CONSENT = Consent()
