"""Shows the certificates of a cluster, as text and as JSON."""

from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any

import click

from etcdpilot.console.documents import fields_of
from etcdpilot.console.shown_advice import selection, shown
from etcdpilot.console.text import clean, columns, mark, marked, more_about
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.advice_json import remedy_fields
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import for_people
from etcdpilot.model.reports.certificate_rows import CertificateReport, CertificateRow
from etcdpilot.model.selection import Selection
from etcdpilot.model.spec.certificates import name_text
from etcdpilot.model.state.rotation import RotationPhase
from etcdpilot.state.directory import StateFolder

# Asked before the next phase begins.
CLIENTS_READY = {
    RotationPhase.TRUSTING: "Do all clients have the new `ca.crt`?",
    RotationPhase.ISSUING: "Do all clients use their new certificates?",
}


def question_about_clients(state: Path) -> str:
    """Whether programs are ready for the next phase of a rotation. Empty before the first phase."""
    rotation = StateFolder(state).rotation()
    return CLIENTS_READY.get(rotation.phase, "") if rotation else ""


def report_text(report: CertificateReport) -> str:
    if not report.rows and not report.unseen:
        return f"{clean(report.cluster)} does not use TLS, so it has no certificates."
    if not report.unseen and all(row.not_after is None for row in report.rows):
        return marked(
            False,
            Remedy(
                f"{clean(report.cluster)} has no certificates. They are created together with the cluster:",
                Command("apply"),
            ),
        )
    head = ("where", "file", "purpose", "expires", "days left", "state")
    lines = [columns(head, [cells(row, report.now) for row in report.rows], ["expires"])]
    lines += [
        marked(False, f"{clean(name)} could not be checked: {clean(why)}")
        for name, why in report.unseen
    ]
    for row in report.rows:
        lines += [line for finding in row.findings for line in finding_lines(finding)]
    if report.rotation is not None:
        lines.append(
            f"{mark(False)} The CA rotation is not finished. It began at {report.rotation.began}.\n"
            f"{shown(next_phase(report.rotation.phase))}"
        )
    if rules := sorted({finding.rule for row in report.rows for finding in row.findings}):
        lines.append(more_about(rules))
    if not report.is_due and not report.unseen:
        lines.append(f"{mark(True)} no problems, and nothing expires soon")
    if any(state_of(row) == "?" for row in report.rows):
        lines.append("? marks a valid file that no TLS handshake has confirmed to be in use.")
    return "\n".join(lines)


def next_phase(phase: RotationPhase) -> Remedy:
    verb = "pki rescue" if phase is RotationPhase.RESCUING else "pki rotate-ca"
    return f"  {phase.condition}\n      " + Command(verb)


def cells(row: CertificateRow, now: datetime) -> tuple[str, ...]:
    ends = f"{row.not_after:%Y-%m-%d}" if row.not_after else ""
    days = str((row.not_after - now).days) if row.not_after else ""
    place = "this machine" if row.place == "issued" else row.place_name
    # Those of clients have their directory, because one client may have several.
    name = "/".join(row.path.split("/")[-2 if row.place == "issued" else -1 :])
    file = " ".join(part for part in (name, row.age and f"({row.age})") if part)
    return (place, file, row.purpose, ends, days, state_of(row))


def state_of(row: CertificateRow) -> str:
    """`ok`, or the codes of what is wrong; `?` where a member did not show its certificate."""
    if row.findings:
        return " ".join(dict.fromkeys(finding.rule for finding in row.findings))
    if False in (row.key_matches, row.trusted, row.shown):
        return "problem"
    if row.facts is None and row.place != "issued":
        return "?"
    is_shown = row.purpose in ("server", "peer") and not (row.facts and row.facts.is_ca)
    return "?" if is_shown and row.shown is None else "ok"


def finding_lines(finding: Finding) -> Iterator[str]:
    yield click.style(clean(str(finding)), fg="red" if finding.severity.rank < 2 else "yellow")
    for part in (finding.why, for_people(finding)):
        yield from (f"    {clean(line)}" for line in shown(part).splitlines())


def report_document(report: CertificateReport, cluster: Selection | None = None) -> dict[str, Any]:
    return {
        "cluster": report.cluster,
        "due": report.is_due,
        "rotation": {
            "phase": report.rotation.phase.value,
            "authorities": list(report.rotation.names),
            "began": report.rotation.began,
        }
        if report.rotation
        else None,
        "certificates": [
            row_document(row, report.now, cluster or selection()) for row in report.rows
        ],
        "errors": [{"member": name, "why": why} for name, why in report.unseen],
    }


def row_document(row: CertificateRow, now: datetime, cluster: Selection) -> dict[str, Any]:
    facts = row.facts
    return {
        **fields_of(row, "place", "path", "purpose", "used_by"),
        "subject": name_text(facts.subject) if facts else None,
        "issuer": name_text(facts.issuer) if facts else None,
        "hosts": list(facts.hosts) if facts else None,
        "not_before": facts.not_before.isoformat() if facts else None,
        "not_after": row.not_after.isoformat() if row.not_after else None,
        "days_left": (row.not_after - now).days if row.not_after else None,
        "fingerprint": facts.fingerprint if facts else None,
        **fields_of(row, "key_matches", "trusted", "shown"),
        "findings": [
            {
                **fields_of(each, "rule", "severity", "what", "why"),
                **remedy_fields(each.remedy, cluster),
            }
            for each in row.findings
        ],
    }
