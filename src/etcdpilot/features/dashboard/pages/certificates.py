"""Certificates by the day on which they expire, and how far a replacement of the authorities is."""

from __future__ import annotations

import json
from datetime import datetime
from typing import TYPE_CHECKING

from etcdpilot.console.certificates import report_document
from etcdpilot.features.dashboard.actions import DashboardAction
from etcdpilot.features.dashboard.html import Content, Html, joined, tag
from etcdpilot.features.dashboard.layout import (
    KINDS,
    Page,
    error_view,
    finding_view,
    label,
    plan_address,
    table,
)
from etcdpilot.model.advice import Command
from etcdpilot.model.state.rotation import RotationPhase

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.model.reports.certificate_rows import CertificateReport, CertificateRow

HEAD = ("Certificate", "Where", "Purpose", "Expires", "State")
MEANINGS = {
    "trusted": "Make every member trust the old and the new CA.",
    "issued": "Give every member a certificate of the new CA.",
    "done": "Make every member stop trusting the old CA.",
}


def certificates_page(cluster: WatchedCluster, *, changes: bool) -> Page:
    report, command = cluster.certificates, Command("pki status")
    if report is None:
        error = cluster.no_certificates or cluster.problem
        waiting = tag("p", label("work", "The certificates are being read…"), role="status")
        body = error_view(error, cluster) if error else waiting
        return Page("Certificates", [("certificates", body)], None, command)
    parts = [("certificates", report_view(cluster, report))]
    if cluster.is_managed and report.rows:
        parts.append(("rotation", rotation_view(cluster, report, changes=changes)))
    return Page(
        "Certificates", parts, json.loads(report_document(report, cluster.selection)), command
    )


def report_view(cluster: WatchedCluster, report: CertificateReport) -> Html:
    if not report.rows:
        return tag("p", f"{report.cluster} does not use TLS, so it has no certificates.")
    ordered = sorted(report.rows, key=lambda row: (row.not_after is None, row.not_after))
    findings = [finding for row in ordered for finding in row.findings]
    unseen = [
        tag("p", label("warn", f"{name} could not be checked: {why}"))
        for name, why in report.unseen
    ]
    return joined(
        [
            unseen,
            tag(
                "ul",
                [finding_view(each, cluster, changes=False) for each in findings],
                class_="findings",
            )
            if findings
            else None,
            table("Those that expire first", HEAD, [cells(row, report.now) for row in ordered]),
        ]
    )


def cells(row: CertificateRow, now: datetime) -> list[Content]:
    place = "this machine" if row.place == "controller" else row.place
    ends = "?"
    if row.not_after:
        ends = f"in {(row.not_after - now).days} days, {row.not_after:%Y-%m-%d}"
    worst = min(row.findings, key=lambda each: each.severity.rank, default=None)
    state = (
        label(KINDS[worst.severity.value], worst.severity.value) if worst else label("good", "good")
    )
    return [row.path.rpartition("/")[2] or row.purpose, place, row.purpose, ends, state]


def rotation_view(cluster: WatchedCluster, report: CertificateReport, *, changes: bool) -> Html:
    """The three phases. Between them, programs get the new authority and new certificates."""
    present = report.rotation.phase if report.rotation else None
    done = -1
    if present is not None:
        done = {RotationPhase.TRUSTING: 0, RotationPhase.ISSUING: 1}.get(present, 1)
    items = []
    for number, (word, meaning) in enumerate(MEANINGS.items()):
        state = label("good", "done") if number <= done else None
        is_next = number == done + 1
        action = DashboardAction("rotate-ca", phase=word)
        link = tag("a", "Show the plan of this phase", href=plan_address(cluster, action))
        items.append(
            tag(
                "li",
                tag("strong", meaning),
                state,
                tag("p", link) if changes and is_next else None,
                class_="step",
            )
        )
    renew = tag(
        "a",
        "Renew all certificates: show the plan",
        href=plan_address(cluster, DashboardAction("renew")),
    )
    return joined(
        [
            tag("h2", "Renew"),
            tag("p", renew if changes else "Certificates of members are renewed by every apply."),
            tag("h2", "Replace the CAs"),
            tag(
                "p",
                "Give your clients the new ca.crt after the first phase, and new certificates after the second.",
            ),
            tag("ol", items, class_="steps"),
        ]
    )
