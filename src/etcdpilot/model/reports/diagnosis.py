"""What `doctor` says about a cluster."""

from __future__ import annotations

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Advice
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.state.membership import Quorum


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """`findings` are the worst first; `unchecked` says what could not be looked at, and why."""

    evidence: ClusterEvidence
    quorum: Quorum
    findings: tuple[Finding, ...]
    unchecked: tuple[Advice, ...] = ()

    @property
    def is_bad(self) -> bool:
        """Whether something does not work, or is about to stop."""
        return any(each.severity.is_bad for each in self.findings)
