"""`defrag`: returns free space in the databases to the disks."""

from __future__ import annotations

import click

from etcdpilot.console.changes import maintain
from etcdpilot.console.invocation import CHANGES, ENDPOINTS, FILE, Invocation, shared

MEBIBYTE = 2**20
NOTHING = "Nothing to do: no database has much free space in it. To defragment anyway, pass --all."


@click.command()
@shared(FILE, ENDPOINTS)
@click.option(
    "--member", "names", multiple=True, metavar="NAME", help="Only this member. Can be repeated."
)
@click.option(
    "--min-share",
    default=45,
    show_default=True,
    type=click.IntRange(0, 100),
    help="Only databases with at least this much free space in them, in percent.",
)
@click.option(
    "--min-free",
    default=100,
    show_default=True,
    type=click.IntRange(0),
    help="Only databases with at least this much free space in them, in MiB.",
)
@click.option(
    "--all", "every", is_flag=True, help="Defragment every member, even if it frees little."
)
@shared(CHANGES)
def defrag(
    call: Invocation, names: tuple[str, ...], min_share: int, min_free: int, every: bool
) -> None:
    """Return free space in the databases to the disks, one member at a time, the leader last. All
    members must be healthy."""
    from etcdpilot.planning.commands.space import Worth
    from etcdpilot.workflows.space import defragmentation

    worth = Worth(0, 0) if every else Worth(min_share / 100, min_free * MEBIBYTE)
    maintain(call, call.choose_cluster(), defragmentation(worth, frozenset(names)), NOTHING)
