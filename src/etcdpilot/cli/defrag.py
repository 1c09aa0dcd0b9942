"""`defrag`: returns free space in the databases to the disks."""

from typing import Any

import click

from etcdpilot.console.changing.terminal_changes import maintain
from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.invocation import CHANGES, ENDPOINTS, FILE, Invocation, shared

NOTHING = "Nothing to do: no database has much free space in it. To defragment anyway, pass --all."


@click.command()
@shared(FILE, ENDPOINTS)
@click.option("--member", multiple=True, metavar="NAME", help="Only this member. Can be repeated.")
@click.option(
    "--min-share",
    type=click.IntRange(0, 100),
    help="Only databases with at least this much free space in them, in percent. Default: 45, or less near the quota.",
)
@click.option(
    "--min-free",
    type=click.IntRange(0),
    help="Only databases with at least this much free space in them, in MiB. Default: 100, or less with a small quota.",
)
@flag("--all", "all_", help="Defragment every member, even if it frees little.")
@shared(CHANGES)
def defrag(call: Invocation, **options: Any) -> None:
    """Return free space in the databases to the disks, one member at a time, the leader last. All
    members must be healthy."""
    from etcdpilot.workflows.commands import command_changes

    change = command_changes.defrag(**options)
    maintain(call, call.choose_cluster(), change, NOTHING)
