"""The members: how they are, who reaches whom, and what can be planned for them."""

from __future__ import annotations

from itertools import count
from typing import TYPE_CHECKING

from etcdpilot.features.dashboard.charts import shown_value
from etcdpilot.features.dashboard.html import Content, Html, tag
from etcdpilot.features.dashboard.layout import Page, Visit, address
from etcdpilot.features.dashboard.member_rows import (
    member_documents,
    members_table,
)
from etcdpilot.features.dashboard.pieces import (
    NOTHING,
    card,
    error_view,
    hidden_fields,
    label,
    query_form,
    table,
    text_field,
)
from etcdpilot.model.advice import Command
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.status import MemberRow
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.releases.local_binaries import has_own_directory
from etcdpilot.workflows.live.sampler import TopSample

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster


def members_page(visit: Visit) -> Page:
    cluster = visit.cluster
    forms = NOTHING
    if visit.changes and (chosen := cluster.chosen) and chosen.owns_configuration:
        both = add_form(cluster, chosen.wanted), upgrade_form(cluster, chosen.wanted)
        forms = tag("div", both, class_="beside")
    parts = [
        ("problem", error_view(cluster.problem, cluster) if cluster.problem else NOTHING),
        ("members", members_table(cluster, with_hosts=True, changes=visit.changes)),
        ("reach", reach_table(cluster)),
        ("forms", forms),
    ]
    document = member_documents(cluster) if cluster.status else None
    return Page("Members", parts, document, Command("status"))


def reach_table(cluster: WatchedCluster) -> Html:
    """Each row is a member, each column one that it connects to."""
    known = [row for row in (cluster.status.members if cluster.status else ()) if row.id]
    if len(known) < 2 or not cluster.writer.samples or cluster.problem is not None:
        return NOTHING
    sample = cluster.writer.samples[-1]
    rows = [[each.name, *(reach(sample, each, other) for other in known)] for each in known]
    return table(
        "Median round trips between peers", ("From", *(f"to {each.name}" for each in known)), rows
    )


def reach(sample: TopSample, one: MemberRow, other: MemberRow) -> Html | str:
    own = sample.member(one.name)
    if one is other:
        return "–"
    if own is None or not isinstance(own.metrics, Known) or one.state == "down":
        return "?"
    answer = dict(own.metrics.value.connected).get(other.id or "")
    if answer is None:
        return "?"
    trips = dict(own.metrics.value.round_trips).get(other.id or "")
    if answer and trips and trips.count:
        return label("good", f"≤ {shown_value(trips.at_most(0.5), 'seconds')}")
    return label("good", "connected") if answer else label("bad", "no connection")


def plan_form(cluster: WatchedCluster, do: str, text: str, *fields: Content) -> Html:
    return query_form(address(cluster, "plan"), hidden_fields(do=do), fields, tag("button", text))


def add_form(cluster: WatchedCluster, wanted: ClusterSpec) -> Html:
    stem = max(wanted.names, default="etcd-").rstrip("0123456789")
    free = next(f"{stem}{x}" for x in count(len(wanted.names)) if f"{stem}{x}" not in wanted.names)
    host = text_field("host", "Host", required=True) if wanted.abilities.needs_host else None
    name = text_field("member", "Name of the member", value=free, required=True)
    return card(
        "Add a member",
        tag("p", "It joins as a learner, and is promoted once it has caught up.", class_="why"),
        plan_form(cluster, "add", "Plan the addition", name, host),
    )


def upgrade_form(cluster: WatchedCluster, wanted: ClusterSpec) -> Html:
    version = text_field(
        "version",
        "Release of etcd",
        required=True,
        placeholder="X.Y.Z",
        pattern=r"\d+\.\d+\.\d+",
        title_="Three numbers with dots between them",
    )
    directory = None
    if wanted.abilities.runs_binaries_in_place:
        needed = has_own_directory(wanted)
        hint = None if needed else "optional"
        title = "Directory that contains this etcd"
        directory = text_field("directory", title, required=needed, placeholder=hint)
    return card(
        "Upgrade",
        tag("p", "All members move to another release, one at a time.", class_="why"),
        plan_form(cluster, "upgrade", "Plan the upgrade", version, directory),
    )
