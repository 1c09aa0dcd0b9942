"""`down`: stops all members."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import click

from etcdpilot.console.changing.dialog import Terminal, cluster_and_place, confirm_name
from etcdpilot.console.changing.terminal_changes import format_for
from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.cluster_selection import (
    LOCAL_FOLDER,
    require_no_member,
)
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.selecting.shared_options import MEANT
from etcdpilot.console.shown_advice import say
from etcdpilot.model.advice import Command

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext


@click.command()
@click.argument("name", required=False)
@shared(FILE, OUTPUT, DRY_RUN)
@flag(
    "--yes",
    hidden=True,  # for scripts that pass it to every command
)
@MEANT
def down(call: Invocation, name: str | None, meant: str | None) -> None:
    """Stop every member. The data is kept. `up` starts the members again."""
    from etcdpilot.workflows.commands import command_changes

    if name and not (LOCAL_FOLDER / name / "cluster.yaml").exists():
        require_no_member(name, "stop")
    chosen = call.select_named(name)

    change = command_changes.down()
    nothing = f"No member of {chosen.wanted.name} runs on a host that can be reached."
    if not chosen.wanted.abilities.has_separate_machines:
        nothing = f"{chosen.wanted.name} is not running."
    quiet = Terminal(
        lambda context, _: confirm_stop(context, meant), format_for(call), nothing=nothing
    )
    outcome = quiet.carry_out(chosen, change)
    if call.wants_json:
        click.echo(json.dumps({"cluster": chosen.wanted.name, "stopped": bool(outcome.steps)}))
    elif outcome.steps:
        by_up = chosen.wanted.abilities.is_created_by_up
        again = Command("up {}", [name] if name else []) if by_up else Command("apply")
        say("The data is kept. To start the cluster again:  " + again)


def confirm_stop(context: ClusterContext, meant: str | None) -> None:
    if not context.wanted.abilities.is_confirmed_by_name:
        return
    name = context.wanted.name
    refused = f"{name} was not stopped."
    why = "Stopping a cluster that others may use must be confirmed with its name."
    question = f"This stops {cluster_and_place(context)}."
    confirm_name(context, meant, question=question, refused=refused, why=why)
