"""`restart`: one member at a time, the leader last."""

from __future__ import annotations

import click

from etcdpilot.console.changes import maintain
from etcdpilot.console.completion import complete_members
from etcdpilot.console.invocation import CHANGES, FILE, Invocation, shared


@click.command()
@click.option(
    "--member",
    "names",
    multiple=True,
    metavar="NAME",
    shell_complete=complete_members,
    help="Only this member. Can be repeated.",
)
@shared(FILE, CHANGES)
def restart(call: Invocation, names: tuple[str, ...]) -> None:
    """Restart every member, one at a time. The leader restarts last, after it has handed over the
    leadership. Does not edit the cluster file."""
    from etcdpilot.workflows import rolling

    maintain(call, call.select_cluster(), rolling.restart(frozenset(names)))
