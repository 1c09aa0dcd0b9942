"""Finds the members that root's supervisord starts, whether they run or not."""

import configparser
import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import replace

from etcdpilot.hosts.foreign.supervisord import STATUS, with_status
from etcdpilot.hosts.scripts.programs import NOT_OF_ROOT
from etcdpilot.model.spec.other_managers import Supervisord, Unmanaged
from etcdpilot.model.state.installed import FileRole, InstalledMember, LogSource, MachineAccess
from etcdpilot.model.state.observation import Process
from etcdpilot.observing.installed.etcd_processes import log_file, starter_of, uid_of, words_in
from etcdpilot.observing.installed.launches import UNKNOWN, Launch, known, launched
from etcdpilot.observing.installed.machine_files import (
    absolute,
    host_name,
    matching_paths,
    start_file,
    text_or_nothing,
)
from etcdpilot.observing.installed.unit_members import inner_launch
from etcdpilot.rendering.process_options import flag_options

Section = Mapping[str, str]  # with the key `file` for the file that has it
NAME = "SUPERVISOR_PROCESS_NAME"
TRUE = ("true", "yes", "on", "1")


def supervised_members(
    machine: MachineAccess, running: Sequence[Process], usual: Sequence[str]
) -> Iterator[InstalledMember]:
    """Read the configurations of those that run, or else the first of the `usual` ones."""
    children = {}
    for process in running:
        with suppress(OSError, ValueError, KeyError):
            name = dict(process.environment)[NAME]
            children[starter_of(machine, process.pid)[0], name] = process
    pids = [pid for pid, is_contained in machine.processes().items() if not is_contained]
    daemons = {}
    for pid in (*pids, *(parent for parent, _ in children)):
        with suppress(OSError, ValueError):
            daemons[pid] = daemon_at(machine, pid, usual)
    for pid, daemon in daemons.items() or [(0, Supervisord(config=x)) for x in usual[:1]]:
        sections = configuration(machine, daemon.config)
        own = {name: process for (parent, name), process in children.items() if parent == pid}
        for title in (each for each in sections if each.startswith("program:")):
            with suppress(OSError, ValueError):
                yield from of_program(machine, daemon, sections, title, own)


def daemon_at(machine: MachineAccess, pid: int, usual: Sequence[str]) -> Supervisord:
    """Raise ValueError unless this process is a supervisord of root."""
    links = machine.links(f"/proc/{pid}")
    if "python" not in posixpath.basename(links.get("exe", "")) or uid_of(machine, pid):
        raise ValueError("it is not root's supervisord")
    words = words_in(machine, f"/proc/{pid}/cmdline")
    script, *_ = (each for each in words if each.endswith("supervisord"))
    flags = flag_options(tuple(words))
    config, *_ = filter(None, (flags.get("c"), flags.get("configuration"), *usual))
    folder = posixpath.dirname(script)
    folder = folder if folder.startswith("/") and folder not in ("/bin", "/usr/bin") else ""
    client = posixpath.join(folder, "supervisorctl")
    return Supervisord(config=absolute(links.get("cwd", "/"), config), client=client)


def configuration(machine: MachineAccess, path: str) -> dict[str, Section]:
    sections = sections_in(machine, path)
    folder = posixpath.dirname(path)
    patterns = expanded(sections.get("include", {}).get("files", ""), {"here": folder}).split()
    paths = [x for each in patterns for x in matching_paths(absolute(folder, each), machine.names)]
    machine.expect(paths)
    for each in paths:
        for title, section in sections_in(machine, each).items():
            sections[title] = {**sections.get(title, {}), **section}
    return sections


def sections_in(machine: MachineAccess, path: str) -> dict[str, Section]:
    parser = configparser.RawConfigParser(strict=False, inline_comment_prefixes=(";", "#"))
    try:
        parser.read_string(text_or_nothing(machine, path))
    except configparser.Error:
        return {}
    return {title: {**parser[title], "file": path} for title in parser.sections()}


def expanded(text: str, names: Mapping[str, str]) -> str:
    def value(part: re.Match[str]) -> str:
        return names.get(part[1], UNKNOWN).zfill(int(part[2] or 0)) if part[1] else "%"

    return re.sub(r"%%|%\((\w+)\)(\d{0,2})[sd]", value, text)


def of_program(
    machine: MachineAccess,
    daemon: Supervisord,
    sections: Mapping[str, Section],
    title: str,
    children: Mapping[str, Process],
) -> Iterator[InstalledMember]:
    program, file = title.removeprefix("program:"), sections[title]["file"]
    groups = (each for each in sections if program in programs_of(sections[each]))
    group = next(groups, title).partition(":")[2]
    names = {"program_name": program, "group_name": group, "process_num": "0"}
    names |= {"here": posixpath.dirname(file), "host_node_name": host_name(machine)}
    section = {key: expanded(value, names) for key, value in sections[title].items()}
    common = {key: expanded(x, names) for key, x in sections.get("supervisord", {}).items()}
    name = section.get("process_name", program)
    process, words = children.get(name), tuple(shlex.split(section.get("command", "")))
    if not (words and (process or "etcd" in title + section["command"])):
        return
    manager = replace(
        daemon,
        unit=name if name == group else f"{group}:{name}",
        autostarted=tuple(autostarted_beside(program, group, sections)),
    )
    member = InstalledMember(
        f"supervisord program {name}",
        {},
        manager,
        LogSource(file=log_of(machine, name, section, common)),
        machine,
        user=section.get("user", ""),
        files=(replace(start_file(machine, file, FileRole.SUPERVISOR), service=program),),
        process=process,
    )
    variables = variables_in(common) | variables_in(section)
    outer = Launch(words, variables, section.get("directory", UNKNOWN))
    launch = inner_launch(member, outer)
    if launch is None and (process or program == "etcd"):
        launch = Launch((UNKNOWN,), variables, UNKNOWN, words[0], is_complete=False)
    if launch is None or launch.runs_container:
        return
    # supervisorctl loads the plugins that its configuration names.
    used = {daemon.client, *(x["file"] for x in sections.values())} - {"supervisorctl"}
    if "supervisorctl" not in sections or machine.ask(
        "checking owners", NOT_OF_ROOT, *sorted(used)
    ):
        member = replace(member, manager=Unmanaged(pid=process.pid if process else 0))
    else:
        status = machine.ask("asking supervisord", STATUS, daemon.client, daemon.config)
        manager = with_status(manager, status)
        is_beside_etcd = any(each.rpartition(":")[2] in children for each in manager.running or ())
        member = replace(member, manager=replace(manager, is_beside_etcd=is_beside_etcd))
    yield launched(member, launch)


def programs_of(group: Section) -> list[str]:
    return re.findall(r"[^\s,]+", group.get("programs", ""))


def autostarted_beside(program: str, group: str, sections: Mapping[str, Section]) -> Iterator[str]:
    """Yield the other programs that start when supervisord loads this group."""
    for other in programs_of(sections.get(f"group:{group}", {})):
        autostart = sections.get(f"program:{other}", {}).get("autostart", "true")
        if other != program and autostart.lower() in TRUE:
            yield other if other == group else f"{group}:{other}"


def variables_in(section: Section) -> dict[str, str]:
    pairs = re.findall(r"""(\w+)\s*=\s*("[^"]*"|'[^']*'|[^,\s]*)""", section.get("environment", ""))
    return {name: value.strip("\"'") for name, value in pairs}


def log_of(machine: MachineAccess, name: str, section: Section, common: Section) -> str:
    is_joined = section.get("redirect_stderr", "").lower() in TRUE
    stream = "stdout" if is_joined else "stderr"
    path = section.get(f"{stream}_logfile", "AUTO")
    if path.upper() == "AUTO" and "childlogdir" in common:  # anybody could put a file into /tmp
        pattern = f"{common['childlogdir']}/{name}-{stream}---*.log"
        path = next(matching_paths(pattern, machine.names), "")
    return log_file(known(path))
