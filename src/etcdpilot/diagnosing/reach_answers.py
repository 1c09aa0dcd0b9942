"""Answers whether clients can get to the cluster, and whether it will survive a restart."""

from collections.abc import Sequence

from etcdpilot.model.findings import Finding, HealthQuestion
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.health_answers import HealthAnswer, against


def clients_answer(evidence: ClusterEvidence, findings: Sequence[Finding]) -> HealthAnswer:
    if faults := against(HealthQuestion.CLIENTS, findings, ("CLU-029", "CONS-014")):
        return HealthAnswer.no("an address that clients use does not work", faults)
    return HealthAnswer.not_checked("only etcdpilot's own way was tried")


def restart_answer(evidence: ClusterEvidence, findings: Sequence[Finding]) -> HealthAnswer:
    if faults := against(HealthQuestion.RESTART, findings, ("DATA-022", "POD-009", "LINT-006")):
        return HealthAnswer.no("a restart would fail, or lose data", faults)
    return HealthAnswer.not_checked("volumes and files were not compared")
