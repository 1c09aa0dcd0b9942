"""Forgets a restore that has stopped nothing, and removes the files that it has unpacked."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import TYPE_CHECKING

from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.next_step import RESTORES
from etcdpilot.model.state.restore_record import Unpacked
from etcdpilot.state.records import UNPACKED
from etcdpilot.state.restores import (
    begun,
    forget_called_off,
    forget_copies,
    forget_preparation,
    in_preparation,
    unfinished,
)
from etcdpilot.workflows.change.cluster_lock import at_work
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext

if TYPE_CHECKING:
    from etcdpilot.workflows.change.change_interface import Stage

REMOVAL_SECONDS = 30.0


@asynccontextmanager
async def leaving_nothing_unpacked(stage: Stage) -> AsyncIterator[None]:
    """After the steps of any change, remove what it or an earlier restore has unpacked in vain.

    That includes an error and Ctrl-C. Only the operator keeps the files then: it tries again by
    itself, and may delete no claim.
    """
    try:
        yield
    except Exception, asyncio.CancelledError, KeyboardInterrupt:
        if not stage.context.wanted.is_from_resource:
            await remove_unpacked(stage.context)
        raise
    context = stage.context
    if stage.change.command not in RESTORES and context.done:
        with suppress(EtcdpilotError):  # `down` works with a damaged record
            forget_called_off(context.state)
    await remove_unpacked(context)


async def clear_up_after_restore(context: ClusterContext, command: str) -> None:
    """Remove the files of a killed restore, for a command that may have no change to make."""
    if context.state.read(UNPACKED).members:
        with suppress(EtcdpilotError):
            async with at_work(context, command) as locked:
                await remove_unpacked(locked)


async def remove_unpacked(context: LockedContext) -> None:
    """Forget the restore that was being prepared, and remove its files from all hosts that answer.

    The other hosts stay noted for the next command. So do all while a restore has begun, which has
    its own files in the same place.
    """
    state = context.state
    with suppress(EtcdpilotError):  # the state, or its lock, may be what has failed
        members = state.read(UNPACKED).members
        if in_preparation(state) and not unfinished(state):
            forget_copies(state)
        forget_preparation(state)
        if not members or begun(state):
            return
        names = [name for name in members if name in context.wanted.names]
        removed = await gather_all(*(remove_from(name, context) for name in names))
        left = (name for name, is_removed in zip(names, removed, strict=True) if not is_removed)
        state.note(UNPACKED, Unpacked(tuple(left)))


async def remove_from(name: str, context: LockedContext) -> bool:
    """Remove the unpacked files of one member. Return False if its host fails."""
    if name in context.hosts.not_reached:
        return False
    try:
        async with asyncio.timeout(REMOVAL_SECONDS):
            await driver_of(context.wanted, name, context.hosts).clear()
    except EtcdpilotError, TimeoutError:
        return False
    return True
