"""What a manager runs, as its files say, and the member that follows from it."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from contextlib import suppress
from copy import replace
from dataclasses import dataclass, field
from itertools import pairwise

from etcdpilot.model.etcd.etcd_options import BY_NAME
from etcdpilot.model.state.installed import FileRole, InstalledMember, StartFile
from etcdpilot.observing.installed.etcd_processes import is_etcd, log_file, options_of_process
from etcdpilot.observing.installed.machine_files import absolute, start_file
from etcdpilot.rendering.process_options import (
    configured_options,
    environment_options,
    flag_options,
)

UNKNOWN = "\ufffc"  # in a value, for a part that only running the script would tell
ENGINES = ("docker", "podman", "nerdctl", "ctr", "rkt")
OF_CLIENTS = ("ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY")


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
    from etcdpilot.observing.installed.last_starts import last_start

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
