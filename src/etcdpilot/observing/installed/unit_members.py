"""Finds the member that a systemd unit starts: directly, or through shells and scripts."""

import posixpath
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from copy import replace

from etcdpilot.libs.systemd_files import ServiceUnit, file_variables, without_continued_comments
from etcdpilot.model.spec.managers import Manager
from etcdpilot.model.state.installed import FileRole, InstalledMember, LogSource, MachineAccess
from etcdpilot.model.state.observation import Process
from etcdpilot.observing.installed.etcd_processes import SHELL, is_etcd, is_named_after_etcd
from etcdpilot.observing.installed.launches import UNKNOWN, Launch, launched
from etcdpilot.observing.installed.machine_files import matching_paths, start_file, text_or_nothing
from etcdpilot.observing.installed.wrappers import unwrap

STARTS_ETCD = re.compile(r'/etcd([-.]?v?\d[^/" ]*)?(["\s]|$)')
NAMED_AS_MEMBER = re.compile(r"etcd([-_@.]?(server|member|node)?\d*|@.+)\.service")

# Returns the text of a file on the machine of the unit, or raises FileNotFoundError.
Read = Callable[[str], str]
LIBRARY_FOLDERS = ("/usr/lib/systemd", "/usr/lib64/systemd", "/usr/lib/*-linux-*/systemd")


def of_unit(
    machine: MachineAccess, name: str, unit: ServiceUnit, running: Sequence[Process]
) -> Iterator[InstalledMember]:
    """Yield its member, if stopping the unit stops one etcd and no other service."""
    own = [each for each in running if each.unit == name]
    command = unit.command({})
    stays = unit.setting("Type") != "oneshot" or unit.setting("RemainAfterExit") in ("yes", "true")
    is_script = SHELL.fullmatch(re.split("[/.]", command[0])[-1])
    may_start = (
        own or is_script or is_named_after_etcd(name + command[0]) or any(map(is_etcd, command))
    )
    if not (stays and may_start) or len({each.data for each in own} - {""}) > 1:
        return
    output = unit.setting("StandardError").replace("inherit", "") or unit.setting("StandardOutput")
    kind, _, file = output.partition(":")
    log = LogSource(unit=name, file=file if kind in ("append", "file", "truncate") else "")
    manager = Manager(name.removesuffix(".service"))
    member = InstalledMember(name, {}, manager, log, machine, process=next(iter(own), None))
    try:
        yield from with_start(member, unit)
    except PermissionError:
        if any(map(STARTS_ETCD.search, command)) or NAMED_AS_MEMBER.fullmatch(name):
            yield replace(member, is_hidden=True, is_data_guessed=True)
    except OSError, ValueError:
        return


def with_start(member: InstalledMember, unit: ServiceUnit) -> Iterator[InstalledMember]:
    machine, name = member.machine, member.where
    outer = unit_launch(machine, unit)
    launch = inner_launch(member, outer) or opaque_launch(member, outer)
    is_shared = launch and launch.is_in_background and "etcd" not in name  # such as rc-local
    if launch is None or is_shared:
        return
    if unit.setting("Type") == "oneshot" and not (launch.is_in_background or member.process):
        return
    unset = tuple(sorted(unit.used_variables - outer.environment.keys()))
    member = launched(replace(member, user=unit.setting("User"), unset_variables=unset), launch)
    bound = tuple(each.split(":")[1] for each in unit.words("BindPaths") if ":" in each)
    if unit.setting("RootImage") or unit.setting("RootDirectory") or member.data.startswith(bound):
        member = replace(member, is_data_guessed=True)
    yield member


def unit_launch(machine: MachineAccess, unit: ServiceUnit) -> Launch:
    """Return the command that systemd runs."""
    files = {path: start_file(machine, path, FileRole.UNIT) for path in unit.paths}

    def read(path: str) -> str:
        files[path] = start_file(machine, path, FileRole.ENVIRONMENT)
        return machine.read(path).decode(errors="replace")

    machine.expect(unit.environment_files)
    variables = unit_environment(unit, read, machine.names)
    directory = unit.setting("WorkingDirectory").removeprefix("-") or "/"
    directory = directory if directory.startswith("/") else UNKNOWN
    return Launch(tuple(unit.command(variables)), variables, directory, files=tuple(files.values()))


def inner_launch(member: InstalledMember, outer: Launch) -> Launch | None:
    """Return the start of etcd that the files show. Most units need no reader of scripts."""
    binary = ""
    if member.process:  # as it was called, which may be through a link
        called = text_or_nothing(member.machine, f"/proc/{member.process.pid}/cmdline")
        binary = called.partition("\0")[0]
    if binary and binary == outer.words[0]:
        return outer
    if outer.runs_container:
        return outer if any(map(STARTS_ETCD.search, outer.words)) else None
    return unwrap(member.machine, outer, binary)


def opaque_launch(member: InstalledMember, outer: Launch) -> Launch | None:
    """Return a start with unknown options, if there are other signs that this command runs etcd."""
    program = outer.words[0]
    if is_etcd(program) and not text_or_nothing(member.machine, program).startswith("#!"):
        return None  # a gateway or a proxy
    if outer.runs_container or program.endswith("compose") or not program:
        return None  # its engine knows more
    is_named = member.process and is_named_after_etcd(member.where)
    calls = (n for n, word in enumerate(outer.words) if is_etcd(word))
    start = next((n for n in calls if n == 0 or "".join(outer.words[n + 1 :])[:1] == "-"), None)
    if start is None and not (is_named or NAMED_AS_MEMBER.fullmatch(member.where)):
        return None
    flags = () if start is None else outer.words[start + 1 :]
    return replace(
        outer, words=(UNKNOWN, *flags), directory=UNKNOWN, wrapper=program, is_complete=False
    )


def unit_environment(
    unit: ServiceUnit, read: Read, names_in: Callable[[str], Iterable[str]]
) -> dict[str, str]:
    """Return its variables. `names_in` lists a directory."""

    def is_before_systemd_254() -> bool:
        patterns = (f"{folder}/libsystemd-shared-*" for folder in LIBRARY_FOLDERS)
        libraries = (path for pattern in patterns for path in matching_paths(pattern, names_in))
        return all(posixpath.basename(path) < "libsystemd-shared-254" for path in libraries)

    def matching_texts(pattern: str) -> Iterator[str]:
        for path in matching_paths(pattern, names_in):
            with suppress(FileNotFoundError):
                text = read(path)
                shorter = without_continued_comments(text)
                differs = file_variables(shorter) != file_variables(text)
                yield shorter if differs and is_before_systemd_254() else text

    return unit.environment(matching_texts)
