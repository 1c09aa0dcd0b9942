"""Adds what Kubernetes has reported to a diagnosis. The rules load only if there is a report."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Advice
from etcdpilot.model.code_names import EPHEMERAL_DATA, FULL_STOP_UNSAFE
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.health_answers import HealthAnswer

if TYPE_CHECKING:
    from etcdpilot.model.reports.judged_advice import AdvisedCluster

# The findings about pods that say that a restart would lose data.
OF_VOLUME_LOSS = (EPHEMERAL_DATA, FULL_STOP_UNSAFE)


def with_pod_findings(findings: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Put the faults of pods before their consequences, and append the risks."""
    if evidence.pods is None:
        return findings
    from etcdpilot.diagnosing.pods.pod_faults import with_pod_faults
    from etcdpilot.diagnosing.pods.pod_risks import pod_risks, with_claims, with_unready_pods

    explained = with_pod_faults(findings, evidence, evidence.pods)
    explained = with_unready_pods(explained, evidence, evidence.pods)
    return with_claims([*explained, *pod_risks(evidence, evidence.pods)], evidence)


def with_pod_gaps(host_gaps: Iterable[Advice], evidence: ClusterEvidence) -> Iterable[Advice]:
    """Name what was not read of the pods, if they were read in place of hosts."""
    if evidence.pods is None or evidence.managed:
        return host_gaps
    from etcdpilot.diagnosing.pods.pod_faults import pod_gaps

    return pod_gaps(evidence.pods)


def with_pod_volumes(cluster: AdvisedCluster, evidence: ClusterEvidence) -> AdvisedCluster:
    """Add the volumes that advice must spare. `status` knows them only from the manager."""
    if evidence.pods is None and not evidence.manager.owns_members:
        return cluster
    from etcdpilot.diagnosing.pods.pod_risks import with_volumes_at_risk

    return with_volumes_at_risk(cluster, evidence)


def with_pod_readiness(
    of_hosts: HealthAnswer, member: str, evidence: ClusterEvidence
) -> HealthAnswer:
    """Replace the answer about the clients' way: a Service leads only to pods that are ready."""
    if evidence.pods is None:
        return of_hosts
    pod = evidence.pods.of(member)
    if pod is None:
        return HealthAnswer.not_checked("the pod was not read")
    if pod.unready or not pod.condition.has_process:
        return HealthAnswer.in_doubt("the pod is not ready yet")
    return HealthAnswer.yes("the pods are ready")


def with_pod_claim(of_hosts: HealthAnswer, member: str, evidence: ClusterEvidence) -> HealthAnswer:
    """Replace the answer about a restart for a member of a chart."""
    if evidence.pods is None:
        return of_hosts
    if evidence.pods.rollout:
        return HealthAnswer.not_checked("a rollout is unfinished")
    if evidence.pods.of(member) is None or member not in evidence.pods.claimed:
        return HealthAnswer.not_checked("no claim with the data directory could be read")
    return HealthAnswer.yes("the data is on claims that are not being deleted")
