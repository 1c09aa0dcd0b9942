"""Writes down what each member last ran: in the state directory, and in the marker on its host.

The release is recorded before the member can start with it. After an interruption at any point the
record therefore names the release that a start would use, and every check that this release needed
has passed.
"""

from __future__ import annotations

import posixpath
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.hosts.gathering import gather_all
from etcdpilot.model.cluster import HostKind
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.files import FileSpec, FileToWrite, Text
from etcdpilot.model.knowledge import Known
from etcdpilot.model.last_run import LastRun
from etcdpilot.model.versions import Version
from etcdpilot.observing.files import host_observation, question_for
from etcdpilot.releases.local_binaries import version_of
from etcdpilot.rendering.certificate_files import files_owner
from etcdpilot.rendering.local_script import programs_in, script_path
from etcdpilot.rendering.marker import read_marker, with_last_run
from etcdpilot.rendering.running import running_options

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext


async def last_run(name: str, context: StepContext) -> LastRun | None:
    """From its host, which all state directories share, or else from the state directory."""
    return recorded_in(
        await text_of(context.wanted.machine(name).paths.marker, name, context), name, context
    )


def recorded_in(marker: str, name: str, context: StepContext) -> LastRun | None:
    try:
        found = read_marker(marker).last_run
    except ValueError:
        found = None
    return found or dict(context.recorded.last_runs).get(name)


async def record_next_release(
    name: str, release: Version, programs: str, context: StepContext
) -> None:
    """Call this before the member can start with `release`. HostFailed if it cannot be written."""
    member = context.wanted.machine(name)
    marker = await text_of(member.paths.marker, name, context)
    before = recorded_in(marker, name, context)
    after = replace(
        before or LastRun(release, member.paths.data), release=release, programs=programs
    )
    if after != before:
        await write(name, after, marker, context)


async def record_local_releases(names: tuple[str, ...], context: StepContext) -> None:
    """Call this before local members start. The release comes from their scripts. On hosts, the
    installation has recorded it."""
    if context.wanted.kind is HostKind.LOCAL:
        await gather_all(*(record_local_release(name, context) for name in names))


async def record_local_release(name: str, context: StepContext) -> None:
    member = context.wanted.machine(name)
    programs = programs_in(await text_of(script_path(member), name, context))
    if not programs:
        return
    if programs == member.paths.bin and context.wanted.version is not None:
        release = context.wanted.version
    else:
        release = version_of(Path(programs) / "etcd")
    await record_next_release(name, release, programs, context)


async def record_running(names: tuple[str, ...], context: StepContext) -> None:
    """Record the position of the logs and the path of the data, after members have answered or were
    stopped. Errors are ignored, because the release was already recorded."""
    try:
        await gather_all(*(record_progress(name, context) for name in names))
    except HostFailed as failed:
        context.journal.write(
            "not recorded", "what the members last ran", context.clock.now(), failed.what
        )


async def record_progress(name: str, context: StepContext) -> None:
    member, host = context.wanted.machine(name), await context.hosts.host(name)
    marker = FileSpec(member.paths.marker, 0o644, "", Text(""))
    question = replace(question_for(context.wanted, member, (marker,)), peers=())
    found = host_observation(await host.look(question), member)
    kept = found.marker.value.last_run if isinstance(found.marker, Known) else None
    before = kept or dict(context.recorded.last_runs).get(name)
    release = context.releases.get(name) or (before.release if before else None)
    if release is None:
        return
    data, programs = member.paths.data, before.programs if before else ""
    if found.process is not None:
        data = running_options(found.process).get("data-dir", data)
        if context.wanted.kind is HostKind.LOCAL:
            programs = posixpath.dirname(found.process.executable)
    after = LastRun(release, data, programs, found.data.last_index, found.data.member_id)
    if after != before:
        there = found.file(member.paths.marker)
        await write(name, after, there.text if there else "", context)


async def write(name: str, run: LastRun, marker: str, context: StepContext) -> None:
    """To the state directory, then to the host, where commands with another state directory read
    it. `marker`: its present text."""
    runs = {**dict(context.recorded.last_runs), name: run}
    context.state.write_last_runs(runs)
    context.recorded = replace(context.recorded, last_runs=tuple(sorted(runs.items())))
    try:
        recorded = with_last_run(marker, run)
    except ValueError:
        return  # the step that creates the marker adds the record
    member = context.wanted.machine(name)
    file = FileToWrite(
        member.paths.marker, 0o644, files_owner(context.wanted, member), recorded.encode()
    )
    await (await context.hosts.host(name)).write([file], user=member.service.user)


async def text_of(path: str, name: str, context: StepContext) -> str:
    """Of a small file on the member's host; empty if it is missing."""
    pieces: list[bytes] = []
    try:
        await (await context.hosts.host(name)).fetch(path, pieces.append)
    except FileNotFoundError:
        return ""
    return b"".join(pieces).decode(errors="replace")
