"""What `doctor` says about a cluster."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Advice, Remedy
from etcdpilot.model.findings import Finding
from etcdpilot.model.printed_advice import whole_advice
from etcdpilot.model.reports.depth import Depth as Depth
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.state.membership import Quorum

if TYPE_CHECKING:
    from etcdpilot.model.next_step import NextStep
    from etcdpilot.model.plans.plans import PlanningInput
    from etcdpilot.model.reports.member_view import MemberView
    from etcdpilot.model.state.locks import RunningChange


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """Holds the result of `doctor`: the evidence, the quorum, and the findings, the worst first.

    `unchecked` says what could not be checked, and why. `members` is empty after a glance that has
    only their answers: there is nothing to join, and `status` has to be quick.
    """

    evidence: ClusterEvidence = field(repr=False)  # asyncio.run formats its result twice
    quorum: Quorum
    findings: tuple[Finding, ...]
    unchecked: tuple[Advice, ...] = ()
    inputs: PlanningInput | None = field(default=None, repr=False)  # its files may hold passwords
    next_step: NextStep | None = None
    change: RunningChange | None = None
    members: tuple[MemberView, ...] = field(default=(), repr=False)

    @property
    def depth(self) -> Depth:
        return self.evidence.depth

    @property
    def is_bad(self) -> bool:
        """Tell whether any finding is an error or critical."""
        return any(finding.severity.is_bad for finding in self.findings)

    def advice_for(self, finding: Finding) -> Remedy:
        """Return what to tell a person who reads this finding by itself."""
        return whole_advice(finding, self.next_step, self.evidence.manager)
