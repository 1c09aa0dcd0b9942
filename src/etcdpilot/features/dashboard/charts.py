"""Charts as SVG. Their texts are placed in percent and only the curves are stretched, so that
labels have the same size on every screen. Each has a sentence for those who do not see it."""

from __future__ import annotations

import asyncio
import json
import math
import time
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, NamedTuple

from msgspec import Struct

from etcdpilot.features.dashboard.history import DAY, KEPT_SECONDS, STEP, step_for
from etcdpilot.features.dashboard.html import Content, Html, tag
from etcdpilot.model.errors import SpecError
from etcdpilot.model.moments import moment_of
from etcdpilot.model.units import milliseconds, size

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.layout import Visit

SIDE = 1000  # of the square in which curves are drawn

HOUR = 3600
WIDTHS = (5, 10, 15, 30, 60, 120, 240, 600, 1800, HOUR, 2 * HOUR, 4 * HOUR, 6 * HOUR, DAY, 7 * DAY)
LONGEST = 365 * DAY
TIME_FORMS = "10m, 14:05 or 2026-01-31 14:05:30"


TIME_STEPS = (
    *(15, 30, 60, 120, 300, 600, 900, 1800),
    *(hours * HOUR for hours in (1, 2, 3, 6, 12)),
    *(days * DAY for days in (1, 2, 7, 14, 30, 90)),
)
MOST_TIMES = 6
NEAR = 2.5  # times the highest value, up to which a limit is drawn
LEAST_TOP = {"seconds": 0.001, "bytes": 1024.0, "rate": 1.0, "cores": 0.01}


class Curve(NamedTuple):
    """One value for each point of a period. `colour`: the number of its member."""

    name: str
    colour: int
    values: Sequence[float | None]


def shown_value(value: float | None, unit: str) -> str:
    """page.js has the same forms."""
    if value is None:
        return "–"
    match unit:
        case "seconds":
            return f"{value:.1f} s" if value >= 1 else milliseconds(value)
        case "bytes":
            return size(value)
        case "cores":
            return f"{value * 100:.0f} %" if value >= 0.1 else f"{value * 100:.1f} %"
        case _:
            return f"{value:,.0f}/s" if value >= 10 else f"{value:.1f}/s"


def value_ticks(highest: float, unit: str) -> list[tuple[float, str]]:
    """From 0 to above the highest value, in two to four round steps."""
    highest = max(highest, LEAST_TOP[unit])
    scale, word = 1.0, ""
    if unit == "bytes":
        power = min(4, int(math.log(highest, 1024)))
        scale, word = 1024.0**power, " " + ("B", "KiB", "MiB", "GiB", "TiB")[power]
    elif unit == "seconds":
        scale, word = (1.0, " s") if highest > 1 else (0.001, " ms")
    elif unit == "cores":
        scale, word = 0.01, " %"
    top = highest / scale
    decade = 10.0 ** math.floor(math.log10(top / 4))
    step = next(each * decade for each in (1, 2, 5, 10) if each * decade * 4 >= top)
    numbers = [round(step * place, 6) for place in range(math.ceil(top / step - 1e-9) + 1)]
    return [(each * scale, f"{each:,.15g}{word}" if each else "0") for each in numbers]


def time_ticks(period: ShownPeriod) -> Iterator[tuple[float, str]]:
    """At round times of the local clock."""
    length = period.end - period.begin
    step = next((x for x in TIME_STEPS if length / x <= MOST_TIMES), TIME_STEPS[-1])
    first = datetime.fromtimestamp(period.begin)
    at = first.replace(hour=0, minute=0, second=0)
    at += timedelta(seconds=math.ceil((first - at).total_seconds() / step) * step)
    while (seconds := at.timestamp()) <= period.end:
        is_day = step >= DAY or (step >= HOUR and at.hour == 0)
        clock = f"{at:%H:%M}" if step >= 60 else f"{at:%H:%M:%S}"
        yield seconds, f"{at:%b} {at.day}" if is_day else clock
        at += timedelta(seconds=step)


def chart(
    title: str,
    unit: str,
    curves: Sequence[Curve],
    period: ShownPeriod,
    marks: Html,
    *,
    limit: float = 0,
    empty: str = "No data in this time",
) -> Html:
    """`marks`: drawn behind the curves. `limit` is drawn once a curve comes near it."""
    highest = max((x for curve in curves for x in curve.values if x is not None), default=None)
    limit = limit if 0 < limit < NEAR * (highest or 0) else 0
    ticks = value_ticks(1.03 * max(highest or 0, limit), unit)
    top = ticks[-1][0]
    paths = [
        tag("path", d=d, class_=f"{kind} m{curve.colour}")
        for curve in curves
        for path in [path_of(curve.values, top, period)]
        for kind, d in (("curve", path), ("dots", dots_of(path)))
        if d or kind == "curve"
    ]
    drawn: list[Content] = [
        axes(ticks if highest is not None else ticks[:1], top, period),
        tag("svg", marks, paths, viewBox=f"0 0 {SIDE} {SIDE}", preserveAspectRatio="none"),
        limit_line(limit, top) if limit else None,
        tag("text", empty, x="50%", y="50%", text_anchor="middle") if highest is None else None,
    ]
    summary = empty if highest is None else f"max {shown_value(highest, unit)}"
    values = [
        [x.name, x.colour, [v if v is None else float(f"{v:.4g}") for v in x.values]]
        for x in curves
    ]
    return tag(
        "figure",
        tag("figcaption", title, tag("span", summary) if highest is not None else None),
        tag(
            "svg",
            drawn,
            role="img",
            aria_label=f"{title}: {summary}. The arrow keys show the values.",
            tabindex="0",
            class_="plot",
            data_unit=unit,
            data_curves=json.dumps(values, separators=(",", ":")),
        ),
        class_="chart",
    )


def axes(ticks: Sequence[tuple[float, str]], top: float, period: ShownPeriod) -> Iterator[Html]:
    for value, text in ticks:
        y = f"{100 - 100 * value / top:.1f}%"
        yield tag("line", x1=0, x2="100%", y1=y, y2=y, class_="grid")
        yield tag("text", text, x=-6, y=y, dy=4, text_anchor="end")
    times = [each for each in time_ticks(period) if 0.02 < period.share(each[0]) < 0.96]
    for place, (at, text) in enumerate(times):
        share = period.share(at)
        # Narrow charts have room for every second one.
        kind = "minor" if len(times) * len(text) > 22 and place % 2 else None
        x = f"{100 * share:.1f}%"
        yield tag("line", x1=x, x2=x, y1=0, y2="100%", class_="grid")
        yield tag("text", text, x=x, y="100%", dy=15, text_anchor="middle", class_=kind)


def limit_line(value: float, top: float) -> Html:
    y = f"{100 - 100 * value / top:.1f}%"
    return tag("line", x1=0, x2="100%", y1=y, y2=y, class_="limit")


def path_of(values: Sequence[float | None], top: float, period: ShownPeriod) -> str:
    """Broken where nothing was measured. One reading that came late is no gap."""
    pieces, last, reach = [], -9, 2 if period.width < 10 else 1
    for place, value in enumerate(values):
        if value is not None:
            point = f"{(place + 0.5) / len(values) * SIDE:.0f} {SIDE - value / top * SIDE:.0f}"
            pieces.append(f"L{point}" if place - last <= reach else f"M{point}h.1")
            last = place
    return "".join(pieces)


def dots_of(path: str) -> str:
    """The readings without a neighbour. A line would not show them."""
    return "".join(f"M{each}" for each in path.split("M") if each.endswith("h.1"))


def event_marks(
    events: Sequence[tuple[float, bool]],
    outages: Sequence[tuple[float, float]],
    period: ShownPeriod,
) -> Html:
    """A line for each event (its time, and whether it is bad), and a band for each outage."""

    are_many = len(events) > 30

    def x(at: float) -> int:
        return round(period.share(at) * SIDE)

    def lines(places: set[int]) -> str:
        if are_many:  # whole lines would hide the curves, so short ones stand above them
            return "".join(f"M{x} -80V-35" for x in sorted({each // 16 * 16 for each in places}))
        return "".join(f"M{place} 0V{SIDE}" for place in sorted(places))

    bands = "".join(sorted({f"M{x(a)} 0H{max(x(b), x(a) + 2)}V{SIDE}H{x(a)}Z" for a, b in outages}))
    return tag(
        "g",
        tag("path", d=bands, class_="outage"),
        tag("path", d=lines({x(at) for at, is_bad in events if not is_bad}), class_="mark"),
        tag("path", d=lines({x(at) for at, is_bad in events if is_bad}), class_="mark bad"),
        class_="many" if are_many else None,
    )


def bar(parts: Sequence[tuple[str, float]], whole: float) -> Html:
    """Parts of a whole, one after the other: (class, value). It only repeats the text
    beside it."""
    x, drawn = 0.0, [tag("rect", width="100%", height="100%", class_="free")]
    for kind, value in parts:
        width = min(100 - x, max(0.3, 100 * value / whole)) if value > 0 and whole > 0 else 0
        drawn.append(tag("rect", x=f"{x:.1f}%", width=f"{width:.1f}%", height="100%", class_=kind))
        x += width
    return tag("svg", drawn, aria_hidden="true", class_="bar")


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
