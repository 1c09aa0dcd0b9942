"""`restart`: one member at a time, the leader last."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from etcdpilot.console.changes import maintain
from etcdpilot.console.completion import complete_members
from etcdpilot.console.options import DIFF, EVENTS, YES
from etcdpilot.console.selecting import select_cluster, with_file
from etcdpilot.model.errors import SpecError

if TYPE_CHECKING:
    from etcdpilot.model.plans import Plan
    from etcdpilot.workflows.opening import ClusterContext


@click.command()
@click.option(
    "--member",
    "names",
    multiple=True,
    metavar="NAME",
    shell_complete=complete_members,
    help="Only this member. Can be repeated.",
)
@with_file
@YES
@EVENTS
@DIFF
def restart(
    names: tuple[str, ...], file: str | None, state: str | None, yes: bool, events: bool
) -> None:
    """Restart every member, one at a time. The leader restarts last, after it has handed over the
    leadership. Does not edit the cluster file."""
    from etcdpilot.workflows import operations

    chosen = select_cluster(file, state)
    if unknown := [name for name in names if name not in chosen.wanted.names]:
        raise SpecError(
            f"There is no member {unknown[0]}.",
            remedy=f"Members: {', '.join(sorted(chosen.wanted.names))}.",
        )

    async def plan(context: ClusterContext) -> Plan:
        return await operations.restart(context, frozenset(names))

    maintain(chosen, "restart", plan, yes=yes, events=events)
