"""Gets the answer to a question of `repair`: from an option, or on the terminal."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

import click

from etcdpilot.console.dialog import ask, prompting
from etcdpilot.console.text import wrapped
from etcdpilot.model.advice import Command, Remedy, is_option
from etcdpilot.model.edits import spec_edits
from etcdpilot.model.errors import LeftUnhealthy, Refused
from etcdpilot.model.next_step import ManualTask, Question, Repair, Topic
from etcdpilot.model.reports.survivors import RECOVERIES

Option = tuple[str, ...]  # its name, and its value unless it is a flag
ACCEPT_LOSS = "--accept-data-loss"


def options_for(
    question: Question, answer: Repair | ManualTask, given: Collection[Option] = ()
) -> list[Option]:
    """Return the options of `repair` that give this answer. Some need their own command.

    Any member of a history names it, so one that is `given` is preferred.
    """
    if isinstance(answer, ManualTask) or (answer.command and answer.command.placeholders):
        return []
    command = answer.command or Command()
    if ACCEPT_LOSS in command.words:
        return [(ACCEPT_LOSS,)]
    options: list[Option] = [("--lost", name) for name in command.values_of("--lost")]
    if question.topic is Topic.LOST_HOST and not options:
        names = command.arguments[:1] if command.verb == "member replace" else command.arguments
        options = [("--lost", str(word)) for word in names if not is_option(word)]
    if question.topic is Topic.HISTORY:
        members = [("--member", x) for x in answer.consent.keeps or command.values_of("--member")]
        options += ([each for each in members if each in given] or members)[:1]
    if "--new-ca" in command.words:
        options.append(("--new-ca",))
    if "--keep-history" in command.words:
        options.append(("--delete-history",))
    if command.verb in RECOVERIES:
        options = options or [("--rebuild",)]
    elif command.verb == "restore" or question.topic is Topic.DATA_LOSS:
        options.append((ACCEPT_LOSS,))
    has_guess = any(each.key and each.is_guess for each in spec_edits(answer.remedy))
    if has_guess or (question.topic is Topic.CONSENT and answer.remedy.edits):
        options.append(("--accept-guess",))
    return options


def answer_to(question: Question, given: Collection[Option], again: Command | None) -> Repair:
    """Return the chosen repair. Without a terminal, refuse with the ways to answer `again`."""
    ways = []
    for answer in question.answers:
        options = options_for(question, answer, given)
        missing = [word for each in options if each not in given for word in each]
        if isinstance(answer, Repair) and options and not missing:
            return replace(answer, consent=replace(answer.consent, shown=None))
        if answer not in question.offered:
            continue
        if again and missing:
            consent = "If so:" if answer.remedy.edits else ""
            ways.append(Remedy(label_of(answer), consent, again.plus("{}", missing)))
        else:
            ways.append(answer.remedy)
    if again is None:
        return ask_on_terminal(question)
    for command in Remedy(*ways).commands:
        if command.verb == "member replace" and ("--lost", command.arguments[0]) in given:
            error = LeftUnhealthy("A lost member needs a new host.", remedy=Remedy(command))
            raise error.with_facts(topic=question.topic.value)
    refusal = Refused(question.text, remedy=Remedy(*ways), code="REF-001")
    raise refusal.with_facts(topic=question.topic.value)


def label_of(answer: Repair | ManualTask) -> Remedy:
    """Leave out the line with its command, because `repair` runs that."""
    command = answer.command if isinstance(answer, Repair) else None
    own = (command, *(each for each in answer.remedy.commands if each.verb == "repair" and command))
    return Remedy(*(x for x in answer.remedy.lines() if not any(each in x for each in own)))


def ask_on_terminal(question: Question) -> Repair:
    repairs = [each for each in question.offered if isinstance(each, Repair)]
    click.echo(wrapped("? ", question.text, err=True), err=True)
    for answer in question.offered:
        is_numbered = isinstance(answer, Repair) and len(repairs) > 1
        start = f"  {repairs.index(answer) + 1}. " if is_numbered else "  "  # type: ignore[arg-type]
        click.echo(wrapped(start, answer.remedy, err=True), err=True)
    with prompting():
        if len(repairs) > 1:
            numbers = click.IntRange(0, len(repairs))
            number: int = click.prompt("Type a number, or 0 to stop", 0, type=numbers, err=True)
        else:
            number = int(bool(repairs) and ask("Go on with this repair?"))
    if not number:
        raise Refused("This was not carried out, because you answered no.", code="REF-002")
    repair = repairs[number - 1]
    if repair.command is None:
        return repair
    words = (
        x if isinstance(x, str) else click.prompt(x.text, err=True) for x in repair.command.words
    )
    return replace(repair, command=Command(words=tuple(words)))
