"""Carries out the steps that stage, block and swap data. They know each member as a `DataPlace`."""

import asyncio
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager
from copy import replace
from pathlib import Path

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.data_renaming import time_suffix
from etcdpilot.applying.snapshot_auth import write_with_auth
from etcdpilot.drivers.data_place import DataPlace
from etcdpilot.files.atomic_writes import writing
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.model.staged_data import NewMemberData
from etcdpilot.model.state.restore_record import Restore, RestoreSource
from etcdpilot.model.steps.restore_steps import PrepareData
from etcdpilot.state.restores import recovery_folder


async def stage_all(places: Mapping[str, DataPlace], new: Mapping[str, NewMemberData]) -> None:
    """Write the new data beside the old, in all places at once."""
    await gather_all(*(place.stage(new[name]) for name, place in places.items()))


async def block_in_turn(places: Mapping[str, DataPlace]) -> None:
    """Block all starts, one after the other: after a failure, the rest can still start."""
    for place in places.values():
        await place.block()


async def swap_all(places: Mapping[str, DataPlace], mark: str) -> None:
    """Put the staged data in place everywhere at once. All starts must be blocked."""
    await gather_all(*(place.swap(mark) for place in places.values()))


async def prepare_data(step: PrepareData, restore: Restore, context: StepContext) -> None:
    """Write the new data beside each member's old data, on all hosts at once.

    The members still run, and keep running if this fails.
    """
    wanted, stamp = context.wanted, time_suffix(context)
    peer_urls = {name: wanted.member(name).advertise_peer_urls for name in restore.members}
    async with with_auth_of_file(restore, context) as source:
        new = {}
        for name in step.members:
            new[name] = NewMemberData(
                name,
                peer_urls,
                restore.token,
                source,
                restore.bump,
                restore.mark,
                stamp,
                release=wanted.version,
                programs=wanted.source,
            )
        await stage_all(places_of(step.members, context), new)


@asynccontextmanager
async def with_auth_of_file(restore: Restore, context: StepContext) -> AsyncIterator[RestoreSource]:
    """Yield the snapshot, or a temporary copy with the users and roles of the cluster file."""
    if restore.auth is None or not restore.auth.changes:
        yield restore.source
        return
    copy = (recovery_folder(context.state) / "with-auth.snapshot").absolute()
    try:
        with writing(copy):
            await asyncio.to_thread(write_with_auth, Path(restore.source.path), copy, restore.auth)
        size = copy.stat().st_size
        yield replace(restore.source, path=str(copy), size=size, sha256="", has_checksum=True)
    finally:
        copy.unlink(missing_ok=True)


def places_of(names: Iterable[str], context: StepContext) -> Mapping[str, DataPlace]:
    return {name: context.driver(name) for name in names}
