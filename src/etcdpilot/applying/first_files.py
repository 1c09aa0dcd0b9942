"""Prepares a host for a new unit: keeps the files of others that it replaces, and makes sure that
the service will reach its own."""

import posixpath

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.new_services import service_problem
from etcdpilot.hosts.service_trial import CLOSED_DIRECTORIES
from etcdpilot.hosts.write import KEEP_ORIGINALS
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.files import FileToWrite
from etcdpilot.platforms.registry import platform_of
from etcdpilot.rendering.guard import guard_path


async def before_new_unit(name: str, files: list[FileToWrite], context: StepContext) -> None:
    """Do nothing unless the member's unit is among the files."""
    member = context.wanted.machine(name)
    unit = platform_of(context.wanted).unit_file(member)
    paths = [file.path for file in files]
    if unit not in paths:
        return
    await require_open_directories(name, context)
    if context.wanted.adopted is not None:
        others = (path for path in paths if path not in (unit, member.paths.marker))
        shell = (await context.hosts.ssh(name)).shell
        await shell.run("keeping the files that are replaced", KEEP_ORIGINALS, unit, *others)


async def require_open_directories(name: str, context: StepContext) -> None:
    """Raise HostFailed for one such as /etc/etcd that root has created with umask 077. A group or
    an ACL may open it, so the modes only select the hosts on which the service is tried."""
    member = context.wanted.machine(name)
    paths = [guard_path(member), f"{member.paths.bin}/etcd", member.paths.data]
    if context.wanted.encrypted:
        paths.append(context.wanted.certificate_paths(member).server_key)
    user, shell = member.service.user, (await context.hosts.ssh(name)).shell
    words = (CLOSED_DIRECTORIES, user, *map(posixpath.dirname, paths))
    printed = await shell.run("reading the modes of its directories", *words, changes=False)
    closed = []
    for path in sorted(set(printed.decode(errors="replace").splitlines())):
        if await service_problem(name, [("reach", f"{path}/.")], context) == f"enter {path}":
            closed.append(path)
    if closed:
        raise HostFailed(
            name,
            f"The service of {name} could not enter {listed(tuple(closed))} on {member.host}.",
            why=f"It runs as {user}, who has no permission for that.",
            remedy=Remedy(
                f"Choose other paths in the cluster file, or run this as root on {member.host}:",
                Command.shell("chmod o+x {}", closed),
                "Then run the same command again.",
            ),
        )
