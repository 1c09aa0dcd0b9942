"""When the database will be full, if it goes on growing."""

import math
from collections.abc import Sequence
from datetime import timedelta
from itertools import combinations, groupby
from statistics import median

from msgspec import Struct

from etcdpilot.model.units import roughly, size

LEAST_SECONDS = 600.0  # a shorter time says nothing about a day
SLOTS, LEAST_SLOTS = 60, 5  # equal parts of the period, and how many of them must have a size
HOUR_SECONDS, DAY_SECONDS = 3600.0, 86400.0
FARTHEST_DAYS = 3650
TOO_LITTLE_DATA = "not enough data yet"
Sizes = Sequence[tuple[float, int]]  # times in seconds, and bytes in use; oldest first


class Forecast(Struct, frozen=True):
    """`growth`: bytes a second, seen for `period` seconds. `days` until the quota is reached:
    infinite if the database does not grow, or if its quota is switched off."""

    growth: float
    period: float
    days: float

    @property
    def trend(self) -> str:
        """`grew 1.0 MiB an hour for 3 hours`."""
        period = f"for {roughly(timedelta(seconds=self.period))}"
        if self.growth <= 0:
            return f"did not grow steadily {period}"
        return f"grew {size(self.growth * HOUR_SECONDS)} an hour {period}"

    @property
    def time_left(self) -> str:
        """`3 days`, `5 hours`. Empty if the end is not in sight."""
        return roughly(timedelta(days=self.days)) if self.days <= FARTHEST_DAYS else ""


def forecast_from(sizes: Sizes, quota: int) -> Forecast | None:
    """None if there is too little data. The growth is the median of the slopes between all pairs
    (Theil-Sen), so one early backup or one burst of writes does not bend it."""
    points = spread_evenly(sizes)
    if not points:
        return None
    growth = median((b - a) / (end - start) for (start, a), (end, b) in combinations(points, 2))
    days = math.inf
    if growth > 0 and quota >= 0:
        days = max(0, quota - sizes[-1][1]) / growth / DAY_SECONDS
    return Forecast(growth, sizes[-1][0] - points[0][0], days)


def spread_evenly(sizes: Sizes) -> Sizes:
    """One size for each slot, so that many of the last minutes do not outvote a few of the last
    days. Early sizes that stand alone are left out. Empty if too few remain."""
    while sizes and (period := sizes[-1][0] - sizes[0][0]) >= LEAST_SECONDS:
        slots = by_slot(sizes, period / SLOTS)
        if len(slots) >= LEAST_SLOTS:
            return [slot[(len(slot) - 1) // 2] for slot in slots]
        sizes = sizes[len(slots[0]) :]
    return ()


def by_slot(sizes: Sizes, seconds: float) -> list[Sizes]:
    slots = groupby(sizes, lambda each: (each[0] - sizes[0][0]) // seconds)
    return [list(slot) for _, slot in slots]
