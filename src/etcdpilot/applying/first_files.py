"""Keeps the files of others that the first unit of an adopted member replaces."""

from etcdpilot.applying.context import StepContext
from etcdpilot.hosts.scripts.write_files import KEEP_ORIGINALS
from etcdpilot.model.spec.files import FileToWrite
from etcdpilot.platforms.registry import platform_of


async def before_new_unit(name: str, files: list[FileToWrite], context: StepContext) -> None:
    """Do nothing unless the member's unit is among the files."""
    member = context.wanted.machine(name)
    unit = platform_of(context.wanted).unit_file(member)
    paths = [file.path for file in files]
    if unit in paths and context.wanted.adopted is not None:
        others = (path for path in paths if path not in (unit, member.paths.marker))
        shell = (await context.hosts.ssh(name)).shell
        await shell.run("keeping the files that are replaced", KEEP_ORIGINALS, unit, *others)
