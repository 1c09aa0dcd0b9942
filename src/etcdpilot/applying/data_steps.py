"""Carries out the steps that stage, block and swap data. They know each member as a `DataPlace`."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from copy import replace
from functools import partial
from pathlib import Path

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.data import time_suffix
from etcdpilot.applying.restored_auth import write_with_auth
from etcdpilot.drivers.data_place import DataPlace
from etcdpilot.files.atomic_writes import writing
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.libs.snapshot.continuation import write_raised
from etcdpilot.model.state.restore_record import Restore, can_bump
from etcdpilot.model.state.staged_data import NewMemberData
from etcdpilot.model.steps.restore_steps import ActivateRestoredData, PrepareData
from etcdpilot.state.restores import recovery_folder


async def stage_all(places: Mapping[str, DataPlace], new: Mapping[str, NewMemberData]) -> None:
    """Write the new data beside the old, in all places at once."""
    await gather_all(*(place.stage(new[name]) for name, place in places.items()))


async def block_then_swap(places: Mapping[str, DataPlace], mark: str) -> dict[str, str]:
    """Block all starts, and only then swap the data. Return where the swaps have put old data.

    The members are blocked in turn, so that after a failure the rest can still start as they were.
    """
    for place in places.values():
        await place.block()
    kept = await gather_all(*(place.swap(mark) for place in places.values()))
    return {name: path for name, path in zip(places, kept, strict=True) if path}


async def prepare_data(step: PrepareData, restore: Restore, context: StepContext) -> None:
    """Write the new data beside each member's old data, on all hosts at once.

    The members still run, and keep running if this fails.
    """
    wanted, stamp = context.wanted, time_suffix(context)
    peer_urls = {name: wanted.member(name).advertise_peer_urls for name in restore.members}
    async with (
        with_auth_of_file(restore, context) as with_auth,
        adapted_to_restore_tool(with_auth, context) as for_tool,
    ):
        new = {}
        for name in step.members:
            new[name] = NewMemberData(
                name,
                peer_urls,
                restore.token,
                for_tool.source,
                for_tool.bump,
                restore.mark,
                stamp,
                release=wanted.version,
                programs=wanted.source,
            )
        await stage_all(places_of(step.members, context), new)


@asynccontextmanager
async def with_auth_of_file(restore: Restore, context: StepContext) -> AsyncIterator[Restore]:
    """Yield the restore with a snapshot that has the users and roles of the cluster file."""
    if restore.auth is None or not restore.auth.changes:
        yield restore
        return
    write = partial(write_with_auth, auth=restore.auth)
    async with rewritten(restore, "with-auth.snapshot", write, context) as changed:
        yield changed


@asynccontextmanager
async def adapted_to_restore_tool(restore: Restore, context: StepContext) -> AsyncIterator[Restore]:
    """Yield the restore in a form that this etcd release's restore tool can carry out.

    If the tool cannot raise the revision, it gets a temporary copy of the snapshot in which that is
    done.
    """
    if not restore.bump or not context.wanted.version or can_bump(context.wanted.version):
        yield restore
        return
    write = partial(write_raised, revision=restore.first_revision)
    async with rewritten(restore, "raised.snapshot", write, context) as raised:
        yield replace(raised, bump=0)


@asynccontextmanager
async def rewritten(
    restore: Restore, name: str, write: Callable[[Path, Path], None], context: StepContext
) -> AsyncIterator[Restore]:
    """Yield the restore with a temporary snapshot, which `write` makes from its own."""
    copy = (recovery_folder(context.state) / name).absolute()
    try:
        with writing(copy):
            await asyncio.to_thread(write, Path(restore.source.path), copy)
        source = replace(
            restore.source, path=str(copy), size=copy.stat().st_size, sha256="", has_checksum=True
        )
        yield replace(restore, source=source)
    finally:
        copy.unlink(missing_ok=True)


async def activate_data(step: ActivateRestoredData, restore: Restore, context: StepContext) -> None:
    """Give the members the prepared data. Their old data has been set aside."""
    await block_then_swap(places_of(step.members, context), restore.mark)


def places_of(names: Iterable[str], context: StepContext) -> Mapping[str, DataPlace]:
    return {name: context.driver(name) for name in names}
