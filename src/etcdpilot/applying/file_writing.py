"""Writes files on all hosts at once, except certificates that running members serve. Does not start
or stop members."""

import asyncio
from copy import replace

from etcdpilot.applying.certificate_issuing import materialise
from etcdpilot.applying.certificate_reload import replace_and_prove, served_files, working_ports
from etcdpilot.applying.context import StepContext
from etcdpilot.applying.last_runs import last_run
from etcdpilot.applying.rollback import keep_files
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.scripts.write_files import KEEP_ORIGINALS
from etcdpilot.model.spec.host_files import FileToWrite
from etcdpilot.model.steps.steps import WriteFiles
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.rendering.marker import with_last_run
from etcdpilot.state.records import ISSUED


async def write(step: WriteFiles, context: StepContext) -> None:
    # In a thread, because issuing RSA certificates can take a second.
    ready = await asyncio.to_thread(materialise, step, context)
    await gather_all(*(before_new_unit(name, files, context) for name, files in ready.items()))
    await keep_files(step, ready, context)
    for member, files in tuple(ready.items()):
        served = served_files(member, files, context)
        if served and (ports := await working_ports(member, context)):
            await replace_and_prove(member, served, ports, context)
            ready[member] = [file for file in files if file not in served]
    await gather_all(*(write_on(name, files, context) for name, files in ready.items() if files))
    context.recorded = replace(context.recorded, key_hashes=context.state.read(ISSUED))


async def write_on(name: str, files: list[FileToWrite], context: StepContext) -> None:
    member = context.wanted.machine(name)
    ready = [
        await with_record(name, file, context) if file.path == member.paths.marker else file
        for file in files
    ]
    await context.driver(name).configure(ready, with_data=True)


async def with_record(name: str, marker: FileToWrite, context: StepContext) -> FileToWrite:
    """Add to the marker what the member last ran, which may have changed since the plan was
    made."""
    text = with_last_run(marker.data.decode(), await last_run(name, context))
    return replace(marker, data=text.encode())


async def before_new_unit(name: str, files: list[FileToWrite], context: StepContext) -> None:
    """Do nothing unless the member's unit is among the files."""
    member = context.wanted.machine(name)
    unit = platform_of(context.wanted).unit_file(member)
    paths = [file.path for file in files]
    if unit in paths and context.wanted.adopted is not None:
        others = (path for path in paths if path not in (unit, member.paths.marker))
        shell = (await context.hosts.ssh(name)).shell
        await shell.run("keeping the files that are replaced", KEEP_ORIGINALS, unit, *others)
