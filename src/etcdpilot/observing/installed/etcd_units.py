"""The variables with which a systemd unit starts etcd."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress

from etcdpilot.libs.systemd_files import ServiceUnit, file_variables, without_continued_comments
from etcdpilot.observing.installed.machine_files import matching_paths

# Returns the text of a file on the machine of the unit, or raises FileNotFoundError.
Read = Callable[[str], str]
LIBRARY_FOLDERS = ("/usr/lib/systemd", "/usr/lib64/systemd", "/usr/lib/*-linux-*/systemd")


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
