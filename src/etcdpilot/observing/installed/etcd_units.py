"""The options with which a systemd unit starts etcd."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from fnmatch import fnmatchcase

from etcdpilot.libs.systemd_files import ServiceUnit, file_variables, without_continued_comments
from etcdpilot.rendering.process_options import (
    configured_options,
    environment_options,
    flag_options,
)

# Returns the text of a file on the machine of the unit, or raises FileNotFoundError.
Read = Callable[[str], str]
LIBRARY_FOLDERS = ("/usr/lib/systemd", "/usr/lib64/systemd", "/usr/lib/*-linux-*/systemd")


def unit_options(unit: ServiceUnit, environment: Mapping[str, str], read: Read) -> dict[str, str]:
    """Return the options in force. etcd reads nothing else if it has a configuration file."""
    arguments = tuple(unit.command(environment)[1:])
    options = environment_options(environment) | flag_options(arguments)
    if file := options.get("config-file"):
        directory = unit.setting("WorkingDirectory").removeprefix("-")
        with suppress(FileNotFoundError):
            return configured_options(read(posixpath.join("/", directory, file)))
    return options


def unit_environment(
    unit: ServiceUnit, read: Read, names_in: Callable[[str], Iterable[str]] | None = None
) -> dict[str, str]:
    """Return its variables. `names_in` lists a directory; without it, a pattern is a ValueError."""

    def matching_paths(pattern: str) -> Iterator[str]:
        if not re.search(r"(?<!\\)[*?[]", pattern):
            yield re.sub(r"\\(.)", r"\1", pattern)
            return
        if names_in is None:
            raise ValueError(f"{pattern} may stand for several files")
        parent, _, last = pattern.rpartition("/")
        for folder in matching_paths(parent):
            for name in sorted(names_in(folder)):
                if fnmatchcase(name, last) and name.startswith(".") == last.startswith("."):
                    yield f"{folder}/{name}"

    def is_before_systemd_254() -> bool:
        patterns = (f"{folder}/libsystemd-shared-*" for folder in LIBRARY_FOLDERS)
        libraries = (path for pattern in patterns for path in matching_paths(pattern))
        return all(posixpath.basename(path) < "libsystemd-shared-254" for path in libraries)

    def matching_texts(pattern: str) -> Iterator[str]:
        for path in matching_paths(pattern):
            with suppress(FileNotFoundError):
                text = read(path)
                shorter = without_continued_comments(text)
                differs = file_variables(shorter) != file_variables(text)
                yield shorter if differs and is_before_systemd_254() else text

    return unit.environment(matching_texts)
