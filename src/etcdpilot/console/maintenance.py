"""What the automatic maintenance has done, for people and for programs."""

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any

import click

from etcdpilot.console.advice import selection, shown
from etcdpilot.console.documents import fields_of
from etcdpilot.console.text import clean, indented, mark, wrapped
from etcdpilot.model.advice import Command, Remedy, remedy_fields
from etcdpilot.model.reports.health import Health
from etcdpilot.model.reports.maintenance import (
    EVERY_RUN,
    Outcome,
    Task,
    TaskResult,
    Trouble,
    UpkeepRecord,
)
from etcdpilot.model.spec.upkeep_policy import Proposal
from etcdpilot.model.units import plural, roughly, time_text
from etcdpilot.planning.commands.maintenance import next_time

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


def needs_text(record: UpkeepRecord, proposals: Sequence[Proposal]) -> str:
    """What needs a person."""
    troubles = record.troubles
    if not troubles and not proposals:
        waits = any(each.result.outcome is Outcome.WAITING for each in record.tasks)
        return "\nYou do not need to do anything now." if waits else "\nNo problem is left."
    lines = list(trouble_lines(troubles)) if troubles else []
    if proposals:
        lines += ["", f"{plural(len(proposals), 'change waits', 'changes wait')} for your consent:"]
    for each in proposals:
        lines.append("")
        lines += [wrapped("  ", clean(step)) for step in each.steps]
        lines.append("      " + shown(Command("apply {}", each.file)))
    return "\n".join(lines)


def trouble_lines(troubles: Sequence[Trouble]) -> list[str]:
    lines = ["", f"{plural(len(troubles), 'problem needs', 'problems need')} you:"]
    for each in troubles:
        lines += ["", wrapped("  ", clean(each.what))]
        lines += indented("    ", Remedy(each.why, each.remedy))
    return lines


def status_text(
    record: UpkeepRecord,
    proposals: Sequence[Proposal],
    every: Mapping[Task, timedelta],
    now: datetime,
) -> str:
    if record.last_run is None:
        return shown(Remedy("The maintenance has never run. To run it now:", Command("upkeep run")))
    lines = []
    for task in every:
        found = record.of(task)
        if found is None:
            lines.append(f"-  {task.value:{WIDTH}}  never run")
            continue
        lines.append(result_text(found.result))
        when = [
            f"{'done' if found.result.outcome is Outcome.DONE else 'tried'} {ago(found.ended, now)}"
        ]
        if found.result.outcome is not Outcome.DONE and found.completed:
            when.append(f"last completed {ago(found.completed, now)}")
        when.append(f"next {due(task, every[task], record, now)}")
        lines.append(f"   {'':{WIDTH}}  {', '.join(when)}")
    return "\n".join([*lines, needs_text(record, proposals)])


def due(task: Task, every: timedelta, record: UpkeepRecord, now: datetime) -> str:
    found = record.of(task)
    if every == EVERY_RUN or found is None or found.result.outcome is not Outcome.DONE:
        return "in the next run"
    then = next_time(every, found.completed, now)
    return "in the next run" if then <= now else f"after {time_text(then, local=True)}"


def ago(then: datetime, now: datetime) -> str:
    return "just now" if now - then < timedelta(minutes=2) else f"{roughly(now - then)} ago"


def record_document(
    record: UpkeepRecord,
    proposals: Sequence[Proposal],
    every: Mapping[Task, timedelta] | None = None,
    now: datetime | None = None,
) -> dict[str, Any]:
    tasks = []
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
        "needs_person": [trouble_document(each) for each in record.troubles],
        "proposals": [
            {"change": each.change.key, "steps": each.steps, "file": each.file}
            for each in proposals
        ],
    }


def trouble_document(trouble: Trouble) -> dict[str, Any]:
    advice = remedy_fields(trouble.remedy, selection())
    return {
        "key": trouble.key,
        "code": trouble.code or None,
        "what": trouble.what,
        "why": shown(trouble.why),
        **advice,
    }
