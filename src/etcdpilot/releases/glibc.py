"""Tells whether a host can run a build of etcd. Official archives need no glibc, packages do."""

import re
from pathlib import Path

from etcdpilot.model.errors import SpecError

Glibc = tuple[int, int]
ASK_GLIBC = "getconf GNU_LIBC_VERSION 2>/dev/null || :"
USE_ARCHIVE = "Name etcd's release archive as etcd.source.archive. It needs no glibc."
NEEDED = re.compile(rb"\0GLIBC_(\d+)\.(\d+)")  # among the names of an ELF file's dynamic section


def parse_glibc(printed: bytes) -> Glibc | None:
    found = re.match(rb"glibc (\d+)\.(\d+)", printed)
    return (int(found[1]), int(found[2])) if found else None


def needed_glibc(directory: Path) -> Glibc | None:
    """Return None for a static build."""
    needed = NEEDED.findall((directory / "etcd").read_bytes())
    return max(((int(major), int(minor)) for major, minor in needed), default=None)


def runs_with(directory: Path, glibc: Glibc | None) -> bool:
    return glibc is None or (needed_glibc(directory) or glibc) <= glibc


def require_glibc(
    directory: Path, glibc: Glibc | None, host: str, remedy: str = USE_ARCHIVE
) -> None:
    if not runs_with(directory, glibc):
        needed, has = (".".join(map(str, x or ())) for x in (needed_glibc(directory), glibc))
        raise SpecError(
            f"The etcd in {directory} does not run on {host}.",
            why=f"It needs glibc {needed}, and {host} has {has}.",
            remedy=remedy,
        )
