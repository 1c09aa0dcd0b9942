"""A row for each member, and what can be planned for it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from etcdpilot.console.documents import member_document
from etcdpilot.console.results.space_output import percent
from etcdpilot.diagnosing.thresholds import LAGGING, SLOW_SYNC
from etcdpilot.features.dashboard.actions import DashboardAction
from etcdpilot.features.dashboard.charts import bar, shown_value
from etcdpilot.features.dashboard.history import MeasuredValues
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.layout import member_address, plan_address
from etcdpilot.features.dashboard.member_charts import colour_of, swatch
from etcdpilot.features.dashboard.pieces import (
    NOTHING,
    actions,
    button,
    empty,
    label,
    local,
    notice,
    table,
    whole,
)
from etcdpilot.features.dashboard.verdict_wording import fullness, quota_of
from etcdpilot.model.reports.status import MemberRow
from etcdpilot.model.units import size, time_text

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster

HEAD = ("Member", "Role", "Lag", "Fsync p99", "Read", "Requests", "Database", "Version")
NUMBERS = ("Lag", "Fsync p99", "Read", "Requests")


def members_table(
    cluster: WatchedCluster, *, with_hosts: bool = False, changes: bool = False
) -> Html:
    rows = cluster.status.members if cluster.status else ()
    if not rows:
        return empty("No member is known yet.")
    cells = [member_cells(row, cluster) for row in rows]
    for row, own in zip(rows, cells, strict=True):
        if with_hosts:
            troubles = [tag("p", each, class_="why") for each in (*row.errors, row.note) if each]
            own.append([place_of(row, cluster), troubles])
        if changes:
            offers = member_actions(row, cluster)
            menu = tag("summary", "Plan…", aria_label=f"Plan a change of {row.name}")
            own.append(tag("details", menu, offers) if offers else "–")
    head = (*HEAD, *["Host"] * with_hosts, *["Changes"] * changes)
    found = table("Members", head, cells, numbers=NUMBERS, kind="members")
    return joined(staleness(cluster), found)


def place_of(row: MemberRow, cluster: WatchedCluster) -> str:
    url = next(iter(row.client_urls), "").partition("://")[2]
    if cluster.context is None or row.name not in cluster.context.wanted.names:
        return url
    member = cluster.context.wanted.member(row.name)
    host = member.host or url or "this machine"
    return f"{host}, {member.zone}" if member.zone else host


def staleness(cluster: WatchedCluster) -> Html | None:
    if cluster.problem is None or not cluster.status_at:
        return None
    return notice(
        "warn", f"This was last seen at {time_text(local(cluster.status_at), local=True)}."
    )


def member_cells(row: MemberRow, cluster: WatchedCluster) -> list[Content]:
    lag, reading = row.lag, reading_of(row, cluster)
    fsync = shown_value(reading.fsync, "seconds")
    return [
        member_link(row.name, cluster),
        role(row, cluster),
        label("warn", whole(lag)) if (lag or 0) > LAGGING else whole(lag),
        label("warn", fsync) if (reading.fsync or 0) > SLOW_SYNC else fsync,
        shown_value(reading.read, "seconds"),
        shown_value(reading.requests, "rate"),
        database_view(row, cluster),
        row.version or "–",
    ]


def member_link(name: str, cluster: WatchedCluster) -> Html:
    link = tag("a", name, href=member_address(cluster, name))
    return tag("span", swatch(colour_of(cluster, name)), link, class_="member")


def reading_of(row: MemberRow, cluster: WatchedCluster) -> MeasuredValues:
    """Of the last minute. Empty for a member that does not answer now."""
    found = cluster.writer.recent.get(row.name) if row.db_size is not None else None
    return found or MeasuredValues(0, row.name)


def role(row: MemberRow, cluster: WatchedCluster) -> Html:
    word = "not started" if row.state == "added" else row.role
    if cluster.status and row.name in cluster.status.stopped and row.db_size is None:
        word = "in maintenance"
    if cluster.problem is not None or row.state == "absent":
        return label("note", word)
    kind = "bad" if row.is_voter and not row.note else "work"
    if row.state == "voting":
        kind = "warn" if row.errors else "good"
    return tag(
        "span",
        label(kind, word),
        title=next(iter(row.errors), row.note) or None,
        class_="leader" if row.is_leader else None,
    )


def database_view(row: MemberRow, cluster: WatchedCluster) -> Content:
    quota = quota_of(cluster, row.name)
    if row.db_size is None or quota < 0:
        return "–" if row.db_size is None else size(row.db_size)
    share = row.db_size / quota
    return tag(
        "span",
        tag("span", size(row.db_size)),
        bar([(f"used {fullness(share)}", row.db_size)], quota),
        tag("small", percent(share)),
        title=f"{size(row.db_size)}, {percent(share)} of the quota of {size(quota)}",
        class_="gauge",
    )


def member_documents(cluster: WatchedCluster) -> list[dict[str, Any]]:
    status = cluster.status
    if status is None:
        return []
    documents = []
    for row in status.members:
        measured = reading_of(row, cluster)._asdict()
        names = ("fsync", "backend_commit", "read", "requests", "cpu", "memory")
        documents.append(
            member_document(row)
            | {"quota": quota_of(cluster, row.name)}
            | {name: measured[name] for name in names}
        )
    return documents


def member_actions(row: MemberRow, cluster: WatchedCluster) -> Html:
    """Each leads to a plan. What loses nothing comes first."""
    managed, works = cluster.is_managed, row.state == "voting"
    offers = (
        ("start", "Start", managed and row.state in ("down", "unreachable")),
        ("move-leader", "Make leader", works and not row.is_leader),
        ("restart", "Restart", works and managed),
        ("defrag", "Defragment", works),
        ("replace", "Replace", managed and row.state not in ("absent", "no leader")),
        ("remove", "Remove", managed and row.state not in ("absent", "no leader")),
    )
    buttons = []
    for do, text, is_offered in offers:
        action = DashboardAction(do, "" if do == "start" else row.name)
        kind = "main" if do == "start" else "danger" if action.is_dangerous else ""
        spoken = f"{text} {row.name}: show the plan"
        if is_offered:
            buttons.append(button(text, plan_address(cluster, action), kind, spoken=spoken))
    return actions(buttons) if buttons else NOTHING
