"""Describes members of which no manager's file tells: from their process, script or log."""

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import replace
from typing import NamedTuple

from etcdpilot.hosts.scripts.programs import NOT_OF_ROOT
from etcdpilot.model.advice import Command, Placeholder, Remedy, Word
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.etcd_options import BY_NAME
from etcdpilot.model.spec.managers import Manager
from etcdpilot.model.spec.other_managers import Unmanaged
from etcdpilot.model.state.installed import InstalledMember, LogSource, MachineAccess
from etcdpilot.model.state.observation import Process
from etcdpilot.observing.installed.etcd_processes import options_of_process
from etcdpilot.observing.installed.launches import UNKNOWN, Launch, last_start, launched
from etcdpilot.observing.installed.machine_files import absolute, text_or_nothing, user_name
from etcdpilot.observing.installed.wrappers import unwrap
from etcdpilot.rendering.process_options import (
    configured_options,
    environment_options,
    flag_options,
)

MAIN_PROCESS = 'systemctl show -p MainPID -p Transient -- "$1" 2>/dev/null || :'
OWNERS = 'stat -c %u -- "$@" 2>/dev/null || :'
MOST_LOGS = 8

DATA_PLACES = ("/", "/root", "/opt", "/opt/etcd", "/data", "/srv", "/var/lib", "/var/lib/etcd")
# Prints data directories, logs and start scripts. The shallow search ends in time.
SEARCH_DATA = r"""
disks=$(findmnt -rn -o TARGET -t ext2,ext3,ext4,xfs,btrfs,zfs,f2fs | grep -vE '^/(run/|var/lib/(docker|kubelet)|$)')
for depth in 5 8; do
    # shellcheck disable=SC2086 # a list, in which findmnt has escaped spaces
    timeout 3 find / $disks -xdev -maxdepth "$depth" \( -path '/usr/*' ! -path '/usr/local*' -o -name '.?*' \
        -o -path '/var/lib/container*' -o -name overlay2 -o -path /var/log/pods \) -prune \
        -o -type d -path '*/member/wal' -printf 'data %U %h\0' \
        -o -type f \( -name nohup.out -o -path '*etcd*.log' -o -path '*etcd*.out' \) ! -perm -002 \
        -printf 'log %Ts %U %p\0' \
        -o -type f \( -name '*.sh' -o -name rc.local -o -path '*etcd*' -perm -100 \) ! -perm -002 -size -64 \
        -exec grep -lIE -Z '(nohup|setsid) .*(etcd|ETCD)|etcd .*& *$' {} + || [ $? != 124 ] || break
done 2>/dev/null
exit 0
"""


def of_process(machine: MachineAccess, process: Process) -> InstalledMember:
    """Name no `program` for another user's process: root must never run it."""
    options = options_of_process(machine, process)
    member = InstalledMember(
        f"process {process.pid}",
        {name: value for name, value in options.items() if name in BY_NAME},
        Unmanaged(),
        LogSource(file=process.output),
        machine,
        user=user_name(machine, process.uid),
        program="" if process.uid else process.executable,
        directory=process.directory,
        process=process,
        has_unknown_options="config-file" in options,
    )
    if member.has_unknown_options:
        options = {**member.options, "data-dir": process.data}
        member = replace(member, options=options, is_data_guessed=not process.data)
    if is_main_process(machine, process):
        manager = Manager(process.unit.removesuffix(".service"))
        log = replace(member.log, unit=process.unit)
        return replace(member, where=process.unit, manager=manager, log=log)
    given = environment_options(dict(process.environment)) | flag_options(process.arguments)
    start = start_command(member, process.executable, given)
    return replace(member, manager=Unmanaged(pid=process.pid, command=start))


def is_main_process(machine: MachineAccess, process: Process) -> bool:
    """systemd counts a process that was started by hand to the service of sshd or of cron. A unit
    of `systemd-run` does not count either: its stop deletes it, so nothing could start it again."""
    if process.unit in ("", "ssh.service", "sshd.service", "rc-local.service"):
        return False
    with suppress(HostFailed):
        shown = machine.ask("asking systemd", MAIN_PROCESS, process.unit)
        return b"MainPID=%d" % process.pid in shown.split() and b"Transient=yes" not in shown
    return False


def start_command(member: InstalledMember, program: str, options: Mapping[str, str]) -> Command:
    """Start it as before, but never as a new cluster. Only its own user opens its log."""
    flags: list[Word] = []
    for name, value in options.items():
        if name in BY_NAME and name != "force-new-cluster":
            is_secret = BY_NAME[name].secret or "@" in value
            flags += [f"--{name}", Placeholder("VALUE")] if is_secret else [f"--{name}={value}"]
    log = member.log.file if not member.log.file.startswith("/proc/") else ""
    start = Command.shell("cd {} && setsid -f {} {}", member.directory, program, flags)
    start = start.plus("</dev/null >> {} 2>&1", log or "etcd.log")
    if member.user:
        return Command.shell("runuser -u {} -- sh -c {}", member.user, start.line())
    return start


def stopped_by_hand(machine: MachineAccess) -> list[InstalledMember]:
    """A script has the options of the next start, so it counts before the log of the last one."""
    traces = search_disks(machine)
    scripted = [
        x for path in sorted(traces.scripts)[:MOST_LOGS] for x in of_script(machine, path, traces)
    ]
    logged = list(of_logs(machine, traces))
    if len(scripted) == 1 and all(each.log == scripted[0].log for each in logged):
        return scripted
    return logged


def of_script(machine: MachineAccess, path: str, traces: DiskTraces) -> Iterator[InstalledMember]:
    """Yield the member that it leaves behind, if its log shows that the script was ever run."""
    launch = unwrap(machine, Launch(("sh", path), {}, UNKNOWN))
    if launch is None or launch.runs_container:
        return
    bare = InstalledMember(path, {}, Unmanaged(), LogSource(), machine)
    member = launched(bare, replace(launch, output=launch.output or "nohup.out"))
    if member.is_data_guessed or member.has_unknown_options:
        return
    scripts = [each.path for each in launch.files]
    owners = machine.ask("reading owners", OWNERS, member.log.file, *scripts).split()
    if len(owners) <= len(scripts):
        return
    uid, *of_scripts = map(int, owners)  # the owner of the log has run it, and shall do so again
    if uid == 0:
        is_trusted = not machine.ask("checking owners", NOT_OF_ROOT, *scripts)
    else:
        is_trusted = {*of_scripts} <= {0, uid} and traces.data.get(member.data, uid) == uid
    if is_trusted:
        user = user_name(machine, uid)
        runner = ["runuser", "-u", user, "--"] if uid else []
        start = Command.shell("setsid -w {} bash {}", runner, path, remark="# read it first")
        manager = Unmanaged(command=start, has_script=True)
        yield replace(member, manager=manager, user=user or member.user, program="")


def of_logs(machine: MachineAccess, traces: DiskTraces) -> Iterator[InstalledMember]:
    """Yield the members whose log names a data directory on this host, with the same owner."""
    unclaimed = dict(traces.data)
    for path, uid in traces.logs[: MOST_LOGS if unclaimed else 0]:
        given, words = last_start(machine, LogSource(file=path))
        owned = [each for each, owner in unclaimed.items() if uid in (0, owner)]
        directory = working_directory(given.get("data-dir", ""), path, owned)
        if not directory:
            continue
        options, is_complete = given, bool(words) or "listen-client-urls" in given
        if config := given.get("config-file"):
            configured = configured_options(text_or_nothing(machine, absolute(directory, config)))
            options, is_complete = configured | {"data-dir": given["data-dir"]}, bool(configured)
        member = InstalledMember(
            f"last start in {path}",
            options,
            Unmanaged(),
            LogSource(file=path),
            machine,
            user=user_name(machine, unclaimed.pop(absolute(directory, given["data-dir"]))),
            directory=directory,
            has_unknown_options=not is_complete,
        )
        is_faithful = words and all(each.isascii() for each in words)  # no dash of a web page
        start = start_command(member, words[0], given) if is_faithful else None
        yield replace(member, manager=Unmanaged(command=start))


def working_directory(data: str, log: str, folders: Sequence[str]) -> str:
    """Return the directory from which `data` leads to one of the folders; empty if that is open."""
    beside = posixpath.dirname(log)
    if data and absolute(beside, data) in folders:
        return beside
    ending = "/" + posixpath.normpath(data)
    fitting = [each.removesuffix(ending) or "/" for each in folders if each.endswith(ending)]
    return fitting[0] if len(fitting) == 1 else ""


class DiskTraces(NamedTuple):
    data: dict[str, int]  # directories, and their owners
    logs: list[tuple[str, int]]  # the same for files; the newest comes first
    scripts: set[str]


def search_disks(machine: MachineAccess) -> DiskTraces:
    traces = DiskTraces({}, [], set())
    with suppress(HostFailed, ValueError):
        printed = machine.ask("looking for data of etcd", SEARCH_DATA).decode(errors="replace")
        for entry in sorted(set(printed.split("\0")), reverse=True):
            if entry.startswith("data "):
                _, uid, member = entry.split(" ", 2)
                traces.data[posixpath.dirname(member)] = int(uid)
            elif entry.startswith("log "):
                _, _, uid, path = entry.split(" ", 3)
                traces.logs.append((path, int(uid)))
            elif entry:
                traces.scripts.add(entry)
    return traces


def in_usual_places(machine: MachineAccess, folders: tuple[str, ...]) -> list[str]:
    """Without options, etcd writes ./default.etcd."""
    homes = (f"/home/{name}" for name in sorted(machine.names("/home"))[:20])
    candidates = (
        posixpath.join(folder, name)
        for folder in dict.fromkeys((*folders, *DATA_PLACES, *homes))
        for name in sorted(machine.names(folder))[:500]
        if "etcd" in folder + name or name == "data" or folder in folders
    )
    return [each for each in candidates if machine.names(f"{each}/member/wal")]


def stray_data_advice(machine: MachineAccess, *folders: str) -> Remedy:
    """Return nothing if there is no such data. Only a host that the user has named is searched."""
    paths = (
        [*search_disks(machine).data] if machine.is_remote else in_usual_places(machine, folders)
    )
    if not paths:
        return Remedy()
    return Remedy(
        f"There is data of etcd on {machine.name}, but no service for it. An etcd with another data directory starts empty.",
        "There may be more, and this may be an old copy. See when it was last written:",
        Command.shell("ls -l {}", [f"{each}/member/wal" for each in paths]),
        "Unless it runs, or belongs to a container, start it with its former options and the right directory:",
        Command.shell("etcd --data-dir DIR"),
    )
