"""Reads the options that a stopped member has logged at its last start."""

import json
import re
from contextlib import suppress
from typing import NamedTuple

from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.etcd_options import BY_NAME
from etcdpilot.model.state.installed import LogSource, MachineAccess
from etcdpilot.observing.starts.log_endings import OF_REQUEST
from etcdpilot.observing.starts.units import VARIABLE
from etcdpilot.rendering.process_options import environment_options, flag_options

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
