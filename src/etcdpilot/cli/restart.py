"""`restart`: one member at a time, the leader last."""

from __future__ import annotations

import click

from etcdpilot.console.changes import maintain
from etcdpilot.console.completion import complete_members
from etcdpilot.console.invocation import CHANGES, FILE, Invocation, shared
from etcdpilot.model.advice import Command, Remedy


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
    from etcdpilot.model.steps.steps import RestartMember
    from etcdpilot.workflows.commands import changes
    from etcdpilot.workflows.context.time_limit import TimedOut

    try:
        maintain(call, call.select_cluster(), changes.restart(member=names))
    except TimedOut as error:  # the same command would begin again with the first member
        if left := [each.member for each in error.left if isinstance(each, RestartMember)]:
            rest = Command("restart").option("--member", *left)
            error.advice = Remedy("To restart the remaining members:", rest)
        raise
