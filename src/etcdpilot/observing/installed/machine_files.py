"""Reads text files on the machine of a member."""

import posixpath
import re
from collections.abc import Callable, Iterable, Iterator
from fnmatch import fnmatchcase

from etcdpilot.model.state.installed import FileRole, MachineAccess, StartFile

HOSTNAME = "/proc/sys/kernel/hostname"


def text_of(machine: MachineAccess, path: str) -> str:
    """As editors save it: perhaps with a byte-order mark, and with CRLF."""
    data = machine.read(posixpath.join("/", path))
    return data.decode(errors="replace").removeprefix("\ufeff").replace("\r\n", "\n")


def text_or_nothing(machine: MachineAccess, path: str) -> str:
    try:
        return text_of(machine, path)
    except OSError:
        return ""


def why_unread(machine: MachineAccess, path: str) -> OSError | None:
    try:
        machine.read(path)
    except OSError as error:
        return error
    return None


def start_file(machine: MachineAccess, path: str, role: FileRole) -> StartFile:
    return StartFile(path, role, text_of(machine, path))


def host_name(machine: MachineAccess) -> str:
    return text_or_nothing(machine, HOSTNAME).strip()


def user_name(machine: MachineAccess, uid: int) -> str:
    """Return nothing for root, and the number of a user who is not in /etc/passwd."""
    if uid == 0:
        return ""
    entry = re.search(rf"(?m)^([^:\n]+):[^:\n]*:{uid}:", text_or_nothing(machine, "/etc/passwd"))
    return entry[1] if entry else str(uid)


def absolute(directory: str, path: str) -> str:
    return posixpath.normpath(posixpath.join("/", directory, path))


def matching_paths(pattern: str, names_in: Callable[[str], Iterable[str]]) -> Iterator[str]:
    """Expand wildcards. `names_in` lists a directory."""
    if not re.search(r"(?<!\\)[*?[]", pattern):
        yield re.sub(r"\\(.)", r"\1", pattern)
        return
    parent, _, last = pattern.rpartition("/")
    for folder in matching_paths(parent, names_in):
        for name in sorted(names_in(folder)):
            if fnmatchcase(name, last) and name.startswith(".") == last.startswith("."):
                yield f"{folder}/{name}"
