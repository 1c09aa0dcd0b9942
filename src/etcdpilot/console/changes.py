"""Carries out a change at the terminal, and prints what has become of the cluster."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import click

from etcdpilot.console import plans, status
from etcdpilot.console.advice import say
from etcdpilot.console.dialog import (
    Format,
    Question,
    Terminal,
    confirm_steps,
    format_of,
    require_named_removals,
)
from etcdpilot.console.endpoints import ExternalCluster
from etcdpilot.console.selecting import (
    SelectedCluster,
)
from etcdpilot.model.plans import Plan
from etcdpilot.model.steps import SaveSnapshot

if TYPE_CHECKING:
    from etcdpilot.workflows.execute import Change, Edit, Outcome, Planner
    from etcdpilot.workflows.opening import ClusterContext


def carry_out(
    chosen: SelectedCluster, change: Change, question: Question, output: Format
) -> Outcome:
    """Carry out a change after which the cluster matches its file, and print its new state."""
    from etcdpilot.workflows.execute import execute, require_complete

    def show(outcome: Outcome) -> None:
        if output is not Format.TEXT or not outcome.steps:
            return
        if outcome.status is not None:
            click.echo(status.summary(outcome.status))
        if outcome.edited:
            click.echo(f"  {chosen.file} was updated")
        if outcome.first.start.quorum.voters == 0:
            say(plans.built_text(outcome.wanted, chosen.state))
        elif not outcome.wanted.consumers and outcome.first.new_client_urls:
            say(plans.CLIENTS_NEED_URLS)

    terminal = Terminal(question, output)
    outcome = asyncio.run(execute(chosen.file, chosen.state, change, terminal, show))
    require_complete(outcome)
    return outcome


def carry_out_anywhere(
    chosen: SelectedCluster | ExternalCluster,
    change: Change,
    *,
    yes: bool,
    events: bool,
    nothing: str = "",
) -> None:
    """Carry out a change that external clusters know too, and show the cluster's health."""
    from etcdpilot.console.endpoints import carry_out_on

    output = format_of("", events=events)
    terminal = Terminal(confirm_steps(yes=yes), output, nothing or "Nothing to do.")
    outcome = asyncio.run(carry_out_on(chosen, change, terminal))
    if output is Format.TEXT and outcome.status is not None:
        click.echo(status.summary(outcome.status))
        newest = outcome.status.backups.newest if outcome.status.backups else None
        if newest and any(isinstance(each.step, SaveSnapshot) for each in outcome.last.steps):
            click.echo(f"  backup: {newest.where.removeprefix('file://')}")


def confirm_removals(named: tuple[str, ...], *, yes: bool) -> Question:
    """Ask for confirmation. Voters are removed only if they were named."""
    confirmed = confirm_steps(yes=yes)

    def ask(context: ClusterContext, plan: Plan) -> None:
        require_named_removals(plan, named)
        confirmed(context, plan)

    return ask


def maintain(
    chosen: SelectedCluster | ExternalCluster,
    command: str,
    plan: Planner,
    *,
    yes: bool,
    events: bool,
    nothing: str = "",
    edit: Edit | None = None,
) -> None:
    """Carry out a plan that does not come from the cluster file, and show the cluster's health."""
    from etcdpilot.workflows.execute import Change, Goal

    change = Change(command, plan=plan, edit=edit, goal=Goal.KEEP_HEALTHY)
    carry_out_anywhere(chosen, change, yes=yes, events=events, nothing=nothing)


def format_for(output: str, *, events: bool) -> Format:
    """These commands print one JSON document at their end with `-o json`."""
    if events:
        return Format.EVENTS
    return Format.NOTHING if output == "json" else Format.TEXT
