"""The options with which a systemd unit starts etcd."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress

from etcdpilot.rendering.running import configured_options, environment_options, flag_options

# Returns the text of a file on the machine of the unit, or raises FileNotFoundError.
Read = Callable[[str], str]


def unit_options(unit: str, read: Read) -> dict[str, str]:
    """`unit`: with its drop-ins. etcd reads nothing else if it has a configuration file."""
    environment = dict(unit_environment(unit, read))
    words = shlex.split(expanded(start_command(unit), environment))
    found = environment_options(environment) | flag_options(tuple(words[1:]))
    if file := found.get("config-file"):
        with suppress(FileNotFoundError):
            return configured_options(read(file))
    return found


def start_command(unit: str) -> str:
    return next(reversed(values(unit, "ExecStart")), "")


def unit_environment(unit: str, read: Read) -> Iterator[tuple[str, str]]:
    for line in values(unit, "Environment"):
        yield from (word.partition("=")[::2] for word in shlex.split(line) if "=" in word)
    for name in filter(None, values(unit, "EnvironmentFile")):
        with suppress(FileNotFoundError):
            text = read(name.lstrip("-"))
            for found in re.finditer(r"^\s*(\w+)=(.*?)\s*$", text, re.MULTILINE):
                yield found[1], found[2].strip("\"'")


def values(unit: str, name: str) -> list[str]:
    return re.findall(rf"^\s*{name}=(.*)$", unit.replace("\\\n", " "), re.MULTILINE)


def expanded(text: str, environment: Mapping[str, str]) -> str:
    return re.sub(r"\$\{?(\w+)\}?", lambda found: environment.get(found[1], ""), text)
