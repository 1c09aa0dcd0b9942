"""Ends each change that has replaced data with the way back to it.

Whoever has looked at the data records it before it is set aside: the gate, a recovery, or the stop
of a restore. The step that renames one adds its place. The record
stays until a change succeeds, so the run that finishes an interrupted one shows it too.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from copy import replace

from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.reports.undo_events import with_found_places
from etcdpilot.model.reports.way_back import by_repair, by_restore, sides_to_go_back_to
from etcdpilot.model.state.restore_record import GivenUpCopy
from etcdpilot.observing.keys.kubernetes_keys import serves_kubernetes
from etcdpilot.state.given_up import close_given_up, note_given_up
from etcdpilot.state.records import GIVEN_UP
from etcdpilot.state.restores import begun
from etcdpilot.workflows.change.change_interface import Dialog, Stage
from etcdpilot.workflows.change.lost_hosts import left_out
from etcdpilot.workflows.context.cluster_context import LockedContext


async def record_given_up(context: LockedContext, given_up: Sequence[GivenUpCopy]) -> None:
    """Write to the state which copies of the data the plan gives up, before its first step."""
    if given_up:
        is_served = await serves_kubernetes(context.connection)
        copies = (
            replace(each, is_of_kubernetes=each.is_of_kubernetes or is_served) for each in given_up
        )
        note_given_up(context.state, copies, context.clock.now())


@asynccontextmanager
async def ending_with_way_back(stage: Stage) -> AsyncIterator[None]:
    """After the block, show the commands that bring back given-up writes, also if it fails.

    The timer and `destroy` are exempt: nobody reads what a timer prints, and `destroy` knows its
    way back only after its last rename.
    """
    change, dialog = stage.change, stage.dialog
    if change.is_automatic or change.command == "destroy":
        yield
        return
    try:
        yield
    except BaseException:
        with suppress(EtcdpilotError):  # the state may be what has failed
            show_way_back(stage.context, dialog)
        raise
    context = stage.context
    if context.state.read(GIVEN_UP):
        await find_unrecorded_places(context)
        show_way_back(context, dialog)
        if begun(context.state) is None:  # or more data is yet to be set aside
            close_given_up(context.state)


async def find_unrecorded_places(context: LockedContext) -> None:
    """Find and record where given-up data lies, if a command was killed right after its rename."""
    from etcdpilot.workflows.context.kept_copies import kept_copies

    given_up = context.state.read(GIVEN_UP)
    if all(copy.name for copy in given_up):
        return
    kept = await kept_copies(context, reads_volumes=False, silent=left_out(context))
    context.state.write(GIVEN_UP, tuple(with_found_places(given_up, kept.newest_first())))


def show_way_back(context: LockedContext, dialog: Dialog) -> None:
    """Show the command that brings back each given-up history, if there is any.

    It is a `restore` for a cluster with a cluster file, and a `repair` for an external one.
    """
    copies = sides_to_go_back_to(context.state.read(GIVEN_UP))
    if copies and context.wanted.has_hosts:
        dialog.show_way_back([by_restore(each) for each in copies])
    elif copies:
        dialog.show_way_back([by_repair(each) for each in copies])
