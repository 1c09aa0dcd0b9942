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
from etcdpilot.applying.last_runs import record_local_releases, record_next_release
from etcdpilot.applying.waits import answers
from etcdpilot.hosts.gathering import gather_all
from etcdpilot.libs import pem
from etcdpilot.model.cluster import HostKind
from etcdpilot.model.errors import ClusterFailed, HostFailed
from etcdpilot.model.files import FileToWrite
from etcdpilot.model.versions import Version
from etcdpilot.observing.files import question_for
from etcdpilot.rendering.unit import unit_path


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
    host, member = await context.hosts.host(name), context.wanted.machine(name)
    parts = [coming.path]
    if context.wanted.kind is HostKind.SSH and coming.path == unit_path(member):
        # The unit of a package is elsewhere. One text can contain it and all further settings.
        service = (await host.look(question_for(context.wanted, member, ()))).service
        parts = [each for each in (service.fragment, *service.drop_ins) if each]
    pieces: list[bytes] = []
    try:
        for part in parts:
            await host.fetch(part, pieces.append)
            pieces.append(b"\n" if len(parts) > 1 else b"")
    except FileNotFoundError:
        return None
    return without_leaked_key(replace(coming, data=b"".join(pieces))) if parts else None


def without_leaked_key(file: FileToWrite) -> FileToWrite:
    """A certificate file that other users can read does not get a private key back."""
    if file.mode & 0o077 and pem.mentions_key(file.data):
        with suppress(pem.PemError):  # a damaged file must not prevent the rollback of the others
            return replace(file, data=pem.certificates(file.data))
    return file


async def keep_programs(name: str, context: StepContext) -> None:
    member, host = context.wanted.machine(name), await context.hosts.host(name)
    process = (await host.look(question_for(context.wanted, member, ()))).process
    if process is not None and process.executable.startswith(f"{member.paths.library}/"):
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
    member, host = context.wanted.machine(name), await context.hosts.host(name)
    await host.write(way.files, user=member.service.user)
    if way.programs:
        release = Version.parse(way.programs.rpartition("/etcd-")[2])
        await record_next_release(name, release, "", context)
        await host.point_to(way.programs, member.paths.bin)
    await record_local_releases((name,), context)
    await host.restart(member.service.unit)
    try:
        async for on in answers((name,), context):
            yield on
    except ClusterFailed as again:
        raise ClusterFailed(
            f"{name} did not start with the new configuration. The previous one was restored, but "
            f"{name} does not start with it either.",
            why=f"{failed.why}\nWith the previous configuration: {again.why}",
            remedy=failed.remedy,
        ) from failed
    raise ClusterFailed(
        f"{name} did not start with the new configuration. The previous one was restored, and {name} answers again.",
        why=failed.why,
        remedy="No other member was changed after it. Correct the cluster file, then check what would be done:\n"
        "    etcdpilot plan",
    ) from failed
