"""Space: what fills the databases, what can be freed, and when they are full."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from etcdpilot.console.text import printable
from etcdpilot.features.dashboard.actions import DashboardAction
from etcdpilot.features.dashboard.charts import Axis, bar, line_graph
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.key_tree import Entry, list_level
from etcdpilot.features.dashboard.layout import Page, address, not_yet, plan_address, table
from etcdpilot.features.dashboard.pages.keys import keys_address
from etcdpilot.features.dashboard.pages.overview import quota_forecast, quota_of
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.units import plural, size

if TYPE_CHECKING:
    from etcdpilot.etcd.client import CoreClient
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.model.reports.status import MemberRow

SAMPLED = 40  # values of each folder, to estimate its size
AT_ONCE = 6
RECORD_BYTES = 40  # that etcd adds to a key and its value, about


@dataclass(frozen=True, slots=True)
class Share:
    """The estimated bytes of the present values below a prefix."""

    entry: Entry
    bytes: int


async def space_page(cluster: WatchedCluster, *, changes: bool, measure: bool) -> Page:
    found = await estimate(cluster) if measure else None
    shares = found if isinstance(found, list) else None
    failed = found if isinstance(found, EtcdpilotError) else None
    status = cluster.status
    rows = [row for row in status.members if row.db_size] if status else []
    live = sum(each.bytes for each in shares) if shares else None
    parts = [
        ("members", members_view(cluster, rows, live, changes=changes)),
        ("forecast", forecast_view(cluster)),
        ("prefixes", prefixes_view(cluster, shares, failed, measure=measure)),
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
            {"prefix": printable(each.entry.path), "keys": each.entry.keys or 1, "size": each.bytes}
            for each in shares
        ],
    }
    return Page("Space", parts, document, Command("top"))


def members_view(
    cluster: WatchedCluster, rows: list[MemberRow], live: int | None, *, changes: bool
) -> Html:
    if not rows:
        return tag("p", "No member has told the size of its database yet.")
    quota = quota_of(cluster)
    found: list[Content] = []
    for row in rows:
        whole, used = row.db_size or 0, row.db_size_in_use or 0
        history = max(0, used - live) if live is not None else 0
        words = [f"{row.name}: {size(whole)} of {size(quota)}"]
        if live is not None:
            words.append(f"about {size(min(live, used))} present values")
            words.append(f"{size(history)} history and structure")
        else:
            words.append(f"{size(used)} in use")
        words.append(f"{size(whole - used)} free")
        text = ", ".join(words)
        pieces = [("live", float(used - history)), ("history", float(history))]
        found.append(tag("li", tag("p", text), bar(text, pieces, max(whole, 1)), class_="member"))
    link = tag(
        "a", "Defragment: show the plan", href=plan_address(cluster, DashboardAction("defrag"))
    )
    return joined(
        [
            tag("h2", "Databases"),
            tag("ul", found, class_="findings"),
            tag(
                "p",
                "Compaction frees history inside a database. Defragmentation returns free space to the disk.",
            ),
            tag("p", link) if changes else None,
        ]
    )


def forecast_view(cluster: WatchedCluster) -> Html:
    samples, quota = cluster.samples.taken, quota_of(cluster)
    forecast = quota_forecast(cluster)
    if forecast is None:
        text = "Not enough data yet. A forecast needs sizes from at least ten minutes."
    else:
        text = f"The database {forecast.trend}."
        if forecast.time_left:
            text += f" At this rate, it reaches its quota of {size(quota)} in {forecast.time_left}."
    if len(samples) < 2:
        return joined([tag("h2", "Forecast"), tag("p", text)])
    axis = Axis(samples[0].at, samples[-1].at)
    near = max(each.size for each in samples) > quota / 4
    graph = line_graph(
        "Size of the largest database over time",
        [(each.at, each.size) for each in samples],
        axis,
        size,
        limit=quota if near else None,
    )
    return joined([tag("h2", "Forecast"), tag("p", text), graph])


def prefixes_view(
    cluster: WatchedCluster,
    shares: list[Share] | None,
    failed: EtcdpilotError | None,
    *,
    measure: bool,
) -> Html:
    title = tag("h2", "Largest prefixes")
    if not measure:
        link = tag(
            "a", "Estimate them", href=f"{address(cluster, 'space')}?measure=yes", class_="button"
        )
        text = "This reads a few values of each folder from one member."
        return joined([title, tag("p", text), tag("p", link)])
    if shares is None:
        return joined([title, not_yet(failed, "Values are being read…", cluster)[0]])
    whole = max(1, sum(each.bytes for each in shares))
    rows: list[list[Content]] = [
        [
            tag("a", printable(each.entry.path), href=keys_address(cluster, each.entry.path)),
            plural(each.entry.keys or 1, "key"),
            f"about {size(each.bytes)}",
            f"{each.bytes / whole:.0%}",
        ]
        for each in shares[:30]
    ]
    return joined([title, table("Present values", ("Prefix", "Keys", "Size", "Share"), rows)])


async def estimate(cluster: WatchedCluster) -> list[Share] | EtcdpilotError | None:
    async def find_out() -> list[Share]:
        async with cluster.connected() as context:
            return await shares_of(context.connection.client())

    return await cluster.questions.ask("shares", find_out)


async def shares_of(client: CoreClient) -> list[Share]:
    """The folders at the first level that has several, the largest first."""
    entries = (await list_level(client.kv, b"")).entries
    while len(entries) == 1 and entries[0].is_folder:
        entries = (await list_level(client.kv, entries[0].path)).entries
    gate = asyncio.Semaphore(AT_ONCE)

    async def of(entry: Entry) -> Share:
        async with gate:
            found = await client.kv.range(
                entry.path, prefix=entry.is_folder, limit=SAMPLED, serializable=True, timeout=20
            )
        sampled = sum(len(kv.key) + len(kv.value) + RECORD_BYTES for kv in found.kvs)
        return Share(entry, round(sampled / max(1, len(found.kvs)) * max(1, entry.keys)))

    shares = await asyncio.gather(*(of(entry) for entry in entries))
    return sorted(shares, key=lambda share: -share.bytes)
