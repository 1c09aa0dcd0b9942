"""The charts of the members, from the history, with the events of the same time."""

from __future__ import annotations

import asyncio
import json
from collections import defaultdict
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from etcdpilot.diagnosing.thresholds import RECOMMENDED_COMMIT, RECOMMENDED_SYNC
from etcdpilot.features.dashboard.charts import (
    NEAR,
    Curve,
    ShownPeriod,
    asked_seconds,
    chart,
    event_marks,
)
from etcdpilot.features.dashboard.happenings import happenings
from etcdpilot.features.dashboard.history import MeasuredValues
from etcdpilot.features.dashboard.html import Html, joined, tag
from etcdpilot.features.dashboard.layout import Visit, link_to
from etcdpilot.features.dashboard.noticed_changes import Happening
from etcdpilot.features.dashboard.pieces import local, menu_link, notice, zone
from etcdpilot.features.dashboard.verdict_wording import quota_of
from etcdpilot.model.units import time_text

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster

COLOURS = 7  # of members, in style.css; the next one is that of IN_USE
IN_USE = "database in use"
MOST_TOLD = 4  # events at one point of a chart
SPANS = ((15, "15 min"), (60, "1 h"), (360, "6 h"), (1440, "1 d"), (10080, "7 d"), (43200, "30 d"))
# For each field of a reading, the title of its chart and its unit.
MEASURES = {
    "fsync": ("WAL fsync p99", "seconds"),
    "backend_commit": ("Backend commit p99", "seconds"),
    "read": ("Linearizable read", "seconds"),
    "requests": ("Requests per second", "rate"),
    "failed": ("Failed requests per second", "rate"),
    "writes": ("Revisions per second", "rate"),
    "size": ("Database size", "bytes"),
    "cpu": ("CPU, of one core", "cores"),
    "memory": ("Memory", "bytes"),
}


class Recollection(NamedTuple):
    """What the history has of a period. `events`: the newest first."""

    period: ShownPeriod
    readings: list[MeasuredValues]
    events: list[Happening]
    began_without_quorum: bool


async def recollect(cluster: WatchedCluster, period: ShownPeriod, member: str = "") -> Recollection:
    history = cluster.writer.history

    def read() -> tuple[list[MeasuredValues], bool]:
        readings = history.readings(period.begin, period.end - 1, period.width, period.now)
        return readings, history.had_no_quorum(period.begin)

    readings, had_no_quorum = await asyncio.to_thread(read)
    events = await happenings(cluster, period.begin, period.end)
    own = [each for each in readings if member in ("", each.member)]
    return Recollection(period, own, events, had_no_quorum)


def readings_document(found: Recollection) -> dict[str, Any]:
    period = found.period
    return {
        "from": datetime.fromtimestamp(period.begin, UTC),
        "until": datetime.fromtimestamp(period.end, UTC),
        "step": period.width,
        "readings": [each._asdict() for each in found.readings],
    }


def colour_of(cluster: WatchedCluster, name: str, former: Sequence[str] = ()) -> int:
    """The same on all pages."""
    present = sorted(row.name for row in cluster.status.members) if cluster.status else []
    return list(dict.fromkeys((*present, *former, name))).index(name) % COLOURS


def swatch(colour: int) -> Html:
    return tag("span", class_=f"swatch m{colour}", aria_hidden="true")


def charts_view(
    cluster: WatchedCluster, found: Recollection, fields: Sequence[str] = tuple(MEASURES)
) -> Html:
    period = found.period
    rows: dict[str, list[MeasuredValues | None]] = defaultdict(lambda: [None] * period.points)
    for reading in found.readings:
        rows[reading.member][period.index(reading.at)] = reading
    colours = {name: colour_of(cluster, name, sorted(rows)) for name in sorted(rows)}
    outages = list(outages_in(found))
    marks = event_marks([(each.at, each.bad) for each in found.events], outages, period)
    limits = {
        "fsync": RECOMMENDED_SYNC,
        "backend_commit": RECOMMENDED_COMMIT,
        "size": quota_of(cluster),
    }
    charts = []
    for field in fields:
        curves = [
            Curve(name, colour, [each and getattr(each, field) for each in rows[name]])
            for name, colour in colours.items()
        ]
        if field == "size":
            moments = zip(*rows.values(), strict=True)
            used = [max((x.used for x in each if x and x.used), default=None) for each in moments]
            curves.append(Curve(IN_USE, COLOURS, used))
        is_idle = field in ("fsync", "backend_commit") and any(
            x.writes == 0 for x in found.readings
        )
        empty = "No writes in this time" if is_idle else "No data in this time"
        charts.append(
            chart(*MEASURES[field], curves, period, marks, limit=limits.get(field, 0), empty=empty)
        )
    legend = [tag("li", swatch(colour), name) for name, colour in colours.items()]
    legend.append(tag("li", swatch(COLOURS), IN_USE))
    legend += [tag("li", tag("span", class_="swatch mark"), "event")] if found.events else []
    legend += [tag("li", tag("span", class_="swatch outage"), "no quorum")] if outages else []
    if any(
        0 < limit < NEAR * (getattr(x, name) or 0)
        for name, limit in limits.items()
        if name in fields
        for x in found.readings
    ):
        legend.append(tag("li", tag("span", class_="swatch limit"), "recommended limit, or quota"))
    trouble = cluster.writer.history.trouble
    return joined(
        notice("warn", trouble) if trouble else None,
        tag("div", charts, class_="charts", data_points=points_of(found)),
        tag("ul", legend, tag("li", f"Times in {zone()}"), class_="legend"),
    )


def outages_in(found: Recollection) -> Iterator[tuple[float, float]]:
    since = float(found.period.begin) if found.began_without_quorum else None
    for event in reversed(found.events):
        if event.kind == "quorum" and event.bad and since is None:
            since = event.at
        elif event.kind == "quorum" and not event.bad and since is not None:
            yield since, event.at
            since = None
    if since is not None:
        yield since, found.period.now


def points_of(found: Recollection) -> str:
    """For page.js: the time of each point, followed by its events."""
    period = found.period
    events: dict[int, list[str]] = defaultdict(list)
    for event in reversed(found.events):
        events[period.index(event.at)].append(event.what)
    points = []
    for place in range(period.points):
        own = events.get(place, [])
        more = [f"and {len(own) - MOST_TOLD} more"] if len(own) > MOST_TOLD else []
        at = local(period.begin + place * period.width)
        points.append([time_text(at, local=True), *own[:MOST_TOLD], *more])
    return json.dumps(points, separators=(",", ":"), ensure_ascii=False)


def spans_view(visit: Visit, title: str, place: str, **query: str) -> Html:
    """A heading, and links to the same page with other periods."""
    chosen = -1 if visit.text("from") or visit.text("until") else asked_seconds(visit) / 60
    links = [
        menu_link(text, link_to(visit.cluster, place, **query, minutes=minutes), minutes == chosen)
        for minutes, text in ((0, "Auto"), *SPANS)
    ]
    menu = tag("nav", links, aria_label="Time to show", class_="choices")
    return tag("div", tag("h2", title), menu, class_="head")
