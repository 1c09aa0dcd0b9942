"""The members: how they are, who reaches whom, and what can be planned for them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from etcdpilot.console.documents import status_document
from etcdpilot.features.dashboard.actions import DashboardAction
from etcdpilot.features.dashboard.html import Content, Html, tag
from etcdpilot.features.dashboard.layout import (
    Page,
    address,
    error_view,
    label,
    plan_address,
    table,
)
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command
from etcdpilot.model.etcd.releases import NEWEST
from etcdpilot.model.knowledge import Known
from etcdpilot.model.units import milliseconds, size
from etcdpilot.releases.local_binaries import has_own_directory

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.model.reports.evidence import MemberEvidence
    from etcdpilot.model.reports.status import MemberRow, Status

HEAD = ("Member", "Role", "Log entries behind", "Disk sync", "Version", "Database", "Host", "Zone")


def members_page(cluster: WatchedCluster, *, changes: bool) -> Page:
    status = cluster.status
    parts = []
    if cluster.problem is not None:
        parts.append(("problem", error_view(cluster.problem, cluster)))
    if status is None:
        return Page("Members", [*parts, ("members", Html(""))], None, Command("status"))
    parts.append(("members", members_table(cluster, status, changes=changes)))
    parts.append(("reach", reach_table(cluster)))
    fixed = upgrade_form(cluster) if changes and cluster.is_managed else Html("")
    document = status_document(status)["members"]
    return Page("Members", parts, document, Command("status"), fixed)


def members_table(cluster: WatchedCluster, status: Status, *, changes: bool) -> Html:
    foremost = max((row.applied_index or 0 for row in status.members), default=0)
    rows = [member_cells(row, cluster, foremost) for row in status.members]
    head: tuple[str, ...] = HEAD
    if changes:
        head = (*HEAD, "Plan")
        for row, cells in zip(status.members, rows, strict=True):
            cells.append(action_links(row, cluster))
    return table("State of the members", head, rows)


def member_cells(row: MemberRow, cluster: WatchedCluster, foremost: int) -> list[Content]:
    lag = "?" if row.applied_index is None else f"{foremost - row.applied_index}"
    used = ""
    if row.db_size and row.db_size_in_use is not None:
        used = f", {row.db_size_in_use / row.db_size:.0%} in use"
    host, zone = place_of(row, cluster)
    return [
        row.name,
        [role(row), *(tag("p", error, class_="why") for error in (*row.errors, row.note) if error)],
        lag,
        delay(evidence_of(row.name, cluster)),
        row.version or "?",
        f"{size(row.db_size)}{used}",
        host,
        zone or "–",
    ]


def role(row: MemberRow) -> Html:
    if row.is_leader:
        return label("good", "leader")
    words = {"voting": "follower", "learning": "learner", "added": "not started"}
    kind = "bad" if row.is_voter and not row.note else "work"
    return label("good" if row.state == "voting" else kind, words.get(row.state, row.state))


def place_of(row: MemberRow, cluster: WatchedCluster) -> tuple[str, str]:
    context = cluster.context
    if context is not None and row.name in context.wanted.names:
        member = context.wanted.member(row.name)
        return member.host or "this machine", member.zone or ""
    url = next(iter(row.client_urls), "")
    return url.partition("://")[2], ""


def evidence_of(name: str, cluster: WatchedCluster) -> MemberEvidence | None:
    members = cluster.diagnosis.evidence.members if cluster.diagnosis else ()
    return next((each for each in members if each.name == name), None)


def delay(found: MemberEvidence | None) -> str:
    """What 99 of 100 syncs of the log did not exceed."""
    if found is None or not isinstance(found.metrics, Known):
        return "?"
    histogram = found.metrics.value.wal_fsync
    if not histogram.count:
        return "?"
    seconds = histogram.at_most(0.99)
    return milliseconds(seconds) if seconds < 1e6 else "very long"


def action_links(row: MemberRow, cluster: WatchedCluster) -> Html:
    """Each leads to a plan. Nothing happens before it is approved there."""
    wanted = [("move-leader", "Make leader")] if row.state == "voting" and not row.is_leader else []
    if row.state == "voting":
        wanted += [("restart", "Restart")] if cluster.is_managed else []
        wanted += [("defrag", "Defragment")]
    if cluster.is_managed:
        wanted += [("replace", "Replace")]
    links = [
        tag(
            "a",
            text,
            href=plan_address(cluster, DashboardAction(do, row.name)),
            aria_label=f"{text} {row.name}: show the plan",
        )
        for do, text in wanted
    ]
    return tag("span", links, class_="actions")


def reach_table(cluster: WatchedCluster) -> Html:
    """Each row is a member, each column one that it connects to."""
    members = cluster.diagnosis.evidence.members if cluster.diagnosis else ()
    known = [each for each in members if each.entry is not None]
    if len(known) < 2:
        return Html("")
    rows = [[each.name, *(reach(each, other) for other in known)] for each in known]
    return table("Who reaches whom", ("From", *(f"to {each.name}" for each in known)), rows)


def reach(one: MemberEvidence, other: MemberEvidence) -> Html | str:
    if one is other:
        return "–"
    if not isinstance(one.metrics, Known) or other.entry is None:
        return "?"
    answer = dict(one.metrics.value.connected).get(as_hex(other.entry.id))
    if answer is None:
        return "?"
    return label("good", "yes") if answer else label("bad", "no")


def upgrade_form(cluster: WatchedCluster) -> Html:
    newest = str(NEWEST[0])
    fields = [
        tag("input", type="hidden", name="do", value="upgrade"),
        tag("label", "Release of etcd", for_="version"),
        tag(
            "input",
            id="version",
            name="version",
            required=True,
            placeholder=newest,
            pattern=r"\d+\.\d+\.\d+",
            title=f"Three numbers, such as {newest}",
            autocomplete="off",
        ),
    ]
    if cluster.context is not None and cluster.context.wanted.abilities.runs_binaries_in_place:
        needed = has_own_directory(cluster.context.wanted)
        fields += [
            tag("label", "Directory that contains this etcd", for_="directory"),
            tag(
                "input",
                id="directory",
                name="directory",
                required=needed,
                placeholder=None if needed else "found or downloaded if you write nothing",
                autocomplete="off",
            ),
        ]
    return tag(
        "section",
        tag("h2", "Upgrade"),
        tag("p", "All members move to another release, one at a time."),
        tag(
            "form",
            fields,
            tag("button", "Show the plan"),
            method="get",
            action=address(cluster, "plan"),
        ),
    )
