"""Asks a question of `repair` on the terminal, or names the options that answer it."""

from collections.abc import Collection
from copy import replace
from itertools import chain

import click

from etcdpilot.console.changing.dialog import ask, prompting
from etcdpilot.console.text import wrapped
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import CHANGE_DECLINED
from etcdpilot.model.errors import EtcdpilotError, LeftUnhealthy, Refused
from etcdpilot.model.next_step import NEW_HOST, ManualTask, Option, Question, Repair


def unanswered(question: Question, given: Collection[Option], again: Command) -> EtcdpilotError:
    """Return the error for a question that nobody can be asked, with a command for each answer.

    Each command is `again`, with those options of its answer that are not `given` yet.
    """
    remedies = []
    for answer in question.offered:
        if isinstance(answer, ManualTask):
            remedies.append(answer.remedy)
            continue
        missing = tuple(chain.from_iterable(x for x in answer.options if x not in given))
        command = replace(again, words=(*again.words, *missing))
        if missing == NEW_HOST:
            error = LeftUnhealthy("A lost member needs a new host.", remedy=Remedy(command))
            return error.with_facts(topic=question.topic.value)
        is_yes = answer.remedy.edits and not answer.consent.keeps
        remedies.append(Remedy(answer.label, "If so:" if is_yes else "", command))
    refusal = Refused(question.text, remedy=Remedy(*remedies), code=question.code)
    return refusal.with_facts(topic=question.topic.value).with_loss(question.loss)


def ask_on_terminal(question: Question) -> Repair:
    """Print a question with its answers, and return the repair that the user chooses.

    Raises Refused if they choose none.
    """
    repairs = [answer for answer in question.offered if isinstance(answer, Repair)]
    click.echo(wrapped("? ", question.text, err=True), err=True)
    for answer in question.offered:
        start = "  "
        if isinstance(answer, Repair) and len(repairs) > 1:
            start = f"  {repairs.index(answer) + 1}. "
        click.echo(answer_text(start, answer), err=True)
    number = prompt_for_number(len(repairs))
    if not number:
        raise Refused("This was not carried out, because you answered no.", code=CHANGE_DECLINED)
    repair = repairs[number - 1]
    if NEW_HOST not in repair.options:
        return repair
    with prompting():
        return repair.on_host(click.prompt("HOST", err=True))


def answer_text(start: str, answer: Repair | ManualTask) -> str:
    """Word an answer after `start`, without the command that `repair` would run itself."""
    if isinstance(answer, ManualTask) or answer.consent.keeps or not answer.label:
        return wrapped(start, answer.remedy, err=True)
    text = wrapped(start, answer.label, err=True)
    return f"{text[:-1]}." if text.endswith(":") and not answer.edits else text


def prompt_for_number(repairs: int) -> int:
    """Ask which of these many repairs to make, by yes or no if it is one. 0 stands for none."""
    if repairs < 2:
        return int(repairs == 1 and ask("Continue with this repair?"))
    with prompting():
        numbers = click.IntRange(0, repairs)
        number: int = click.prompt("Type a number, or 0 to stop", 0, type=numbers, err=True)
    return number
