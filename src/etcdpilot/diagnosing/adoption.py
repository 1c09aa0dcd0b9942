"""Advice for clusters that were built by hand: `adopt` writes the cluster file that repairs
need."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.certificate_rows import AUTHORITY_LIFETIME, is_blocking
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.state.adoptable import with_hosts


def with_adoption(findings: Iterable[Finding], evidence: ClusterEvidence) -> Iterator[Finding]:
    """The first expired certificate gets the rescue, which replaces all of them."""
    findings = list(findings)
    if evidence.managed or not evidence.installed:
        yield from findings
        return
    expired = [each for each in findings if is_blocking(each) and evidence.manager.can_be_adopted]
    needs_ca = any(each.rule == AUTHORITY_LIFETIME for each in expired)
    repair = Command("pki rescue --new-ca") if needs_ca else Command("pki rescue")
    peers = listed_peers(evidence)
    for finding in findings:
        remedy = finding.remedy
        if expired and finding is expired[0]:
            rescue = evidence.manager.through_adoption(repair)
            remedy = Remedy(remedy, "Or replace all certificates at once.", rescue)
        yield replace(finding, remedy=with_hosts(remedy, evidence.installed, peers))


def listed_peers(evidence: ClusterEvidence) -> list[tuple[str, ...]]:
    """By the member list of the cluster, or else by that of the most advanced data."""
    if isinstance(evidence.entries, Known) and evidence.entries.value:
        return [each.peer_urls for each in evidence.entries.value]
    reports = (each.data.value for each in evidence.starts if isinstance(each.data, Known))
    newest = max(reports, key=lambda each: max(each.applied, each.logged), default=None)
    return [each.peer_urls for each in newest.stored] if newest else []
