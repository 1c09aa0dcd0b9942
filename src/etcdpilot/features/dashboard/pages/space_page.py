"""Space: what fills the databases, what can be reclaimed, and when they are full."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from etcdpilot.console.results.space_output import (
    PREFIX_COLUMNS,
    percent,
    prefix_document,
    prefix_rows,
)
from etcdpilot.features.dashboard.actions import DashboardAction
from etcdpilot.features.dashboard.charts import asked_period, bar
from etcdpilot.features.dashboard.history import DAY
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.layout import Page, Visit, link_to, plan_address, present_revision
from etcdpilot.features.dashboard.member_charts import (
    Recollection,
    charts_view,
    recollect,
    spans_view,
)
from etcdpilot.features.dashboard.member_rows import member_link, staleness
from etcdpilot.features.dashboard.pieces import (
    NOTHING,
    button,
    card,
    empty,
    not_yet,
    notice,
    paragraphs,
    table,
)
from etcdpilot.features.dashboard.verdict_wording import fullness, quota_forecast, quota_of
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.reports.database_room import has_much_history, usage_text
from etcdpilot.model.reports.scanned_keys import Contents
from etcdpilot.model.reports.status import MemberRow
from etcdpilot.model.units import size
from etcdpilot.observing.keys.key_scan import scan

if TYPE_CHECKING:
    from etcdpilot.etcd.core_client import CoreClient
    from etcdpilot.features.dashboard.clusters import WatchedCluster

CHEAP_BYTES = 32 * 2**20  # of a database whose keys are read without being asked for
WORTH_FREEING = 2**20


class Usage(NamedTuple):
    """Holds a scan of the keys, and the facts of the same time. Later ones would not fit it."""

    contents: Contents
    in_use: int
    revision: int


async def space_page(visit: Visit) -> Page:
    cluster = visit.cluster
    rows = [row for row in cluster.status.members if row.db_size] if cluster.status else []
    in_use = max((row.db_size_in_use or row.db_size or 0 for row in rows), default=0)
    is_cheap = 0 < in_use < CHEAP_BYTES
    measure = (is_cheap or bool(visit.text("measure"))) and not cluster.is_out_of_service

    async def read_all(client: CoreClient) -> Usage:
        return Usage(await scan(client, only_sizes=True), in_use, present_revision(cluster))

    kept = 10 if is_cheap else DAY
    found = await visit.ask_etcd("contents", read_all, kept=kept) if measure else None
    prefixes = found.contents.prefixes if isinstance(found, Usage) else None
    history = await recollect(cluster, await asked_period(visit, longest=DAY, most=180))
    charts = charts_view(cluster, history, ("size", "writes"))
    parts = [
        ("members", members_view(cluster, rows)),
        (
            "forecast",
            joined(spans_view(visit, "Growth", "space"), forecast_view(cluster, history), charts),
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
        "prefixes": prefixes and [prefix_document(each) for each in prefixes],
    }
    defragment = button("Plan a defragmentation", plan_address(cluster, DashboardAction("defrag")))
    is_fragmented = any((x.db_size or 0) - (x.db_size_in_use or 0) > WORTH_FREEING for x in rows)
    buttons = defragment if visit.changes and is_fragmented else NOTHING
    return Page("Space", parts, document, Command("kv ls --sizes"), buttons=buttons)


def members_view(cluster: WatchedCluster, rows: list[MemberRow]) -> Html:
    if not rows:
        return empty("No member has reported the size of its database.")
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
        staleness(cluster),
        table("Databases", head, cells, numbers=head[2:], kind="shares"),
        tag("ul", legend, class_="legend"),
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


def forecast_view(cluster: WatchedCluster, history: Recollection) -> Html:
    """Say what the chart shows, and then what the forecast makes of the last day."""
    largest: dict[float, float] = {}
    for each in history.readings:
        largest[each.at] = max(largest.get(each.at, 0), each.size or 0)
    sizes = [size(each) for each in largest.values() if each]
    sentences = []
    if len(set(sizes)) > 1:
        sentences.append(f"In this time, the database went from {sizes[0]} to {sizes[-1]}.")
    forecast = quota_forecast(cluster)
    if forecast is None:
        sentences.append("A forecast needs sizes from at least ten minutes.")
    elif forecast.time_left:
        quota = size(quota_of(cluster))
        sentences.append(f"Apart from bursts, it {forecast.trend}.")
        sentences.append(f"At this rate, it reaches its quota of {quota} in {forecast.time_left}.")
    else:
        sentences.append("There is no steady growth that would fill it.")
    return tag("p", " ".join(sentences))


def offer_view(cluster: WatchedCluster) -> Html:
    if cluster.is_out_of_service:
        return card("Largest prefixes", tag("p", "This needs a quorum. See the Keys page."))
    text = "This reads all keys and values from one member."
    estimate = button("Estimate them", link_to(cluster, "space", measure="yes"))
    return card("Largest prefixes", tag("p", text), estimate)


def prefixes_view(cluster: WatchedCluster, usage: Usage | EtcdpilotError | None) -> Html:
    """Show the analysis of `doctor --deep` and `recover nospace`."""
    if not isinstance(usage, Usage):
        return card("Largest prefixes", not_yet(usage, "Values are being read…", cluster)[0])
    found, in_use, revision = usage
    total = sum(each.record_bytes for each in found.prefixes)
    rows: list[list[Content]] = []
    for each, (name, share, *numbers) in zip(found.prefixes, prefix_rows(found), strict=False):
        gauge = [bar([("used", each.record_bytes)], total), tag("small", share)]
        link = tag("a", name, href=link_to(cluster, "keys", prefix=each.prefix))
        rows.append([link, tag("span", gauge, class_="gauge"), *numbers])
    advice = None
    if revision and has_much_history(found, in_use) and in_use - found.live_bytes > WORTH_FREEING:
        compact = Remedy(
            "A lower `auto-compaction-retention` keeps the history short. This deletes all of it now, "
            "and watchers that are behind must start again:",
            Command("ctl -- compact {}", revision),
        )
        advice = notice("note", usage_text(found, in_use), paragraphs(compact, cluster))
    head = PREFIX_COLUMNS
    prefixes = table("Largest prefixes", head, rows, numbers=head[2:], kind="shares")
    return joined(prefixes if rows else empty("The cluster has no keys."), advice)
