"""Is the cluster fine, and what is to be done now?"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from etcdpilot.console.diagnosis import diagnosis_document
from etcdpilot.console.documents import status_document
from etcdpilot.console.status import quorum_text
from etcdpilot.diagnosing.forecast import TOO_LITTLE_DATA, Forecast, forecast_from
from etcdpilot.diagnosing.thresholds import QUOTA_ERROR, QUOTA_WARNING
from etcdpilot.features.dashboard.html import Content, Html, tag
from etcdpilot.features.dashboard.layout import (
    Page,
    address,
    error_view,
    finding_view,
    label,
    paragraphs,
    quorum_view,
    table,
)
from etcdpilot.model.advice import Command, rendered
from etcdpilot.model.findings import Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.restoring import DEFAULT_QUOTA
from etcdpilot.model.units import briefly, plural, size

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.model.reports.certificate_rows import CertificateRow
    from etcdpilot.model.reports.status import Status

SOON_DAYS = 30


def clusters_page(clusters: Sequence[WatchedCluster]) -> Page:
    """One row for each cluster, the worst first."""
    rows = []
    for each in sorted(clusters, key=lambda each: (-badness(each), each.name)):
        kind, sentence = verdict(each)
        numbers = four_numbers(each)
        link = tag("a", each.name, href=address(each))
        rows.append([link, label(kind, sentence), *(value for _, value, _, _ in numbers)])
    head = ("Cluster", "State", "May fail", "Last verified backup", "First certificate", "Quota")
    documents = [
        {"name": each.name, "page": address(each), "state": verdict(each)[1]} for each in clusters
    ]
    return Page("Clusters", [("clusters", table("All clusters", head, rows))], documents)


def badness(cluster: WatchedCluster) -> int:
    """3 for a cluster that does not answer, or refuses writes."""
    kind, _ = verdict(cluster)
    works = cluster.problem is None and cluster.status and cluster.status.quorum.holds
    return 3 if kind == "bad" and not works else ["good", "work", "warn", "bad"].index(kind) - 1


def judged(cluster: WatchedCluster) -> Status | None:
    """As the command `status` has it."""
    if cluster.status is None or cluster.diagnosis is None:
        return cluster.status
    return cluster.status.judged_by(cluster.diagnosis.findings)


def verdict(cluster: WatchedCluster) -> tuple[str, str]:
    """The kind of label, and one sentence."""
    status = judged(cluster)
    if cluster.problem is not None:
        return "bad", cluster.problem.what
    if status is None:
        return "work", f"Looking at {cluster.name or 'the cluster'}…"
    if not status.quorum.voters:
        why = "does not exist yet" if status.is_missing else "gives no member list"
        return "warn" if status.is_missing else "bad", f"{status.name} {why}."
    if not status.quorum.holds:
        return "bad", f"{status.name} cannot accept writes: {quorum_text(status.quorum)}."
    for words, rows in (
        (("is down", "are down"), [row.name for row in status.members if row.state == "down"]),
        (
            ("has no leader", "have no leader"),
            [x.name for x in status.members if x.state == "no leader"],
        ),
        (
            ("is unreachable", "are unreachable"),
            [row.name for row in status.members if row.state == "unreachable" and row.errors],
        ),
        (("has an error", "have errors"), [row.name for row in status.members if row.errors]),
    ):
        if rows:
            return "bad", f"{status.name} works, but {listed(tuple(rows))} {words[len(rows) > 1]}."
    found = cluster.diagnosis.findings if cluster.diagnosis else ()
    worst = status.worst
    if worst is not None and worst.severity.is_bad:
        return "bad", f"{status.name} works, but {worst.where} needs attention: {worst.what}"
    if status.alarms:
        return "bad", f"{status.name} has raised an alarm: {status.alarms[0]}."
    warnings = sum(each.severity is Severity.WARNING for each in found)
    if warnings:
        return "warn", f"{status.name} is healthy, with {plural(warnings, 'warning')}."
    for name, value, note, kind in four_numbers(cluster):
        if kind in ("bad", "warn"):
            shown = note if value == "not soon" else value
            return "warn", f"{status.name} is healthy. Look at this: {name}: {shown}."
    rest = "Nothing is urgent." if found else "There is nothing to do."
    return "good", f"{status.name} is healthy. {rest}"


def overview_page(cluster: WatchedCluster, *, changes: bool) -> Page:
    status = judged(cluster)
    kind, sentence = verdict(cluster)
    head = [tag("p", label(kind, sentence), class_=f"verdict {kind}", role="status")]
    if cluster.problem is not None:
        head += [tag("p", cluster.problem.why), *paragraphs(cluster.problem.advice, cluster)]
    elif status is not None and status.quorum.voters:
        facts = [f"etcd {status.version or '?'}", f"leader {status.leader or 'none'}"]
        if status.revision is not None:
            facts.append(f"revision {status.revision}")
        head.append(tag("p", quorum_view(status.quorum), f". {', '.join(facts)}."))
    document = {
        "state": sentence,
        "numbers": {name: value for name, value, _, _ in four_numbers(cluster)},
        "status": status_document(status, cluster.selection) if status else None,
        "diagnosis": diagnosis_document(cluster.diagnosis, cluster.selection)
        if cluster.diagnosis
        else None,
    }
    parts = [
        ("verdict", Html("".join(head))),
        ("numbers", numbers_view(cluster)),
        ("findings", findings_view(cluster, changes=changes)),
    ]
    return Page("Overview", parts, document, Command("doctor"))


def numbers_view(cluster: WatchedCluster) -> Html:
    cards: list[Content] = []
    for name, value, note, kind in four_numbers(cluster):
        sign = label(kind, "") if kind in ("bad", "warn") else None
        cards.append(
            tag(
                "div",
                tag("dt", name),
                tag("dd", tag("strong", sign, value), tag("span", note)),
                class_=kind,
            )
        )
    return tag("dl", cards, class_="numbers")


def four_numbers(cluster: WatchedCluster) -> list[tuple[str, str, str, str]]:
    """What it is, the number, a note, and the kind of label."""
    return [failures(cluster), backup_age(cluster), certificate_days(cluster), quota_days(cluster)]


def failures(cluster: WatchedCluster) -> tuple[str, str, str, str]:
    title, status = "Failures tolerated", cluster.status
    if status is None or cluster.problem is not None:
        return title, "?", "unknown", "note"
    number = max(0, status.quorum.tolerance)
    note = quorum_text(status.quorum)
    return title, str(number), note, "good" if number else "bad"


def backup_age(cluster: WatchedCluster) -> tuple[str, str, str, str]:
    title, status = "Last verified backup", cluster.status
    known = status.backups if status else None
    if known is None or known.age is None:
        stored = cluster.backups.backups if cluster.backups else ()
        if not stored:
            return (
                title,
                "none",
                f"To create one: {Command('backup save').line(cluster.selection)}",
                "warn",
            )
        age = datetime.now(UTC) - stored[-1].taken_at
        return title, briefly(age), "old", "good"
    return title, briefly(known.age), "old", "warn" if known.overdue else "good"


def certificate_days(cluster: WatchedCluster) -> tuple[str, str, str, str]:
    title = "First certificate expires"
    ends = [
        (row.not_after, where_used(row))
        for row in (cluster.certificates.rows if cluster.certificates else ())
        if row.not_after
    ]
    if not ends and cluster.status:
        shown = ((row.certificate_expires, row.name) for row in cluster.status.members)
        ends = [(end, name) for end, name in shown if end]
    if not ends:
        return title, "none", "no certificates", "note"
    end, name = min(ends)
    days = (end - datetime.now(UTC)).days
    return title, f"{days} d", name, "good" if days >= SOON_DAYS else "bad"


def where_used(row: CertificateRow) -> str:
    place = "this machine" if row.place == "controller" else row.place
    return f"{row.purpose}, {place}"


def quota_of(cluster: WatchedCluster) -> int:
    """The smallest of all members. Releases before 3.6 tell only one that was set."""
    members = cluster.diagnosis.evidence.members if cluster.diagnosis else ()
    known = [each.metrics.value.quota for each in members if isinstance(each.metrics, Known)]
    return min((each for each in known if each), default=DEFAULT_QUOTA)


def quota_days(cluster: WatchedCluster) -> tuple[str, str, str, str]:
    title, taken = "Database full", cluster.samples.taken
    if not taken:
        return title, "?", "unknown", "note"
    quota = quota_of(cluster)
    share = taken[-1].size / quota
    note = f"{share:.0%} of {size(quota)} is used"
    kind = "bad" if share > QUOTA_ERROR else "warn" if share > QUOTA_WARNING else "good"
    forecast = quota_forecast(cluster)
    if forecast is None:
        return title, "?", f"{note}; {TOO_LITTLE_DATA}", kind
    if forecast.days < SOON_DAYS and kind == "good":
        kind = "warn"
    return title, forecast.time_left or "not soon", f"{note}; {forecast.trend}", kind


def quota_forecast(cluster: WatchedCluster) -> Forecast | None:
    """Of the largest database. From the sizes of backups, which reach back farther, and those seen
    by this server."""
    stored = cluster.backups.backups if cluster.backups else ()
    points = [(each.taken_at.timestamp(), each.size) for each in stored]
    points += [(each.at, each.size) for each in cluster.samples.taken]
    return forecast_from(sorted(points), quota_of(cluster))


def findings_view(cluster: WatchedCluster, *, changes: bool) -> Html:
    heading = tag("h2", "Findings")
    if cluster.undiagnosed is not None:
        return Html(heading + error_view(cluster.undiagnosed, cluster))
    if cluster.diagnosis is None:
        text = "" if cluster.problem else "The cluster is being examined…"
        return Html(heading + tag("p", text)) if text else Html("")
    found = [finding_view(each, cluster, changes=changes) for each in cluster.diagnosis.findings]
    body = tag("ul", found, class_="findings") if found else tag("p", "Nothing is wrong.")
    unchecked = cluster.diagnosis.unchecked
    more = (
        tag(
            "details",
            tag("summary", f"Not checked: {len(unchecked)}"),
            tag("ul", [tag("li", rendered(each, cluster.selection)) for each in unchecked]),
            id="unchecked",
        )
        if unchecked
        else Html("")
    )
    return Html(heading + body + more)
