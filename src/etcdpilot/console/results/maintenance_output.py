"""What the automatic maintenance has done, for people and for programs."""

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any

import click

from etcdpilot.console.documents import fields_of
from etcdpilot.console.shown_advice import selection, shown
from etcdpilot.console.text import clean, indented, mark, wrapped
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.advice_json import remedy_fields
from etcdpilot.model.code_names import KEYS_DELETED
from etcdpilot.model.reports.health_answers import Health
from etcdpilot.model.reports.upkeep_tasks import (
    EVERY_RUN,
    AcceptedWarning,
    OpenProblem,
    Outcome,
    ProblemList,
    Task,
    TaskResult,
    Trouble,
    UpkeepRecord,
)
from etcdpilot.model.selection import Selection
from etcdpilot.model.spec.upkeep_policy import Proposal
from etcdpilot.model.units import plural, roughly, time_text
from etcdpilot.planning.commands.maintenance_tasks import TRIES, next_time

WIDTH = max(len(task.value) for task in Task)


def sign(outcome: Outcome) -> str:
    if outcome is Outcome.WAITING:
        return click.style("…", fg="yellow")
    return mark(outcome is Outcome.DONE)


def result_text(result: TaskResult) -> str:
    text = "waits. " + result.text if result.outcome is Outcome.WAITING else result.text
    start = f"  {result.task.value:{WIDTH}}  "
    return sign(result.outcome) + wrapped(start, Remedy(text))[1:]


def access_text(access: Health) -> str:
    """Whether a run here can reach what it needs."""
    lines = []
    for each in access.proofs:
        where = f" of {each.where}" if each.where else ""
        lines.append(f"{mark(each.holds)} {each.what}{where}")
        lines += indented("    ", each.why)
    return "\n".join(lines)


def needs_text(
    record: UpkeepRecord, proposals: Sequence[Proposal], accepted: Sequence[AcceptedWarning] = ()
) -> str:
    """Say what needs a person. Warnings are only counted."""
    problems = ProblemList.of(record, accepted)
    errors, warnings = problems.errors, problems.warnings
    if errors or proposals:
        return "\n".join(urgent_lines(errors, proposals))
    if warnings:
        counted = plural(len(warnings), "warning is", "warnings are")
        return f"\nNo error is left. {counted} open: " + shown(Command("upkeep status"))
    waits = any(each.result.outcome is Outcome.WAITING for each in record.tasks)
    return "\nYou do not need to do anything now." if waits else "\nNo problem is left."


def urgent_lines(errors: Sequence[OpenProblem], proposals: Sequence[Proposal]) -> list[str]:
    lines = ["", f"{plural(len(errors), 'problem needs', 'problems need')} you:"] if errors else []
    for error in errors:
        # Advice from older evidence would compete with that for the present error.
        is_advised = error.is_confirmed or not errors[0].is_confirmed
        lines += problem_lines(error, with_advice=is_advised)
    if proposals:
        lines += ["", f"{plural(len(proposals), 'change waits', 'changes wait')} for your consent:"]
    for each in proposals:
        lines.append("")
        lines += [wrapped("  ", clean(step)) for step in each.steps]
        lines.append("      " + shown(Command("apply {}", each.file)))
    return lines


def problem_lines(problem: OpenProblem, *, with_advice: bool = True) -> list[str]:
    trouble = problem.trouble
    facts = [f"[{clean(trouble.key)}] since {time_text(problem.since)}"]
    if trouble.deadline:
        facts.append(f"deadline {time_text(trouble.deadline)}")
    if not problem.is_confirmed:
        facts.append(f"not checked after {time_text(problem.last_seen)}")
    lines = ["", wrapped("  ", clean(trouble.what)), wrapped("    ", ", ".join(facts))]
    if with_advice:
        lines += indented("    ", Remedy(trouble.why, trouble.remedy))
    return lines


def warning_lines(warnings: Sequence[OpenProblem]) -> list[str]:
    if not warnings:
        return []
    lines = ["", f"{plural(len(warnings), 'warning')}:"]
    for warning in warnings:
        lines += problem_lines(warning)
    accept = shown(Command("upkeep accept WARNING"))
    return [*lines, "", f"  To live with one, give the name in brackets: {accept}"]


def accepted_lines(accepted: Sequence[AcceptedWarning]) -> list[str]:
    lines = ["", "Accepted warnings:"] if accepted else []
    for each in accepted:
        reason = each.reason or each.what
        lines.append(wrapped("  ", clean(f"[{each.key}] on {each.at:%Y-%m-%d}: {reason}")))
    return lines


def acceptance_text(
    warnings: Sequence[AcceptedWarning], words: Sequence[str], *, is_undone: bool
) -> Remedy:
    lines = [wrapped("  ", clean(f"[{each.key}] {each.what}")) for each in warnings]
    if is_undone:
        return Remedy("No longer accepted:", *lines)
    undo = Command("upkeep accept {} --undo", list(words))
    accepted = Remedy("Accepted:", *lines, "To take that back:", undo)
    keys = [each.key for each in warnings]
    if keys[0].startswith(f"{KEYS_DELETED} ") and KEYS_DELETED not in keys:
        always = Command("upkeep accept {} --always", KEYS_DELETED)
        return Remedy(accepted, "If such deletions are normal here, as with a queue:", always)
    return accepted


def status_text(
    record: UpkeepRecord,
    proposals: Sequence[Proposal],
    every: Mapping[Task, timedelta],
    now: datetime,
    accepted: Sequence[AcceptedWarning] = (),
) -> str:
    if record.last_run is None and not record.problems:
        return shown(Remedy("The maintenance has never run. To run it now:", Command("upkeep run")))
    lines = []
    for task in every:
        found = record.of(task)
        if found is None:
            lines.append(f"- {task.value:{WIDTH}}  never run")
            continue
        lines.append(result_text(found.result))
        when = [
            f"{'done' if found.result.outcome is Outcome.DONE else 'tried'} {ago(found.ended, now)}"
        ]
        if found.result.outcome is not Outcome.DONE and found.completed:
            when.append(f"last completed {ago(found.completed, now)}")
        when.append(f"next {due(task, every[task], record, now)}")
        lines.append(f"  {'':{WIDTH}}  {', '.join(when)}")
    problems = ProblemList.of(record, accepted)
    lines += accepted_lines(accepted) + warning_lines(problems.warnings)
    if problems.warnings and not (problems.errors or proposals):
        return "\n".join([*lines, "", "No error is left."])
    return "\n".join([*lines, needs_text(record, proposals, accepted)])


def due(task: Task, every: timedelta, record: UpkeepRecord, now: datetime) -> str:
    found = record.of(task)
    if every == EVERY_RUN or found is None or found.result.outcome is Outcome.WAITING:
        return "in the next run"
    then = next_time(every, found.completed, now)
    if found.result.outcome is Outcome.FAILED:
        then = found.ended + every / TRIES
    return "in the next run" if then <= now else f"after {time_text(then, local=True)}"


def ago(then: datetime, now: datetime) -> str:
    return "just now" if now - then < timedelta(minutes=2) else f"{roughly(now - then)} ago"


def record_document(
    record: UpkeepRecord,
    proposals: Sequence[Proposal],
    every: Mapping[Task, timedelta] | None = None,
    now: datetime | None = None,
    accepted: Sequence[AcceptedWarning] = (),
) -> dict[str, Any]:
    tasks, problems = [], ProblemList.of(record, accepted)
    for each in sorted(record.tasks, key=lambda each: list(Task).index(each.result.task)):
        found = {
            **fields_of(each.result, "task", "outcome", "text"),
            "ended": each.ended,
            "completed": each.completed,
        }
        if every is not None and now is not None and each.result.task in every:
            found["next"] = next_time(every[each.result.task], each.completed, now)
        tasks.append(found)
    return {
        "tasks": tasks,
        "needs_person": [problem_document(each) for each in problems.errors],
        "warnings": [problem_document(each) for each in problems.warnings],
        "accepted": [acceptance_document(each) for each in accepted],
        "proposals": [
            {"change": each.change.key, "steps": each.steps, "file": each.file}
            for each in proposals
        ],
    }


def acceptance_document(warning: AcceptedWarning) -> dict[str, Any]:
    return {"key": warning.key, "what": warning.what, "at": warning.at, "reason": warning.reason}


def problem_document(problem: OpenProblem, cluster: Selection | None = None) -> dict[str, Any]:
    """`cluster`: if it is not that of the running command."""
    return {
        **trouble_document(problem.trouble, cluster),
        "task": problem.task.value,
        "since": problem.since,
        "last_seen": problem.last_seen,
        "confirmed": problem.is_confirmed,
        "deadline": problem.trouble.deadline,
    }


def trouble_document(trouble: Trouble, cluster: Selection | None = None) -> dict[str, Any]:
    advice = remedy_fields(trouble.remedy, cluster or selection())
    return {
        "key": trouble.key,
        "code": trouble.code or None,
        "severity": trouble.severity.value,
        "what": trouble.what,
        "why": shown(trouble.why),
        **advice,
    }
