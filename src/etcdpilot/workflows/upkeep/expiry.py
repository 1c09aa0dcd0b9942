"""What the task `certificates` reports, after it has renewed what it can."""

from dataclasses import replace
from datetime import datetime

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.certificate_rows import (
    LIFETIME,
    CertificateReport,
    CertificateRow,
    is_of_expiry,
)
from etcdpilot.model.reports.maintenance import Outcome, Task, TaskResult, Trouble
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.planning.checks.certificates import is_running_out
from etcdpilot.planning.checks.lifetimes import TOLERANCE


def certificates_result(
    wanted: ClusterSpec, report: CertificateReport, renewed: list[str], began: datetime
) -> TaskResult:
    """It fails for each certificate that is about to expire and was not renewed. A CA that has
    months left, and a certificate that was handed to a client, are only mentioned."""
    rows = tuple(
        row for row in report.rows if was_due(row, began) and not (renewed and is_new(row, began))
    )
    ending = [each for each in replace(report, rows=rows).findings if is_of_expiry(each)]
    troubles = [as_error(Trouble.of(each)) for each in ending if needs_person(each)]
    troubles += unreached_consumers(wanted, report)
    parts = list(dict.fromkeys(renewed))
    if ending:
        parts.append(f"expired or about to expire, and not renewed: {places(ending)}")
    if not report.rows and not report.unseen:
        parts.append("this cluster has none")
    elif not parts and report.rows:
        parts.append(
            "those that could be checked are valid" if report.unseen else "none is about to expire"
        )
    parts += (f"not checked: {place} ({why.rstrip('.')})" for place, why in report.unseen)
    outcome = Outcome.FAILED if troubles else Outcome.DONE
    return TaskResult(Task.CERTIFICATES, outcome, "; ".join(parts), tuple(troubles))


def as_error(trouble: Trouble) -> Trouble:
    """Make an error of a renewal that has not happened, however much time is left."""
    return trouble if trouble.severity.is_bad else replace(trouble, severity=Severity.ERROR)


def was_due(row: CertificateRow, began: datetime) -> bool:
    """A short-lived certificate can become due during the task. The next run renews it."""
    facts = row.facts
    return facts is None or facts.is_ca or began < facts.not_before or is_running_out(facts, began)


def is_new(row: CertificateRow, began: datetime) -> bool:
    """Whether this run has issued it. With a lifetime of minutes, it is due again at once, because
    its validity begins before it is issued."""
    if row.facts is None or row.facts.is_ca:
        return False
    return began.replace(microsecond=0) - TOLERANCE <= row.facts.not_before <= began


def needs_person(finding: Finding) -> bool:
    return finding.severity.is_bad or (finding.rule == LIFETIME and finding.where != "issued")


def places(findings: list[Finding]) -> str:
    names = {"controller": "this machine", "issued": "clients"}
    return "those of " + listed(
        tuple(dict.fromkeys(names.get(each.where, each.where) for each in findings))
    )


def unreached_consumers(wanted: ClusterSpec, report: CertificateReport) -> list[Trouble]:
    """Nothing else renews their certificates, and no other task notices that they are away."""
    titles = {each.title for each in wanted.consumers} if wanted.issues_certificates else set()
    return [
        Trouble(
            f"{Task.CERTIFICATES.value} {place}",
            f"The certificate of {place} could not be checked or renewed.",
            why,
            Remedy(
                "Make its host reachable, or remove it from `consumers` in the cluster file. Then run:",
                Command("apply"),
            ),
        )
        for place, why in report.unseen
        if place in titles
    ]
