"""`defrag`: returns free space in the databases to the disks."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from etcdpilot.console.changes import maintain
from etcdpilot.console.endpoints import ExternalCluster, choose_cluster, with_endpoints
from etcdpilot.console.options import DIFF, EVENTS, YES
from etcdpilot.console.selecting import with_file
from etcdpilot.model.errors import SpecError

if TYPE_CHECKING:
    from etcdpilot.model.plans import Plan
    from etcdpilot.workflows.opening import ClusterContext


MEBIBYTE = 2**20
NOTHING = "Nothing to do: no database has much free space in it. To defragment anyway, pass --all."


@click.command()
@with_file
@with_endpoints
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
@YES
@EVENTS
@DIFF
def defrag(
    file: str | None,
    state: str | None,
    external: ExternalCluster,
    names: tuple[str, ...],
    min_share: int,
    min_free: int,
    every: bool,
    yes: bool,
    events: bool,
) -> None:
    """Return free space in the databases to the disks, one member at a time, the leader last. All
    members must be healthy."""

    async def plan(context: ClusterContext) -> Plan:
        from etcdpilot.planning.space import Worth
        from etcdpilot.workflows import space

        if unknown := [name for name in names if name not in context.wanted.names]:
            raise SpecError(
                f"There is no member {unknown[0]}.",
                remedy=f"Members: {', '.join(sorted(context.wanted.names))}.",
            )
        worth = Worth(0, 0) if every else Worth(min_share / 100, min_free * MEBIBYTE)
        return await space.defragment(context, worth, frozenset(names))

    chosen = choose_cluster(file, state, external)
    maintain(chosen, "defrag", plan, yes=yes, events=events, nothing=NOTHING)
