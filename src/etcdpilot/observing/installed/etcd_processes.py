"""Reads the processes of etcd in /proc: their options, data and log, and who starts them."""

import posixpath
import re
from collections.abc import Iterator
from contextlib import suppress
from copy import replace

from etcdpilot.hosts.foreign.this_machine import ANCESTORS, ETCD_NAME, VARIABLES
from etcdpilot.model.state.installed import MachineAccess
from etcdpilot.model.state.observation import Process
from etcdpilot.observing.installed.machine_files import absolute, text_of, text_or_nothing

NO_MEMBER = frozenset({"gateway", "grpc-proxy", "--version", "-version", "--help", "-h"})
SHELL = re.compile(r"(ba|da|a|k|z)?sh")
BETWEEN = re.compile(rf"{SHELL.pattern}|.*\.sh|sudo|su|runuser|timeout|flock")
# These start etcd for a person. Any other program, such as a test, starts it for itself.
LAUNCHERS = re.compile(
    r"systemd|sshd.*|login|tmux.*|screen|crond?|supervisord|runsv|s6-supervise|supervise.*"
)
OF_LOCAL_MEMBER = frozenset({"etcdpilot.json", "guard.sh"})
DELETED = " (deleted)"


def running_etcds(machine: MachineAccess, *, in_containers: bool = False) -> Iterator[Process]:
    """Yield those of the host itself, or else those in containers."""
    for pid, is_contained in machine.processes().items():
        if is_contained == in_containers:
            with suppress(OSError, ValueError):  # it has ended, or this user may not look at it
                if process := read_process(machine, pid):
                    yield process


def has_supervisord(machine: MachineAccess) -> bool:
    own = (pid for pid, is_contained in machine.processes().items() if not is_contained)
    return any("(supervisord)" in text_or_nothing(machine, f"/proc/{pid}/stat") for pid in own)


def read_process(machine: MachineAccess, pid: int) -> Process | None:
    """Return None unless it is a member. Any user can start `su` under the name etcd, and it then
    runs as root. So the name of its file counts, and all its user IDs must agree."""
    folder = f"/proc/{pid}"
    links = machine.links(folder)
    executable = links.get("exe", "").removesuffix(DELETED)
    if not posixpath.basename(executable).startswith("etcd"):
        return None
    unit = unit_in(text_of(machine, f"{folder}/cgroup"))
    if not (machine.is_remote or is_named_after_etcd(unit) or is_of_operator(machine, pid)):
        return None
    _, *arguments = words_in(machine, f"{folder}/cmdline")
    if NO_MEMBER.intersection(arguments):
        return None
    variables = (x for x in words_in(machine, f"{folder}/environ") if re.match(VARIABLES, x))
    opened = machine.links(f"{folder}/fd")
    database = next((x for x in opened.values() if x.endswith("/member/snap/db")), "")
    output = opened.get("2", "")
    return Process(
        pid,
        executable,
        tuple(arguments),
        tuple(each.partition("=")[::2] for each in variables),
        directory=links.get("cwd", "").removesuffix(DELETED),
        uid=uid_of(machine, pid),
        unit=unit,
        data=database.removesuffix("/member/snap/db"),
        output=log_file(f"{folder}/fd/2" if output.endswith(DELETED) else output),
    )


def unit_in(cgroups: str) -> str:
    """Return its system service. Below user@.service, that user chooses the names."""
    path = "".join(re.findall(r"(?m)^\d+:(?:name=systemd)?:(.*)", cgroups))
    services = [each for each in path.split("/") if each.endswith(".service")]
    return "" if "/user@" in path else "".join(services[-1:])


def is_named_after_etcd(name: str) -> bool:
    """Leave out the tools around it, which may run one for a moment to test a backup."""
    return "etcd" in name and not re.search("pilot|backup|restore|snapshot|defrag|exporter", name)


def is_of_operator(machine: MachineAccess, pid: int) -> bool:
    """Tell whether a process on this machine may be meant by a command that names no cluster. The
    members of `up` belong to their cluster file, and those of a test to that test."""
    starter, name = starter_of(machine, pid)
    if starter > 1 and not LAUNCHERS.fullmatch(name):
        return False
    folder = f"/proc/{pid}"
    is_near = machine.links(f"{folder}/ns").get("net") == machine.links("/proc/self/ns").get("net")
    is_left_over = machine.links(folder).get("cwd", "").endswith(DELETED)
    return is_near and not (is_left_over or OF_LOCAL_MEMBER & machine.names(f"{folder}/cwd"))


def starter_of(machine: MachineAccess, pid: int) -> tuple[int, str]:
    """Return the ID and the name of its nearest ancestor that is no shell."""
    name, parent = name_and_parent(machine, pid)
    for _ in range(ANCESTORS):
        pid = parent
        if pid <= 1:
            return pid, "init"
        name, parent = name_and_parent(machine, pid)
        if not BETWEEN.fullmatch(name):
            break
    return pid, name


def name_and_parent(machine: MachineAccess, pid: int) -> tuple[str, int]:
    head, _, tail = text_of(machine, f"/proc/{pid}/stat").rpartition(") ")
    _, parent, *_ = tail.split()
    return head.partition("(")[2], int(parent)


def uid_of(machine: MachineAccess, pid: int) -> int:
    """Raise ValueError for a program that has got another user by its setuid bit."""
    lines = re.findall(r"(?m)^Uid:(.*)", text_of(machine, f"/proc/{pid}/status"))
    (uid,) = set("".join(lines).split())
    return int(uid)


def words_in(machine: MachineAccess, path: str) -> list[str]:
    return machine.read(path).decode(errors="replace").split("\0")[:-1]


def log_file(output: str) -> str:
    """Return nothing for a pipe, a socket or a terminal."""
    return output if output.startswith("/") and not output.startswith("/dev/") else ""


def is_etcd(program: str) -> bool:
    return bool(re.fullmatch(ETCD_NAME, posixpath.basename(program)))


def options_of_process(machine: MachineAccess, process: Process) -> dict[str, str]:
    """Return its options. They have `config-file` only if that file cannot be read."""
    from etcdpilot.rendering.process_options import running_options

    options = running_options(process)
    if file := options.get("config-file"):
        root = f"/proc/{process.pid}/root" if machine.processes().get(process.pid) else ""
        config = text_or_nothing(machine, root + absolute(process.directory, file))
        return running_options(replace(process, config=config))
    return options
