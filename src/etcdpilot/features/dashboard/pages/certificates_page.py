"""Certificates by the day on which they expire, and how far a CA rotation is."""

from __future__ import annotations

from datetime import datetime
from typing import TYPE_CHECKING

from etcdpilot.console.results.certificate_output import report_document
from etcdpilot.features.dashboard.actions import DashboardAction
from etcdpilot.features.dashboard.finding_rows import KINDS, finding_cards
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.layout import Page, Visit, plan_address
from etcdpilot.features.dashboard.page_queries import ReadTime
from etcdpilot.features.dashboard.pieces import (
    NOTHING,
    button,
    card,
    empty,
    label,
    not_yet,
    notice,
    table,
)
from etcdpilot.model.advice import Command
from etcdpilot.model.reports.certificate_rows import CertificateReport, CertificateRow
from etcdpilot.model.state.rotation import RotationPhase

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster

HEAD = ("Certificate", "Where", "Purpose", "Expires", "State")
MEANINGS = {
    "trusted": "Make every member trust the old and the new CA.",
    "issued": "Give every member a certificate of the new CA.",
    "done": "Make every member stop trusting the old CA.",
}


def certificates_page(visit: Visit) -> Page:
    cluster = visit.cluster
    report, page = cluster.certificates, Page("Certificates", [], None, Command("pki status"))
    if report is None:
        error = cluster.no_certificates or cluster.problem
        body, _ = not_yet(error, "The certificates are being read…", cluster)
        page.parts = [("certificates", body), ("rotation", NOTHING)]
        return page
    visit.reads.append(ReadTime(report.now.timestamp()))
    is_ours = cluster.is_managed and report.rows
    page.parts = [
        ("certificates", report_view(cluster, report)),
        ("rotation", rotation_view(cluster, report, changes=visit.changes) if is_ours else NOTHING),
    ]
    page.document = report_document(report, cluster.selection)
    return page


def report_view(cluster: WatchedCluster, report: CertificateReport) -> Html:
    unseen = [notice("warn", f"{name} could not be checked: {why}") for name, why in report.unseen]
    if not report.rows:
        return joined(unseen) or empty(
            f"{report.cluster} does not use TLS, so it has no certificates."
        )
    ordered = sorted(report.rows, key=lambda row: (row.not_after is None, row.not_after))
    findings = [finding for row in ordered for finding in row.findings]
    rows = [cells(row, report.now) for row in ordered]
    return joined(
        unseen,
        [tag("h2", "Findings"), finding_cards(findings, cluster, changes=False)]
        if findings
        else None,
        table("Certificates, by expiry", HEAD, rows),
    )


def cells(row: CertificateRow, now: datetime) -> list[Content]:
    place = row.place_name
    ends = "?"
    if row.not_after:
        days = (row.not_after - now).days
        ends = f"{row.not_after:%Y-%m-%d}, " + (f"in {days:,} days" if days >= 0 else "expired")
    worst = min(row.findings, key=lambda each: each.severity.rank, default=None)
    state = (
        label(KINDS[worst.severity.value], worst.severity.value) if worst else label("good", "good")
    )
    file = row.path.rpartition("/")[2] or row.purpose
    return [f"{file} ({row.age})" if row.age else file, place, row.purpose, ends, state]


def rotation_view(cluster: WatchedCluster, report: CertificateReport, *, changes: bool) -> Html:
    """The three phases. Between them, clients get the new CA and new certificates."""
    done = -1
    if report.rotation:
        done = 0 if report.rotation.phase is RotationPhase.TRUSTING else 1
    items = []
    for number, (word, meaning) in enumerate(MEANINGS.items()):
        state = label("good", "done") if number <= done else None
        is_next = number == done + 1
        action = DashboardAction("rotate-ca", phase=word)
        link = button("Plan this phase", plan_address(cluster, action))
        items.append(
            tag(
                "li",
                tag("strong", meaning),
                state,
                tag("p", link) if changes and is_next else None,
                class_="step",
            )
        )
    renew = button("Plan the renewal", plan_address(cluster, DashboardAction("renew")))
    clients = "Give your clients the new ca.crt after the first phase, and new certificates after the second."
    renewal = tag("p", "Every apply renews the certificates of members that are due.", class_="why")
    return tag(
        "div",
        card("Renew all certificates", renewal, renew if changes else None),
        card("Rotate the CAs", tag("p", clients, class_="why"), tag("ol", items, class_="steps")),
        class_="beside",
    )
