"""What a manager runs, as its files say, and the member that follows from it."""

import json
import posixpath
import re
from collections.abc import Mapping
from contextlib import suppress
from copy import replace
from dataclasses import dataclass, field
from itertools import pairwise
from typing import NamedTuple

from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.etcd_options import BY_NAME
from etcdpilot.model.state.installed import (
    FileRole,
    InstalledMember,
    LogSource,
    MachineAccess,
    StartFile,
)
from etcdpilot.observing.installed.etcd_processes import is_etcd, log_file, options_of_process
from etcdpilot.observing.installed.machine_files import absolute, start_file
from etcdpilot.observing.starts.log_endings import OF_REQUEST
from etcdpilot.observing.starts.unit_properties import VARIABLE
from etcdpilot.rendering.process_options import (
    configured_options,
    environment_options,
    flag_options,
)

UNKNOWN = "\ufffc"  # in a value, for a part that only running the script would tell
ENGINES = ("docker", "podman", "nerdctl", "ctr", "rkt")
OF_CLIENTS = ("ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY")

# $1 a file, or else $2 a unit. The start may be months ago, so the log is read backwards.
START_LINES = r"""
if [ -n "$1" ]; then
    [ ! -f "$1" ] || timeout 10 tac -- "$1"
else
    timeout 10 journalctl -q --no-pager -r -a -o cat -u "$2"
fi 2>/dev/null | grep -a -m 200 -E \
    'used environment variable|"Running: "|"starting an etcd server"|etcd Version: |(name|dir|URLs) = ' | tac
"""
OF_3_4 = {
    "name": "name",
    "data dir": "data-dir",
    "dedicated WAL dir": "wal-dir",
    "advertise client URLs": "advertise-client-urls",
    "initial advertise peer URLs": "initial-advertise-peer-urls",
}
SETTING = re.compile(rf"(?:^|\| (?:embed|etcdserver): )({'|'.join(OF_3_4)}) = (.+)")
SUMMARY = (*OF_3_4.values(), "listen-client-urls", "listen-peer-urls")


@dataclass(frozen=True, slots=True)
class Launch:
    """Holds a command with what it inherits."""

    words: tuple[str, ...] = field(repr=False)
    environment: Mapping[str, str] = field(repr=False)
    directory: str = "/"
    wrapper: str = ""  # the script that has the command, or else the shell
    files: tuple[StartFile, ...] = ()  # the scripts, and what they read
    output: str = ""  # to which a script redirects the log
    user: str = ""  # to whom a script switches
    is_complete: bool = True  # False: it may get options of which nothing is known
    is_in_background: bool = False

    @property
    def runs_container(self) -> bool:
        return posixpath.basename(self.words[0]) in ENGINES

    @property
    def options(self) -> dict[str, str]:
        start = 0
        if self.runs_container:  # the flags before etcd are those of the engine
            pairs = enumerate(pairwise(self.words), 1)
            start = next((n for n, (x, word) in pairs if is_etcd(word) and x[:1] != "-"), 0)
        return environment_options(self.environment) | flag_options(self.words[start + 1 :])


def launched(member: InstalledMember, launch: Launch) -> InstalledMember:
    """Complete a member that has only its manager's facts. Raises OSError for a closed file."""
    process = member.process
    directory = process.directory if process and UNKNOWN in launch.directory else launch.directory
    options, files, is_complete = launch.options, launch.files, launch.is_complete
    if options.get("config-file"):
        path = absolute(directory, options["config-file"])
        is_complete &= UNKNOWN not in path
        with suppress(FileNotFoundError):
            files += (start_file(member.machine, path, FileRole.CONFIG),)
            options, is_complete = configured_options(files[-1].text), True
    output = launch.output and absolute(directory, launch.output)
    if process and launch.wrapper:
        output = process.output
    program = known(launch.words[0])
    member = replace(
        member,
        options={name: value for name, value in options.items() if UNKNOWN not in name + value},
        log=replace(member.log, file=log_file(known(output)) or member.log.file),
        variables={name: known(launch.environment.get(name, "")) for name in OF_CLIENTS},
        user=known(launch.user) or member.user,
        program=known(absolute(directory, program)) if "/" in program else program,
        wrapper=launch.wrapper,
        directory=known(directory) or "/",
        files=(*member.files, *files),
    )
    unknown = (options.keys() - member.options.keys()) & BY_NAME.keys()
    if (unknown or not is_complete) and not launch.runs_container:
        member = with_observed_options(member, unknown if is_complete else None)
    # A flag whose value is missing counts as `true`, and only systemd knows some specifiers.
    data = member.options.get("data-dir", member.options.get("name", ""))
    is_named = data not in ("", "true") and "%" not in data and not launch.runs_container
    is_named &= data.startswith("/") or UNKNOWN not in directory
    if member.has_unknown_options and "data-dir" not in member.options:
        is_named = False
    is_open = process is not None and process.data == posixpath.normpath(member.data)
    return replace(member, is_data_guessed=not is_open and (member.is_data_guessed or not is_named))


def with_observed_options(member: InstalledMember, unknown: set[str] | None) -> InstalledMember:
    """Take the `unknown` options, or all, from its process or from the log of its last start."""

    if member.process:
        observed = options_of_process(member.machine, member.process)
    else:
        observed = last_start(member.machine, member.log).options
    wanted = BY_NAME.keys() if unknown is None else unknown
    return replace(
        member,
        options={**member.options, **{x: value for x, value in observed.items() if x in wanted}},
        has_unknown_options=unknown is None or not unknown <= observed.keys(),
        is_data_guessed=member.is_data_guessed or (unknown is None and "data-dir" not in observed),
    )


def known(value: str) -> str:
    return "" if UNKNOWN in value else value


class LoggedStart(NamedTuple):
    options: dict[str, str]
    words: list[str]  # its command; etcd logs it since 3.5


def last_start(machine: MachineAccess, log: LogSource) -> LoggedStart:
    printed = b""
    if log.file or log.unit:
        with suppress(HostFailed):
            printed = machine.ask("reading the log of etcd", START_LINES, log.file, log.unit)
    return parse_last_start(printed.decode(errors="replace"))


def parse_last_start(text: str) -> LoggedStart:
    """Each start logs its variables, then its command or its release, then some of its settings."""
    start = LoggedStart({}, [])
    variables: dict[str, str] = {}
    for line in (each for each in text.split("\n") if not OF_REQUEST.search(each)):
        with suppress(ValueError, KeyError, TypeError):
            fields = json.loads(line) if line.startswith("{") else {}
            is_summary = fields.get("msg") == "starting an etcd server"
            is_first = fields.get("msg") == "Running: " or "etcd Version: " in line
            if is_first or (is_summary and not start.words):
                words = [str(each) for each in fields.get("args", ())]
                options = environment_options(variables) | flag_options(tuple(words[1:]))
                start, variables = LoggedStart(options, words), {}
            if is_summary:
                for name in filter(fields.get, SUMMARY):
                    value = fields[name]
                    start.options[name] = value if isinstance(value, str) else ",".join(value)
            elif variable := VARIABLE.search(line):
                variables[variable[1]] = json.loads(f'"{variable[2]}"')
            elif setting := SETTING.search(line):
                start.options[OF_3_4[setting[1]]] = setting[2]
    return start._replace(options={x: y for x, y in start.options.items() if x in BY_NAME})
