"""Gives files a stamp that proves later that they are unchanged.

A stamp consists of the device, the inode, the size, the mtime and the ctime. No program can set
the ctime. But two writes within one tick of the file system's clock leave the same one. So a file
gets a stamp only once it has been left alone for two seconds, by the clock of its own host.
"""

from collections.abc import Iterable, Mapping
from copy import replace

from etcdpilot.model.reports.starts import ListedFile

QUIET_SECONDS = 2
DATA_FILES = ("/db", ".snap", ".snap.db", ".wal")

# stamps FILE...: prints pairs for `with_stamps`. If its tools fail, there are no stamps.
STAMPS = r"""
stamps() {
    printf '%s\0' now "$(date +%s)" stamps "$(stat -L -c '%Z %s %d:%i:%.9Y:%.9Z %n' -- "$@")"
} 2>/dev/null
"""


def with_stamps(
    files: Iterable[ListedFile], said: Mapping[str, list[str]]
) -> tuple[ListedFile, ...]:
    """Add the stamps that a script has printed."""
    stamps = {}
    try:
        now = int("".join(said["now"]))
        for line in "".join(said["stamps"]).splitlines():
            changed, size, stamp, path = line.split(" ", 3)
            if now - int(changed) > QUIET_SECONDS:
                stamps[path, int(size)] = f"{size}:{stamp}"
    except ValueError:
        return tuple(files)
    return tuple(replace(each, stamp=stamps.get((each.path, each.size), "")) for each in files)


def are_same(before: Iterable[ListedFile], now: Iterable[ListedFile]) -> bool:
    """Tell whether the stamps prove that no file of etcd has changed, come or gone."""
    stamps = stamps_of(before)
    return all(stamps.values()) and stamps == stamps_of(now)


def stamps_of(files: Iterable[ListedFile]) -> dict[str, str]:
    return {each.path: each.stamp for each in files if each.path.endswith(DATA_FILES)}
