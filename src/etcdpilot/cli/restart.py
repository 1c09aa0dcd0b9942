"""`restart`: one member at a time, the leader last."""

import click

from etcdpilot.console.changing.terminal_changes import maintain
from etcdpilot.console.selecting.invocation import CHANGES, FILE, Invocation, shared
from etcdpilot.console.selecting.tab_completion import complete_members
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.steps.steps import RestartMember
from etcdpilot.workflows.context.time_limit import TimedOut


@click.command()
@click.argument("members", metavar="[MEMBER]...", nargs=-1, shell_complete=complete_members)
@click.option(
    "--member",
    "names",
    multiple=True,
    metavar="NAME",
    shell_complete=complete_members,
    help="Only this member, like MEMBER. Can be repeated.",
)
@shared(FILE, CHANGES)
def restart(call: Invocation, members: tuple[str, ...], names: tuple[str, ...]) -> None:
    """Restart these members or all, one at a time. The leader restarts last, after it has handed
    over the leadership. Does not edit the cluster file."""
    from etcdpilot.workflows.commands import command_changes

    chosen = call.select_cluster()
    change = command_changes.restart(member=(*members, *names))
    try:
        maintain(call, chosen, change)
    except TimedOut as error:  # the same command would begin again with the first member
        if left := [each.member for each in error.left if isinstance(each, RestartMember)]:
            rest = (
                Command("restart {}", left)
                if members
                else Command("restart").option("--member", *left)
            )
            error.advice = Remedy("To restart the remaining members:", rest)
        raise
