"""Sizes over time, for graphs and the forecast. Their number is limited, however long the server
runs."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from etcdpilot.model.reports.status import Status

MOST = 720


@dataclass(frozen=True, slots=True)
class Sample:
    """Bytes of the largest database, and the revision."""

    at: float  # seconds since 1970
    size: int
    revision: int


@dataclass
class Samples:
    """When there are too many, every second one is dropped, and later ones are taken half as
    often."""

    every: float = 5.0  # seconds
    taken: list[Sample] = field(default_factory=list)

    def take(self, status: Status, now: float) -> None:
        if self.taken and now - self.taken[-1].at < self.every:
            return
        sizes = [row.db_size for row in status.members if row.db_size is not None]
        if not sizes:
            return
        self.taken.append(Sample(now, max(sizes), status.revision or 0))
        if len(self.taken) > MOST:
            self.taken = self.taken[::2]
            self.every *= 2
