"""What `check perf` measures, and when a cluster is fast enough."""

import math
from statistics import pstdev

from msgspec import Struct

from etcdpilot.model.reports.hardware import Load
from etcdpilot.model.reports.host_checks import percentile

# Writes a second, and what the result is compared with, as of `etcdctl check perf`.
RATES = {Load.SMALL: 150, Load.MEDIUM: 1000}
REACHED = 0.9
SLOWEST = 0.5  # seconds
DEVIATION = 0.1  # seconds


class Times(Struct, frozen=True):
    """How long the requests of one kind took, in seconds."""

    values: tuple[float, ...]

    def at(self, share: float) -> float:
        return percentile(self.values, share) if self.values else math.nan

    @property
    def slowest(self) -> float:
        return max(self.values, default=math.nan)

    @property
    def deviation(self) -> float:
        return pstdev(self.values) if self.values else 0.0


class Performance(Struct, frozen=True):
    """`wanted` and `reached` are writes a second. `others` is what other clients wrote a second
    before the measurement; None if this user may not ask for it. `stopped` says why it ended early,
    `own_limit` that this machine was too slow to send more."""

    wanted: int
    reached: float
    seconds: float
    others: float | None
    put: Times
    get: Times
    watch: Times
    written: int  # bytes
    stopped: str = ""
    own_limit: bool = False

    @property
    def problems(self) -> tuple[str, ...]:
        """Why the cluster is too slow; empty if it is fast enough."""
        found = []
        if self.stopped:
            found.append(self.stopped)
        elif self.reached < REACHED * self.wanted:
            found.append(f"It did {self.reached:.0f} of {self.wanted} writes per second.")
        if self.put.slowest > SLOWEST:
            found.append(
                f"The slowest write took {self.put.slowest:.2f} s; {SLOWEST} s is the limit."
            )
        if self.put.deviation > DEVIATION:
            took = f"{self.put.deviation * 1000:.0f} ms"
            found.append(
                f"The times of writes vary by {took}; {DEVIATION * 1000:.0f} ms is the limit."
            )
        return tuple(found)
