"""What `doctor` says about a cluster, and which of its advice a person reads.

Where the next step cures a finding, only that step has a command. JSON has the finding's own too.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Advice, Remedy
from etcdpilot.model.edits import FileEdit, Rejoin
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import (
    ManualTask,
    NextStep,
    Question,
    covers,
    for_people,
    is_by_hand,
    next_action,
    notes_in,
)
from etcdpilot.model.reports.depth import Depth as Depth
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.state.membership import Quorum

if TYPE_CHECKING:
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

    def leaves_to_repair(self, finding: Finding) -> bool:
        """Tell whether the next step cures a finding. It runs no command of kubeadm or k3s."""
        return not self.evidence.manager.owns_members and covers(self.next_step, finding)

    def tasks_in(self, finding: Finding) -> Remedy:
        """Return what a finding leaves to a person who reads the next step below it."""
        step = self.next_step
        if step is None or not self.leaves_to_repair(finding):
            return for_people(finding, step)
        notes = notes_in(finding.remedy)
        diffs = [each for each in notes.edits if isinstance(each, FileEdit)]  # they show the cause
        if any(isinstance(each, Rejoin) for each in notes.edits):  # it needs fewer than a person
            diffs = [each for each in diffs if each in step.remedy.edits]
        own = None if finding.remedy == step.remedy else notes
        return Remedy(own, *(each.wording for each in diffs), edits=notes.edits)

    def advice_for(self, finding: Finding, label: str = "Next step: ") -> Remedy:
        """Return what to tell a person who reads this finding by itself, as in a mail."""
        step, tasks = self.next_step, self.tasks_in(finding)
        if step is None or not self.leaves_to_repair(finding):
            return tasks
        notes = notes_of(step) if finding.remedy == step.remedy else Remedy()
        if notes.commands:  # the first command is that of the next step, for every reader
            return Remedy(tasks, label + next_action(step), notes)
        return Remedy(tasks, notes or None, label + next_action(step))


def notes_of(step: NextStep) -> Remedy:
    """Return the cautions of a step, and the answers that only a person can carry out."""
    if not is_by_hand(step):
        return Remedy()
    lines = notes_in(step.remedy).lines()
    if isinstance(step, Question):
        tasks = (each.remedy for each in step.answers if isinstance(each, ManualTask))
        cautions = [line for line in lines if line not in Remedy(step.text).lines()]
        lines = [*Remedy(f"`repair` will ask: {step.text}", *tasks).lines(), *cautions]
    return Remedy(*dict.fromkeys(lines))
