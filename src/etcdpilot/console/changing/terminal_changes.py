"""Carries out a change at the terminal, and prints what has become of the cluster."""

from __future__ import annotations

from copy import replace
from typing import TYPE_CHECKING

import click

from etcdpilot.console import documents
from etcdpilot.console.changing import plan_output
from etcdpilot.console.changing.dialog import (
    Question,
    Terminal,
    confirm_steps,
    require_named_removals,
)
from etcdpilot.console.findings import status_output
from etcdpilot.console.selecting.invocation import Format, Invocation, wants_details
from etcdpilot.console.shown_advice import say, shown
from etcdpilot.model.advice import Remedy
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.backup_settings import path_or_url
from etcdpilot.model.steps.steps import SaveSnapshot
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.dry_run import DryRunEnded

if TYPE_CHECKING:
    from etcdpilot.workflows.change.change_interface import Change, ChangeOutcome
    from etcdpilot.workflows.context.cluster_context import ClusterContext


def change_cluster(
    call: Invocation, cluster: Cluster, change: Change, question: Question
) -> ChangeOutcome:
    """Carry out a change after which the cluster matches its file, and print its new state."""
    from etcdpilot.workflows.change.final_checks import require_complete

    def show(outcome: ChangeOutcome) -> None:
        """Print the cluster's health after the change, and what a new cluster or URL needs next."""
        if call.prints_text and outcome.first.retention:
            click.echo("The new retention is applied. Pruning follows it from now on.")
        if not call.prints_text or not outcome.steps:
            return
        if outcome.status is not None:
            click.echo(status_output.summary(outcome.status))
        if outcome.edited:
            click.echo(f"  {cluster.file} was updated")
        if outcome.first.start.quorum.voters == 0:
            say(plan_output.built_text(outcome.wanted, cluster.places.whole))
        elif not outcome.wanted.consumers and outcome.first.new_client_urls:
            say(plan_output.CLIENTS_NEED_URLS)

    terminal = Terminal(question, call.format)
    outcome = terminal.carry_out(cluster, change, show)
    require_complete(outcome)
    return outcome


def confirm_removals(named: tuple[str, ...], *, yes: bool) -> Question:
    """Return the question of `apply`, which also refuses to remove a voter that is not `named`."""
    confirmed = confirm_steps(yes=yes)

    def ask(context: ClusterContext, plan: Plan) -> None:
        """Refuse removals that the user has not named, and then ask about the plan."""
        require_named_removals(plan, named)
        confirmed(context, plan)

    return ask


def maintain(
    call: Invocation, cluster: Cluster, change: Change, nothing: str = "Nothing to do."
) -> None:
    """Carry out a change that is not in the cluster file, and show the cluster's health."""
    terminal = Terminal(confirm_steps(yes=call.yes), call.format, nothing)
    outcome = terminal.carry_out(cluster, change)
    if call.prints_text and outcome.status is not None:
        click.echo(status_output.summary(outcome.status))
        newest = outcome.status.backups.newest if outcome.status.backups else None
        if newest and any(isinstance(each.step, SaveSnapshot) for each in outcome.last.steps):
            click.echo(f"  backup: {path_or_url(newest.where)}")


def format_for(call: Invocation) -> Format:
    """Return the format of progress for a command that ends with one JSON document.

    With `-o json`, it prints no progress unless --events asks for it.
    """
    return Format.NOTHING if call.wants_json and not call.events else call.format


def show_dry_run(call: Invocation, ended: DryRunEnded) -> None:
    """Print the plan at which a dry run has ended. Exit with 3 if it would be refused."""
    text, plan = Remedy(ended.text, "Dry run: nothing was changed."), ended.plan
    if plan is None:
        call.print_result({"dry_run": True, "what": shown(ended.text)}, text)
        return
    if plan.refusals:
        plan = replace(plan, refusals=plan_output.advised_refusals(plan))
    steps = plan_output.plan_text(plan, details=wants_details())
    if plan.changes_nothing:  # which says nothing about the rest of the cluster file
        now = f"    now {status_output.quorum_text(plan.start.quorum)}" if plan.start.states else ""
        steps = "\n".join([*plan_output.warning_lines(plan), f"{plan.cluster}: no steps{now}"])
    call.print_result(documents.plan_document(plan), Remedy(steps, text))
    if plan.refusals:
        raise SystemExit(3)
