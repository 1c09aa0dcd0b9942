"""Space: what fills the databases, what can be reclaimed, and when they are full."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from etcdpilot.console.text import printable
from etcdpilot.features.dashboard.actions import DashboardAction
from etcdpilot.features.dashboard.charts import bar
from etcdpilot.features.dashboard.health import fullness, percent, quota_forecast, quota_of
from etcdpilot.features.dashboard.history import DAY
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.key_sizes import Share, largest_prefixes
from etcdpilot.features.dashboard.layout import Page, Visit, link_to, plan_address
from etcdpilot.features.dashboard.member_charts import charts_view, recollect, spans_view
from etcdpilot.features.dashboard.member_rows import member_link, staleness
from etcdpilot.features.dashboard.periods import asked_period
from etcdpilot.features.dashboard.pieces import NOTHING, button, card, empty, not_yet, table, whole
from etcdpilot.model.advice import Command
from etcdpilot.model.units import size

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.model.errors import EtcdpilotError
    from etcdpilot.model.reports.status import MemberRow

SHOWN = 30
CHEAP_BYTES = 256 * 2**20  # of a database whose prefixes are estimated without being asked for


async def space_page(visit: Visit) -> Page:
    cluster = visit.cluster
    rows = [row for row in cluster.status.members if row.db_size] if cluster.status else []
    is_cheap = bool(rows) and all((row.db_size_in_use or 0) < CHEAP_BYTES for row in rows)
    measure = is_cheap or bool(visit.text("measure"))
    found = await visit.ask_etcd("shares", largest_prefixes, kept=300) if measure else None
    shares = found if isinstance(found, list) else None
    history = await recollect(cluster, await asked_period(visit, longest=DAY, most=180))
    charts = charts_view(cluster, history, ("size", "used"))
    parts = [
        ("members", members_view(cluster, rows)),
        (
            "forecast",
            joined([spans_view(visit, "Growth", "space"), forecast_view(cluster), charts]),
        ),
        ("prefixes", prefixes_view(cluster, found) if measure else offer_view(cluster)),
    ]
    forecast = quota_forecast(cluster)
    document: dict[str, Any] = {
        "quota": quota_of(cluster),
        "days_until_quota": forecast.days if forecast and forecast.time_left else None,
        "growth": forecast and forecast.growth,
        "growth_period": forecast and forecast.period,
        "members": {row.name: {"size": row.db_size, "in_use": row.db_size_in_use} for row in rows},
        "prefixes": shares
        and [
            {"prefix": printable(x.prefix), "keys": x.keys, "size": x.size, "is_rest": x.is_rest}
            for x in shares
        ],
    }
    defragment = button("Plan a defragmentation", plan_address(cluster, DashboardAction("defrag")))
    buttons = defragment if visit.changes else NOTHING
    return Page("Space", parts, document, Command("top"), buttons=buttons)


def members_view(cluster: WatchedCluster, rows: list[MemberRow]) -> Html:
    if not rows:
        return empty("No member has told the size of its database.")
    head = ("Member", "Share of the quota", "Size", "In use", "Reclaimable", "Quota")
    cells = [member_cells(cluster, row) for row in rows]
    legend = [
        tag("li", tag("span", class_=f"swatch {kind}"), text)
        for kind, text in (
            ("used", "in use: keys and their history, until a compaction"),
            ("reclaimable", "reclaimable by a defragmentation"),
            ("free", "left of the quota"),
        )
    ]
    return joined(
        [
            staleness(cluster),
            table("Databases", head, cells, numbers=head[2:], kind="shares"),
            tag("ul", legend, class_="legend"),
        ]
    )


def member_cells(cluster: WatchedCluster, row: MemberRow) -> list[Content]:
    total, quota = row.db_size or 0, quota_of(cluster, row.name)
    used = min(total, row.db_size_in_use or total)
    gauge: Content = "–"
    if quota > 0:
        pieces = [(f"used {fullness(total / quota)}", used), ("reclaimable", total - used)]
        gauge = tag(
            "span", bar(pieces, quota), tag("small", percent(total / quota)), class_="gauge"
        )
    sizes = [size(total), size(used), size(total - used), size(quota) if quota > 0 else "none"]
    return [member_link(row.name, cluster), gauge, *sizes]


def forecast_view(cluster: WatchedCluster) -> Html:
    forecast = quota_forecast(cluster)
    if forecast is None:
        return tag("p", "Not enough data yet. A forecast needs sizes from at least ten minutes.")
    text = f"The database {forecast.trend}."
    if forecast.time_left:
        quota = size(quota_of(cluster))
        text += f" At this rate, it reaches its quota of {quota} in {forecast.time_left}."
    return tag("p", text)


def offer_view(cluster: WatchedCluster) -> Html:
    text = "This counts the keys, and reads a few values of each folder from one member."
    estimate = button("Estimate them", link_to(cluster, "space", measure="yes"))
    return card("Largest prefixes", tag("p", text), estimate)


def prefixes_view(cluster: WatchedCluster, shares: list[Share] | EtcdpilotError | None) -> Html:
    if not isinstance(shares, list):
        return card("Largest prefixes", not_yet(shares, "Values are being read…", cluster)[0])
    if not shares:
        return card("Largest prefixes", tag("p", "The cluster has no keys."))
    total = max(1, sum(each.size for each in shares))
    rows: list[list[Content]] = []
    for each in shares[:SHOWN]:
        name = printable(each.prefix)
        if each.is_rest:
            name = f"other keys below {name}" if name else "other keys"
        share = [bar([("used", each.size)], total), tag("small", percent(each.size / total))]
        link = tag("a", name, href=link_to(cluster, "keys", prefix=each.prefix))
        rows.append([link, tag("span", share, class_="gauge"), whole(each.keys), size(each.size)])
    head = ("Prefix", "Share", "Keys", "Estimated size")
    return table("Largest prefixes, without history", head, rows, numbers=head[2:], kind="shares")
