"""The time that charts and lists of events show."""

from __future__ import annotations

import asyncio
import time
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.features.dashboard.history import DAY, KEPT_SECONDS, STEP, step_for
from etcdpilot.model.errors import SpecError
from etcdpilot.model.moments import moment_of

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.layout import Visit

HOUR = 3600
WIDTHS = (5, 10, 15, 30, 60, 120, 240, 600, 1800, HOUR, 2 * HOUR, 4 * HOUR, 6 * HOUR, DAY, 7 * DAY)
LONGEST = 365 * DAY
TIME_FORMS = "10m, 14:05 or 2026-01-31 14:05:30"


class ShownPeriod(Struct, frozen=True):
    """Seconds since 1970. One point of a chart stands for `width` seconds."""

    begin: int
    end: int
    width: int
    now: float

    @property
    def points(self) -> int:
        return (self.end - self.begin) // self.width

    def index(self, at: float) -> int:
        return min(self.points - 1, max(0, int((at - self.begin) // self.width)))

    def share(self, at: float) -> float:
        return min(1.0, max(0.0, (at - self.begin) / (self.end - self.begin)))


def period_between(begin: float, end: float, now: float, most: int) -> ShownPeriod:
    """With up to `most` points. Its ends move only by whole points, so a chart changes seldom."""
    finest = step_for(begin, STEP, now)
    fitting = (x for x in WIDTHS if x % finest == 0 and (end - begin) / x <= most)
    width = next(fitting, WIDTHS[-1])
    last = int(end // width + 1) * width
    return ShownPeriod(min(int(begin // width) * width, last - 2 * width), last, width, now)


async def asked_period(visit: Visit, *, longest: int, most: int = 240) -> ShownPeriod:
    """That of the address. By default it fits the data, up to `longest` seconds."""
    now = time.time()
    end = min(now, time_of(visit.text("until")).timestamp()) if visit.text("until") else now
    seconds = asked_seconds(visit)
    if visit.text("from"):
        seconds = end - time_of(visit.text("from")).timestamp()
        if seconds <= 0:
            raise SpecError("The beginning must be before the end, and in the past.")
    if not seconds:
        history = visit.cluster.writer.history
        first = await asyncio.to_thread(history.first_after, end - longest, now)
        seconds = min(longest, 60 * (1 + (end - (first or end)) // 60))
    end = max(end, now - LONGEST - KEPT_SECONDS)
    return period_between(end - min(seconds, LONGEST), end, now, most)


def asked_seconds(visit: Visit) -> float:
    return visit.number("hours") * HOUR or visit.number("minutes") * 60


def time_of(text: str) -> datetime:
    """As `--at` takes it."""
    now = datetime.now(UTC)
    try:
        return moment_of(text, now).time or now
    except ValueError as error:
        raise SpecError(str(error), remedy=f"Write {TIME_FORMS}.") from None
