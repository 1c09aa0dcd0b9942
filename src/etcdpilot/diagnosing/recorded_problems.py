"""Turns the timer's open problems into findings, so that `doctor` shows what the timer has sent."""

from collections.abc import Iterator
from copy import replace

from etcdpilot.diagnosing.cluster_state import CLUSTER
from etcdpilot.diagnosing.summary.five_questions import service_answer
from etcdpilot.model.advice import UNSELECTED, Command, Remedy, rendered
from etcdpilot.model.code_names import KEYS_DELETED, TASK_PROBLEM
from etcdpilot.model.findings import Finding, HealthQuestion, Severity, by_severity
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.health_answers import Reply
from etcdpilot.model.reports.upkeep_tasks import OpenProblem, ProblemList, Task
from etcdpilot.model.units import roughly

# A diagnosis has rules for what the other tasks look after, so it says how urgent that is now.
BEYOND_DOCTOR = (Task.TEST_RESTORE, Task.COMPARE)


def with_recorded_problems(diagnosis: Diagnosis, problems: ProblemList) -> Diagnosis:
    """Add the open problems that this diagnosis has neither found itself nor seen to be over."""
    recorded = (as_finding(each, diagnosis) for each in undecided(problems, diagnosis))
    return replace(diagnosis, findings=tuple(by_severity((*diagnosis.findings, *recorded))))


def undecided(problems: ProblemList, diagnosis: Diagnosis) -> Iterator[OpenProblem]:
    """Leave out the checks that a diagnosis skips, and a difference of data that is gone."""
    has_same_data = service_answer(diagnosis.evidence, diagnosis.findings).reply is Reply.YES
    for problem in problems.beyond(diagnosis.findings):
        is_own_gap = problem.task is Task.DOCTOR and problem.trouble.is_skipped_check
        if not (is_own_gap or (problem.task is Task.COMPARE and has_same_data)):
            yield problem


def as_finding(problem: OpenProblem, diagnosis: Diagnosis) -> Finding:
    """Word a problem with its age, and with the command that checks it again."""
    trouble, task = problem.trouble, problem.task
    severity = trouble.severity if task in BEYOND_DOCTOR else Severity.WARNING
    age = roughly(diagnosis.evidence.now - problem.last_seen)
    source = f"The maintenance task `{task.value}` found this {age} ago."
    why = rendered(Remedy(trouble.why, source), UNSELECTED)
    remedy = Remedy(trouble.remedy)
    if trouble.severity.is_bad:
        remedy = Remedy(remedy, "To check it again:", Command("upkeep run --only {}", task.value))
    denies = None
    if trouble.code == KEYS_DELETED:
        denies = HealthQuestion.DATA
    elif task is Task.TEST_RESTORE and severity.is_bad:
        denies = HealthQuestion.RESTORE
    rule = trouble.code if trouble.is_finding else TASK_PROBLEM
    return Finding(
        rule, severity, CLUSTER, trouble.what, why, remedy, denies=denies, is_recorded=True
    )
