"""Judges the certificates that the other modules have collected. Every row of a report is made
here, without I/O."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import replace
from datetime import datetime
from typing import Any

from etcdpilot.model.advice import Advice, Command
from etcdpilot.model.code_names import UNTRUSTED_CERTIFICATE
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding, HealthQuestion
from etcdpilot.model.reports.certificate_rows import (
    CertificateReport,
    CertificateRow,
    UnseenCertificate,
)
from etcdpilot.model.spec.certificates import CertificateFacts, Purpose
from etcdpilot.pki.remedies import IssuedBy
from etcdpilot.pki.usage_checks import CertificateContext, check_authority, check_certificate


class CollectedCertificate(CertificateRow, frozen=True):
    """A row before it is judged. Its `findings` are those that no rule can see, such as a missing
    file, and `trusted` is only needed if `use` has no chain."""

    use: CertificateContext | None = None  # without a purpose for a CA; None: no rule applies
    rules: tuple[str, ...] | None = None  # None: all apply
    is_vital: bool = True  # members or etcdpilot cannot connect without it
    amend: Callable[[Finding], Finding] | None = None  # says what a finding means in this place
    remedy: Advice | Fix = ""  # in place of those of the rules
    consumer: str = ""  # the program that cannot connect without it

    @staticmethod
    def at(
        place: str,
        path: str,
        used_by: str,
        facts: CertificateFacts | None,
        issuer: IssuedBy,
        purpose: Purpose | None = None,
    ) -> CollectedCertificate:
        """Describe a leaf, or a CA if it has no `purpose`."""
        use = CertificateContext(f"{place} {path}", issuer, purpose)
        label = purpose.value if purpose else "authority"
        return CollectedCertificate(place, path, label, used_by, facts, use=use)

    def knowing(self, **more: Any) -> CollectedCertificate:
        """Add to what the rules know of its use."""
        return replace(self, use=self.use and replace(self.use, **more))


Collected = CollectedCertificate | UnseenCertificate


def judge_certificates(
    cluster: str, collected: Sequence[Collected], now: datetime
) -> CertificateReport:
    """Make a row for each certificate, and name once each place that could not be seen."""
    rows = tuple(judge(each, now) for each in collected if isinstance(each, CollectedCertificate))
    unseen = dict.fromkeys(each for each in collected if isinstance(each, tuple))
    return CertificateReport(cluster, now, rows, unseen=tuple(unseen))


def judge(certificate: CollectedCertificate, now: datetime) -> CertificateRow:
    chain = certificate.use.chain if certificate.use else None
    findings = adapt_findings(apply_rules(certificate, now), certificate)
    trusted = certificate.trusted if chain is None else bool(chain)
    return replace(certificate, trusted=trusted, findings=(*certificate.findings, *findings))


def apply_rules(certificate: CollectedCertificate, now: datetime) -> Iterator[Finding]:
    use = certificate.use
    if certificate.facts is None or use is None:
        return
    if use.purpose is None:
        yield from check_authority(certificate.facts, use.where, use.issuer, now)
    else:
        yield from check_certificate(certificate.facts, use, now)
    if certificate.shown is False:
        yield Finding.warning(
            "TLS-011",
            use.where,
            "is not the certificate that the member shows",
            "etcd reads the file for every handshake, so it was started with another file.",
            "Restart the member: " + Command("restart"),
        )


def adapt_findings(
    findings: Iterable[Finding], certificate: CollectedCertificate
) -> Iterator[Finding]:
    for finding in findings:
        if certificate.rules is not None and finding.rule not in certificate.rules:
            continue
        if certificate.amend:
            finding = certificate.amend(finding)
        if certificate.remedy:
            finding = finding.with_fix(certificate.remedy)
        if certificate.consumer and finding.stops:
            finding = as_refusal(finding, certificate.consumer)
        yield replace(finding, stops=finding.stops and certificate.is_vital)


def as_refusal(finding: Finding, consumer: str) -> Finding:
    """Say that the members refuse a consumer. No repair of a member cures a wrong CA there."""
    if finding.rule != UNTRUSTED_CERTIFICATE:
        return replace(finding, consumer=consumer)
    return replace(
        finding,
        consumer=consumer,
        what=f"{finding.what}, so the members refuse {consumer}",
        denies=None if finding.facts.ailment else HealthQuestion.CLIENTS,
    )
