"""`recover nospace`: frees space in a full database."""

import click

from etcdpilot.console.changing.terminal_changes import maintain
from etcdpilot.console.selecting.invocation import CHANGES, ENDPOINTS, FILE, Invocation, shared


@click.command()
@shared(FILE, ENDPOINTS)
@click.option(
    "--keep-history",
    "keep",
    default=1000,
    show_default=True,
    type=click.IntRange(0),
    help="How many revisions of history to keep. 0 cancels watches that have not received the last change yet.",
)
@shared(CHANGES)
def nospace(call: Invocation, keep: int) -> None:
    """Free space in a full or nearly full database. Takes a backup, compacts, defragments one
    member at a time, disarms the alarm and tests a write.

    Keys keep their values. Older history is deleted and remains only in the backup. If the database
    is still nearly full, the command fails, and says what fills it and what would free enough.
    """
    from etcdpilot.workflows.commands import command_changes

    maintain(call, call.choose_cluster(), command_changes.recover_nospace(keep_history=keep))
