"""Restores the previous files and programs of a member that does not start after a change.

They are kept in memory only. After an interruption, the change stays, and the next run continues
from there.
"""

from __future__ import annotations

import posixpath
from collections.abc import AsyncIterator, Iterable
from contextlib import suppress
from dataclasses import replace

from etcdpilot.applying.context import RollbackState, StepContext
from etcdpilot.applying.last_runs import record_configured_releases, record_next_release
from etcdpilot.applying.waits import answers
from etcdpilot.hosts.gathering import gather_all
from etcdpilot.libs import pem
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, HostFailed
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.files import FileToWrite


async def keep_files(name: str, coming: Iterable[FileToWrite], context: StepContext) -> None:
    """Remember the files that will be overwritten, except the marker. If one of them cannot be
    read, the member cannot be rolled back."""
    marker = context.wanted.machine(name).paths.marker
    try:
        found = await gather_all(
            *(as_it_is(name, file, context) for file in coming if file.path != marker)
        )
    except HostFailed:
        disable_rollback(name, context)
        return
    way = context.rollbacks.get(name, RollbackState())
    first = {file.path: file for file in (*[each for each in found if each], *way.files)}
    context.rollbacks[name] = replace(way, files=tuple(first.values()))


async def as_it_is(name: str, coming: FileToWrite, context: StepContext) -> FileToWrite | None:
    previous = await context.driver(name).previous(coming)
    return previous and without_leaked_key(previous)


def without_leaked_key(file: FileToWrite) -> FileToWrite:
    """A certificate file that other users can read does not get a private key back."""
    if file.mode & 0o077 and pem.mentions_key(file.data):
        with suppress(pem.PemError):  # a damaged file must not prevent the rollback of the others
            return replace(file, data=pem.certificates(file.data))
    return file


async def keep_programs(name: str, context: StepContext) -> None:
    member = context.wanted.machine(name)
    process = (await context.driver(name).inspect()).process
    if process is not None and member.paths.is_in_library(process.executable):
        way = context.rollbacks.get(name, RollbackState())
        context.rollbacks[name] = replace(way, programs=posixpath.dirname(process.executable))


def disable_rollback(name: str, context: StepContext) -> None:
    context.rollbacks[name] = RollbackState(closed=True)


async def roll_back(name: str, failed: ClusterFailed, context: StepContext) -> AsyncIterator[str]:
    """Restore the previous state. Always raises ClusterFailed, which says so."""
    way = context.rollbacks.pop(name, RollbackState())
    if way.closed or not (way.files or way.programs):
        raise failed
    yield f"{name} does not start with the new configuration; restoring the previous one"
    driver = context.driver(name)
    await driver.configure(way.files)
    if way.programs:
        release = Version.parse(way.programs.rpartition("/etcd-")[2])
        await record_next_release(name, release, "", context)
        host = await context.hosts.host(name)
        await host.point_to(way.programs, context.wanted.machine(name).paths.bin)
    await record_configured_releases((name,), context)
    await driver.restart()
    try:
        async for on in answers((name,), context):
            yield on
    except ClusterFailed as again:
        raise ClusterFailed(
            f"{name} did not start with the new configuration. The previous one was restored, but "
            f"{name} does not start with it either.",
            why=f"{failed.why}\nWith the previous configuration: {again.why}",
            remedy=failed.advice,
        ) from failed
    raise ClusterFailed(
        f"{name} did not start with the new configuration. The previous one was restored, and {name} answers again.",
        why=failed.why,
        remedy=Remedy(
            "No other member was changed after it. Correct the cluster file, then check what would be done:",
            Command("plan"),
        ),
    ) from failed
