"""Writes down what each member last ran: in the state directory, and in the marker on its host.

The release is recorded before the member can start with it. After an interruption at any point the
record therefore names the release that a start would use, and every check that this release needed
has passed.
"""

import posixpath
from copy import replace

from etcdpilot.applying.context import StepContext
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.spec.host_files import FileToWrite
from etcdpilot.model.state.recorded_state import LastRun
from etcdpilot.rendering.certificate_files import files_owner
from etcdpilot.rendering.marker import read_marker, with_last_run
from etcdpilot.rendering.process_options import running_options
from etcdpilot.state.records import LAST_RUNS


async def last_run(name: str, context: StepContext) -> LastRun | None:
    """From its host, which all state directories share, or else from the state directory."""
    return recorded_in(await marker_of(name, context), name, context)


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
    marker = await marker_of(name, context)
    before = recorded_in(marker, name, context)
    after = replace(
        before or LastRun(release, member.paths.data), release=release, programs=programs
    )
    if after != before:
        await write(name, after, marker, context)


async def record_configured_releases(names: tuple[str, ...], context: StepContext) -> None:
    """Call this before members start. If their release is installed, that has recorded it."""
    await gather_all(*(record_configured_release(name, context) for name in names))


async def record_configured_release(name: str, context: StepContext) -> None:
    if run := await context.driver(name).configured_run():
        await record_next_release(name, run.release, run.programs, context)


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
    member = context.wanted.machine(name)
    found = await context.driver(name).inspect((member.paths.marker,))
    context.just_started[name] = found
    kept = found.marker.value.last_run if isinstance(found.marker, Known) else None
    before = kept or dict(context.recorded.last_runs).get(name)
    release = context.releases.get(name) or (before.release if before else None)
    if release is None:
        return
    data, programs = member.paths.data, before.programs if before else ""
    if found.process is not None:
        data = running_options(found.process).get("data-dir", data)
        if context.wanted.abilities.runs_binaries_in_place:
            programs = posixpath.dirname(found.process.executable)
    after = LastRun(release, data, programs, found.data.last_index, found.data.member_id)
    if after != before:
        there = found.file(member.paths.marker)
        await write(name, after, there.text if there else "", context)


async def write(name: str, run: LastRun, marker: str, context: StepContext) -> None:
    """To the state directory, then to the host, where commands with another state directory read
    it. `marker`: its present text."""
    runs = {**dict(context.recorded.last_runs), name: run}
    context.state.write(LAST_RUNS, dict(sorted(runs.items())))
    context.recorded = replace(context.recorded, last_runs=tuple(sorted(runs.items())))
    try:
        recorded = with_last_run(marker, run)
    except ValueError:
        return  # the step that creates the marker adds the record
    member = context.wanted.machine(name)
    file = FileToWrite(
        member.paths.marker, 0o644, files_owner(context.wanted, member), recorded.encode()
    )
    await context.driver(name).configure([file])


async def marker_of(name: str, context: StepContext) -> str:
    """Its text; empty if it is missing."""
    try:
        marker = await context.driver(name).read(context.wanted.machine(name).paths.marker)
    except FileNotFoundError:
        return ""
    return marker.decode(errors="replace")
