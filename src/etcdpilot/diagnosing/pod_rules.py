"""Adds what Kubernetes has reported to a diagnosis. The rules load only if there is a report."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Advice
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.evidence import ClusterEvidence

if TYPE_CHECKING:
    from etcdpilot.model.reports.judged_advice import AdvisedCluster


def with_pod_findings(findings: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Put the faults of pods before their consequences, and append the risks."""
    if evidence.pods is None:
        return findings
    from etcdpilot.diagnosing.pod_claims import with_claims
    from etcdpilot.diagnosing.pod_faults import with_pod_faults
    from etcdpilot.diagnosing.pod_risks import pod_risks

    explained = with_pod_faults(findings, evidence, evidence.pods)
    return with_claims([*explained, *pod_risks(evidence, evidence.pods)], evidence)


def with_pod_gaps(host_gaps: Iterable[Advice], evidence: ClusterEvidence) -> Iterable[Advice]:
    """Name what was not read of the pods, if they were read in place of hosts."""
    if evidence.pods is None or evidence.managed:
        return host_gaps
    from etcdpilot.diagnosing.pod_faults import pod_gaps

    return pod_gaps(evidence.pods)


def with_pod_volumes(cluster: AdvisedCluster, evidence: ClusterEvidence) -> AdvisedCluster:
    """Add the volumes that advice must spare. `status` knows them only from the manager."""
    if evidence.pods is None and not evidence.manager.owns_members:
        return cluster
    from etcdpilot.diagnosing.pod_claims import with_volumes_at_risk

    return with_volumes_at_risk(cluster, evidence)
