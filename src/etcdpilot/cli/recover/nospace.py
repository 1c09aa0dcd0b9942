"""`recover nospace`: frees space in a full database."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from etcdpilot.console.changes import maintain
from etcdpilot.console.endpoints import ExternalCluster, choose_cluster, with_endpoints
from etcdpilot.console.options import DIFF, EVENTS, YES
from etcdpilot.console.selecting import with_file

if TYPE_CHECKING:
    from etcdpilot.model.plans import Plan
    from etcdpilot.workflows.opening import ClusterContext


@click.command()
@with_file
@with_endpoints
@click.option(
    "--keep-revisions",
    "keep",
    default=1000,
    show_default=True,
    type=click.IntRange(0),
    help="How many revisions of history to keep. 0 cancels watches that have not received the last change yet.",
)
@YES
@EVENTS
@DIFF
def nospace(
    file: str | None,
    state: str | None,
    external: ExternalCluster,
    keep: int,
    yes: bool,
    events: bool,
) -> None:
    """Free space in a full database. Takes a backup, compacts, defragments one member at a time,
    disarms the alarm and tests a write.

    Keys keep their values. Older history is deleted and remains only in the backup.
    """

    async def plan(context: ClusterContext) -> Plan:
        from etcdpilot.workflows import space

        return await space.make_room(context, keep)

    chosen = choose_cluster(file, state, external)
    maintain(chosen, "recover nospace", plan, yes=yes, events=events)
