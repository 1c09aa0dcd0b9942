"""The releases of etcd in the directories that a user has named for an upgrade."""

import errno
import os
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from msgspec import Struct

from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.releases import KNOWN_BAD, Line
from etcdpilot.model.etcd.versions import Version
from etcdpilot.releases.local_binaries import named

IN_NAME = re.compile(r"\d+\.\d+\.\d+")


class Shelf(Struct, frozen=True):
    """`given`: as they were typed. `releases`: empty if that is the directory of only one release,
    which is checked when it is installed."""

    given: tuple[str, ...] = ()
    releases: tuple[tuple[Version, str], ...] = ()

    def newest(self, line: Line) -> Version | None:
        of_line = (each for each, _ in self.releases if each.line == line)
        usable = (each for each in of_line if not any(flaw.touches(each) for flaw in KNOWN_BAD))
        return max(usable, default=None)

    def directory_of(self, release: Version) -> str | None:
        if self.releases:
            return dict(self.releases).get(release)
        return self.given[0] if self.given else None


def shelf_of(given: Sequence[str]) -> Shelf:
    """Each directory contains etcd, or has subdirectories that do. Raises SpecError for a program
    that is not etcd, or that other users can change."""
    places = [
        place for directory in given for place in (*subdirectories(directory),) or (directory,)
    ]
    if places == [*given[:1]]:
        return Shelf(tuple(given))
    return Shelf(tuple(given), tuple((release_in(place), place) for place in places))


def subdirectories(directory: str) -> Iterator[str]:
    root = Path(directory).expanduser()
    if os.path.isfile(root / "etcd"):  # noqa: PTH113 - it raises no PermissionError
        return
    for program in sorted((*root.glob("*/etcd"), *root.glob("*/bin/etcd"))):
        if program.is_file():
            yield str(directory / program.parent.relative_to(root))


def release_in(directory: str) -> Version:
    """Programs for another architecture are known by the name of their directory, as in
    `etcd-v3.4.45-linux-arm64`. The hosts check their release."""
    try:
        return named(directory, for_hosts=True).version
    except SpecError as error:
        in_name = IN_NAME.search(Path(directory).name)
        if in_name is None or getattr(error.__cause__, "errno", None) != errno.ENOEXEC:
            raise
        return Version.parse(in_name[0])
