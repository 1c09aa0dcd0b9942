"""Shows the findings of `doctor`, as text and as JSON."""

import asyncio
import sys
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any, NoReturn

import click

from etcdpilot.console.advice import selection, shown
from etcdpilot.console.documents import (
    change_document,
    fields_of,
    finding_document,
    line,
    next_step_document,
)
from etcdpilot.console.status import left_to_do, next_step_text, notes_text, quorum_text
from etcdpilot.console.text import clean, mark, more_about, wrapped
from etcdpilot.diagnosing.log_events import side_notes
from etcdpilot.diagnosing.questions import health_answers
from etcdpilot.model.advice import Command, Remedy, rendered
from etcdpilot.model.findings import Finding, HealthQuestion, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import MemberEvidence
from etcdpilot.model.reports.finding_groups import FindingGroup, folded, held_back
from etcdpilot.model.reports.health_answers import HealthAnswer, HealthAnswers, Overall, Reply
from etcdpilot.model.selection import Selection
from etcdpilot.model.sentences import listed
from etcdpilot.model.units import plural, time_text

EVENT_FIELDS = ("member", "entry", "meaning", "first", "last", "count", "episodes", "is_over")
MOST_EVENTS = 5
LOOK_UP = Command("explain MESSAGE", selects=False)
COLOURS = {
    Severity.CRITICAL: "red",
    Severity.ERROR: "red",
    Severity.WARNING: "yellow",
    Severity.INFO: None,
}
QUESTIONS = {
    HealthQuestion.SERVICE: "Does it serve?",
    HealthQuestion.CLIENTS: "Can clients get there?",
    HealthQuestion.DATA: "Is it the data that it had?",
    HealthQuestion.RESTART: "Will it survive a restart?",
    HealthQuestion.RESTORE: "Can it be restored?",
}
REPLIES = {Reply.YES: "yes", Reply.NO: "NO", Reply.NOT_CHECKED: "not checked"}


def answers_of(diagnosis: Diagnosis) -> HealthAnswers:
    return health_answers(diagnosis.evidence, diagnosis.findings)


def diagnosis_document(diagnosis: Diagnosis, cluster: Selection | None = None) -> dict[str, Any]:
    return {
        "health": answers_document(answers_of(diagnosis)),
        "running_change": change_document(diagnosis.change),
        "findings": [finding_document(finding, cluster) for finding in diagnosis.findings],
        "next_step": next_step_document(diagnosis.next_step, cluster),
        "unchecked": [rendered(each, cluster or selection()) for each in diagnosis.unchecked],
        "last_hour": [fields_of(each, *EVENT_FIELDS) for each in diagnosis.evidence.events],
        "auth_enabled": diagnosis.evidence.auth_enabled,
        "client_paths": [paths_document(x) for x in diagnosis.evidence.members if x.answers],
    }


def answers_document(health: HealthAnswers) -> dict[str, Any]:
    questions = {
        question.value: {"answer": each.reply.value, "reason": each.reason, "rules": [*each.rules]}
        for question, each in health.answers.items()
    }
    return {"verdict": health.overall.value, "questions": questions}


def paths_document(member: MemberEvidence) -> dict[str, Any]:
    """null: it could not be asked."""
    gateway = member.gateway.value if isinstance(member.gateway, Known) else None
    return {
        "member": member.name,
        "grpc_url": member.url,
        "gateway": gateway and {"state": gateway.state.value, "prefix": gateway.prefix or None},
        "v2": member.v2.value.value if isinstance(member.v2, Known) else None,
        "failing_urls": [url for url, _ in member.addresses.blocked],
    }


def diagnosis_text(diagnosis: Diagnosis) -> str:
    health = answers_of(diagnosis)
    parts = [headline(diagnosis, health.overall), answers_text(health)]
    reminders = held_back(diagnosis.findings)
    step = diagnosis.next_step
    for group in folded([x for x in diagnosis.findings if x not in reminders]):
        parts.append(group_text(group, diagnosis))
    if reminders:
        codes = ", ".join(dict.fromkeys(each.rule for each in reminders))
        parts.append(f"Reminders that can wait until this is fixed: {codes}")
    notes = side_notes(diagnosis.findings, diagnosis.evidence)
    if lines := [wrapped("  ", clean(each)) for each in notes][:MOST_EVENTS]:
        parts.append("\n".join(["Also in the logs of the last hour:", *lines]))
    if deep := deep_checks(diagnosis):
        parts.append(f"Also checked: {' and '.join(deep)}.")
    if diagnosis.unchecked:
        parts.append(
            "\n".join(["Not checked:", *(f"  {clean(shown(e))}" for e in diagnosis.unchecked)])
        )
    if step:
        parts += filter(None, (notes_text(step), next_step_text(step)))
    if diagnosis.findings:
        parts.append(more_about(tuple(dict.fromkeys(each.rule for each in diagnosis.findings))[:1]))
    if not diagnosis.is_bad:
        parts.append(shown("If a client still fails, look up its error: " + LOOK_UP))
    return "\n\n".join(parts)


def deep_checks(diagnosis: Diagnosis) -> list[str]:
    """What `--deep` has added."""
    write, contents = diagnosis.evidence.write, diagnosis.evidence.contents
    found = ["a write"] if write is not None and write.checked else []
    return [*found, "all keys"] if isinstance(contents, Known) else found


def answers_text(health: HealthAnswers) -> str:
    width = max(map(len, QUESTIONS.values()))
    return "\n".join(
        wrapped(f"  {QUESTIONS[question]:<{width}}  ", answer_text(answer))
        for question, answer in health.answers.items()
    )


def answer_text(answer: HealthAnswer) -> str:
    return f"{REPLIES[answer.reply]}: {clean(answer.reason)}"


def headline(diagnosis: Diagnosis, overall: Overall) -> str:
    sign = mark(overall is Overall.HEALTHY)
    if overall is Overall.UNPROVEN:
        sign = click.style("?", fg="yellow")
    lines = [f"{sign} {clean(diagnosis.evidence.name)}: {counted(diagnosis)}"]
    if diagnosis.quorum.voters:
        lines.append(quorum_text(diagnosis.quorum))
    if diagnosis.change is not None:
        lines.append(clean(str(diagnosis.change)))
    return "; ".join(lines)


def counted(diagnosis: Diagnosis) -> str:
    """`1 critical finding, 2 warnings`, or that there is nothing."""
    times = Counter(each.severity for each in diagnosis.findings)
    words = {Severity.CRITICAL: "critical finding", Severity.INFO: "note"}
    found = [plural(times[each], words.get(each, each.value)) for each in Severity if times[each]]
    if answers_of(diagnosis).overall is Overall.UNPROVEN:
        found.append("a check has failed")
    return ", ".join(found) or "nothing is wrong"


def group_text(group: FindingGroup, diagnosis: Diagnosis) -> str:
    first, alike = group.alike[0], group.alike
    places = tuple(dict.fromkeys(each.subject for each in alike))
    whats = list(dict.fromkeys(each.what for each in alike))
    if len(whats) > 1 and len(places) > 1:
        whats = [f"{each.where}: {each.what}" for each in alike]
    step, manager = diagnosis.next_step, diagnosis.evidence.manager
    remedy = Remedy(*dict.fromkeys(left_to_do(each, step, manager) for each in alike))
    merged = replace(first, where=listed(places), what="\n".join(whats), remedy=remedy)
    lines = [finding_text(replace(merged, container=""))]
    for each in group.consequences:
        lines.append(wrapped("  As a result: ", clean(f"{each.where}: {each.what} [{each.rule}]")))
        if each.rule == "CLU-003" and (advice := left_to_do(each, step, manager)):
            lines.append(wrapped("    ", advice))  # it may warn of a restart
    return "\n".join(dict.fromkeys(lines))


def finding_text(finding: Finding) -> str:
    label = click.style(finding.severity.value.upper(), fg=COLOURS[finding.severity], bold=True)
    lines = [
        f"{label}  {clean(finding.subject)}  {finding.rule}",
        wrapped("  ", clean(finding.what)),
    ]
    if finding.why:
        lines.append(wrapped("  ", clean(finding.why)))
    if finding.remedy:
        lines.append(wrapped("  To do: ", Remedy(finding.remedy)))
    return "\n".join(lines)


# Watching


PAUSE_SECONDS = 5.0
MOST_CHANGES = 12  # that stay on the screen


async def watch(
    look: Callable[[Diagnosis | None], Awaitable[Diagnosis]], *, as_json: bool
) -> NoReturn:
    """Examine the cluster until Ctrl-C. A terminal shows the present findings; a pipe gets a line
    for each change."""
    on_screen = sys.stdout.isatty() and not as_json
    before: dict[str, Finding] | None = None
    lines: list[str] = []
    found: Diagnosis | None = None
    while True:
        found = await look(found)
        now = {identity(finding): finding for finding in found.findings}
        if before is None and on_screen:
            before = now  # all of them are on the screen
        known = before or {}
        changes = [(each, "appeared") for key, each in now.items() if key not in known]
        changes += [(each, "gone") for key, each in known.items() if key not in now]
        texts = [change_text(each, event, found, as_json=as_json) for each, event in changes]
        if on_screen:
            lines = [*lines, *texts][-MOST_CHANGES:]
            click.clear()
            click.echo(diagnosis_text(found))
            click.echo("\n".join(["", "Changes:", *lines]) if lines else "")
        else:
            for each in texts:
                click.echo(each)
        before = now
        await asyncio.sleep(PAUSE_SECONDS)


def identity(finding: Finding) -> str:
    """What makes a finding the same as an earlier one. If it is about several members, their names
    do not count."""
    return finding.rule if " and " in finding.where else f"{finding.rule} {finding.where}"


def change_text(finding: Finding, event: str, found: Diagnosis, *, as_json: bool) -> str:
    at = found.evidence.now
    if as_json:
        return line({"at": at, "event": event, "finding": finding_document(finding)})
    words = f"{finding.severity.value} {finding.rule} {finding.subject}: {finding.what}"
    return f"{time_text(at, local=True)}  {event:<8}  {clean(words)}"
