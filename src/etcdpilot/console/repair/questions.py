"""Asks a question of `repair` on the terminal, or names the options that answer it."""

from collections.abc import Collection
from dataclasses import replace

import click

from etcdpilot.console.dialog import ask, prompting
from etcdpilot.console.text import wrapped
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, LeftUnhealthy, Refused
from etcdpilot.model.next_step import NEW_HOST, ManualTask, Option, Question, Repair


def unanswered(question: Question, given: Collection[Option], again: Command) -> EtcdpilotError:
    """Return the error that says how to answer with `again`."""
    ways = []
    for answer in question.offered:
        if isinstance(answer, ManualTask):
            ways.append(answer.remedy)
            continue
        missing = tuple(word for each in answer.options if each not in given for word in each)
        command = replace(again, words=(*again.words, *missing))
        if missing == NEW_HOST:
            error = LeftUnhealthy("A lost member needs a new host.", remedy=Remedy(command))
            return error.with_facts(topic=question.topic.value)
        is_yes = answer.remedy.edits and not answer.consent.keeps
        ways.append(Remedy(answer.label, "If so:" if is_yes else "", command))
    refusal = Refused(question.text, remedy=Remedy(*ways), code=question.code)
    return refusal.with_facts(topic=question.topic.value).with_loss(question.loss)


def ask_on_terminal(question: Question) -> Repair:
    repairs = [each for each in question.offered if isinstance(each, Repair)]
    click.echo(wrapped("? ", question.text, err=True), err=True)
    for answer in question.offered:
        is_numbered = isinstance(answer, Repair) and len(repairs) > 1
        start = f"  {repairs.index(answer) + 1}. " if is_numbered else "  "  # type: ignore[arg-type]
        label = answer.label if isinstance(answer, Repair) and not answer.consent.keeps else None
        click.echo(wrapped(start, label or answer.remedy, err=True), err=True)
    with prompting():
        if len(repairs) > 1:
            numbers = click.IntRange(0, len(repairs))
            number: int = click.prompt("Type a number, or 0 to stop", 0, type=numbers, err=True)
        else:
            number = int(bool(repairs) and ask("Continue with this repair?"))
    if not number:
        raise Refused("This was not carried out, because you answered no.", code="REF-002")
    repair = repairs[number - 1]
    return repair.on_host(click.prompt("HOST", err=True)) if NEW_HOST in repair.options else repair
