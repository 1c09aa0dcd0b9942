"""Joins what a round knows into one list of problems with one next step. No I/O."""

from collections.abc import Sequence
from copy import replace
from dataclasses import dataclass
from datetime import datetime

from etcdpilot.features.operator import conditions
from etcdpilot.features.operator.approval import Approval, ApprovalState
from etcdpilot.features.operator.conditions import (
    FOLLOW_NEXT_STEP,
    StatusProblem,
    timestamp,
)
from etcdpilot.features.operator.requests import ACCEPT_LOSS, OWN_WORK, RESTORE, KubectlSurface
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.facts import LOST_DATA, LOST_QUORUM
from etcdpilot.model.findings import HealthQuestion
from etcdpilot.model.next_step import RESTORES, NextStep, Question, Repair, moves_in, repairs_in
from etcdpilot.model.repair_picture import Cure
from etcdpilot.model.reports.status import Status
from etcdpilot.model.reports.upkeep_tasks import OpenProblem, Task
from etcdpilot.model.spec.pod_spec import pod_name
from etcdpilot.model.spec.resources import PAUSED, REQUEST, ResourceName
from etcdpilot.model.spec.upkeep_policy import Action
from etcdpilot.planning.repair.policy import UNSEATING
from etcdpilot.workflows.repair.step_finder import REBUILDS

# The parts of a round. Each is the key of its failure.
REQUEST_FAILED, CHANGE_FAILED = "RequestFailed", "ChangeFailed"
START_FAILED, PROPOSAL_FAILED = "StartFailed", "ProposalFailed"
RECOVERED = "The members have recovered since. Wait for the next try."


@dataclass(frozen=True)
class RoundVerdict:
    """Has the evidence of one round, from the most to the least recent."""

    name: ResourceName
    status: Status
    failures: Sequence[StatusProblem]  # of the parts of this round
    stored: Sequence[OpenProblem]  # the open errors of the maintenance
    failed_tasks: Sequence[StatusProblem]  # that a person has asked for
    request: str  # the annotation
    approval: Approval | None
    is_paused: bool
    healthy_since: datetime | None

    def problems(self) -> list[StatusProblem]:
        """List each problem once. Of those that a repair cures, only the first has a command."""
        step, is_outage = self.step_for_outage(), not self.status.healthy
        problems: list[StatusProblem] = []
        for problem in self.distinct_problems():
            if (step or is_outage) and problem.key != REQUEST_FAILED and problem.repairs:
                remedy = FOLLOW_NEXT_STEP if problems else step or problem.remedy
                problem = replace(problem, remedy=remedy, is_outage=is_outage)
            problems.append(problem)
        return problems

    def next_step(self) -> Advice:
        """Return what ends the outage. Without one, it is the remedy of the first problem."""
        problems = self.distinct_problems()
        return self.step_for_outage() or (problems[0].instruction if problems else "")

    def distinct_problems(self) -> list[StatusProblem]:
        present = conditions.problems_of(self.status)
        failures = [self.after_outage(x) for x in self.failures if not self.repeats_outage(x)]
        stored = [self.stored_problem(each) for each in self.stored if not is_about_quorum(each)]
        problems: list[StatusProblem] = []
        for problem in (*failures, *present):
            if not any(repeats(problem, each) for each in problems):
                problems.append(problem)
        keys = {each.key for each in present}
        return problems + [
            each
            for each in (*stored, *map(self.after_outage, self.failed_tasks))
            if each.key not in keys
        ]

    def repeats_outage(self, failure: StatusProblem) -> bool:
        is_lost = failure.key == CHANGE_FAILED and failure.ailment in (LOST_QUORUM, LOST_DATA)
        return is_lost and self.status.next_step is not None

    def after_outage(self, failure: StatusProblem) -> StatusProblem:
        """Advise no repair for members that work. A failed request can be withdrawn."""
        if not self.status.healthy:
            return failure
        remedy = RECOVERED if "repair" in failure.advised_earlier else failure.remedy
        if failure.key == REQUEST_FAILED:
            remedy = Remedy(remedy, "To withdraw the request:", self.name.annotate(REQUEST, None))
        return replace(failure, remedy=remedy)

    def stored_problem(self, problem: OpenProblem) -> StatusProblem:
        """Word it so that old evidence does not read like the present state."""
        trouble = problem.trouble
        what, why, remedy = trouble.what, trouble.why, trouble.remedy
        if not trouble.is_finding:
            what = f"The task `{problem.task.value}` has failed: {what}"
        if not problem.is_confirmed:
            seen = timestamp(problem.last_seen)
            why = Remedy(why, f"This was last seen at {seen}, and could not be checked since.")
        if self.predates_recovery(problem) and repairs_in(remedy):
            remedy = RECOVERED
        return StatusProblem("UpkeepFailed", what, why, remedy, trouble.code, key=trouble.key)

    def predates_recovery(self, problem: OpenProblem) -> bool:
        """Tell whether it was last seen before the members became healthy.

        That time has whole seconds. Within the same one, a failed repair must have come first.
        """
        if self.healthy_since is None:
            return False
        if problem.task is Task.REPAIR:
            return problem.last_seen.replace(microsecond=0) <= self.healthy_since
        return problem.last_seen < self.healthy_since

    def step_for_outage(self) -> Advice:
        """Prefer what the operator has tried to the diagnosis, which has read neither the volumes
        nor the store. So the step is never one that has just failed."""
        diagnosed = self.status.next_step
        if diagnosed is None:
            return ""
        remedy = step_remedy(diagnosed, self.name)
        repairs = repairs_in(remedy)
        if self.is_paused and repairs:
            resume = self.name.annotate(PAUSED, None)
            return Remedy("The operator repairs nothing while it is paused. Resume it:", resume)
        if self.approval and self.is_cure(self.approval, diagnosed):
            return conditions.approval_needed(self.approval, self.name).message
        if not repairs:
            return remedy
        # A failure that only advises `repair` knows no more than the diagnosis.
        failures = {each.key: each for each in self.failures if "repair" not in each.repairs}
        attempts = [PROPOSAL_FAILED]
        if repairs.intersection(OWN_WORK):
            attempts += (START_FAILED, CHANGE_FAILED)
        failure = next((failures[key] for key in attempts if key in failures), None)
        advised = repairs | (failure.repairs if failure else set())
        if advised.intersection(RESTORES):
            advised.update(RESTORES)
        if self.request.startswith(tuple(advised)):
            failure = failures.get(REQUEST_FAILED, failure)
        return failure.instruction if failure else remedy

    def is_cure(self, plan: Approval, diagnosed: NextStep) -> bool:
        """Tell whether this plan waits, and is for this fault. A restore that somebody asked for
        yesterday is not the answer to one member that is down."""
        if plan.state is not ApprovalState.WAITING:
            return False
        if plan.change is not None and plan.change.action is Action.CERTIFICATES:
            return diagnosed.cause.rule.startswith("TLS")
        if plan.change is not None:
            return plan.change.action.is_repair and not self.status.healthy
        if diagnosed.cause.denies is HealthQuestion.DATA:
            return plan.request.startswith((RESTORE, ACCEPT_LOSS))
        needs_rebuild = any(move.cure in REBUILDS for move in moves_in(diagnosed))
        needs_rebuild |= any(each.ailment in (LOST_QUORUM, LOST_DATA) for each in self.failures)
        return not plan.asked or (needs_rebuild and plan.request.startswith(RESTORES))


def step_remedy(step: NextStep, name: ResourceName) -> Remedy:
    """Word the next step with its own command in place of `repair`, if kubectl can request that."""
    if isinstance(step, Question) and "repair" in repairs_in(step.remedy):
        return Remedy(step.text, *(step_remedy(each, name) for each in step.offered))
    if not isinstance(step, Repair) or step.single is None:
        return step.remedy
    (cure, members), command = step.move, step.single
    if cure in UNSEATING:  # the operator has one plan for all of these
        command = Command("member replace {}", members[:1])
    if KubectlSurface(name).steps_for(command) is None:
        return step.remedy
    if cure is not Cure.START:
        return Remedy(step.label, command)
    describe = name.in_namespace("describe", "pod", *(pod_name(name.name, x) for x in members))
    why = "If a pod does not come back within some minutes, see why:"
    return Remedy(step.label, command, why, describe)


def repeats(problem: StatusProblem, earlier: StatusProblem) -> bool:
    """Tell whether both say the same. The diagnosis has a finding for each refusal of the spec."""
    return problem.what.endswith(earlier.what.removesuffix(f" [{earlier.code}]"))


def is_about_quorum(problem: OpenProblem) -> bool:
    """Tell whether it is the lost quorum of the task `repair`. Each round has newer evidence."""
    return (problem.task, problem.key) == (Task.REPAIR, "quorum")
