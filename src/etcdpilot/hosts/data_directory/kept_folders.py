"""Lists the folders with files of etcd in and beside a data directory. Needs no GNU tools."""

import posixpath
import stat
from dataclasses import dataclass, field

from msgspec import Struct

from etcdpilot.files.scripts import script_beside
from etcdpilot.hosts.data_directory.data_state import INDEXED
from etcdpilot.hosts.scripts.script_output import pairs_in
from etcdpilot.model.reports.starts import ListedFile

# $1 the data directory, $2 that of the WAL, then the data directories of other etcds.
# `walk` takes a folder, how deep it may go, and through how many folders without a sign of etcd.
# A running etcd locks its database, and one that starts waits for this test.
SEARCH_KEPT = script_beside(__file__, "search_kept.sh")


class DiskEntry(Struct, frozen=True):
    path: str
    inode: str = ""  # with its device
    size: int = 0
    used: int = 0  # bytes on the disk
    changed: int = 0  # its ctime, which a rename sets
    written: int = 0

    @property
    def name(self) -> str:
        return posixpath.basename(self.path)

    @property
    def listed(self) -> ListedFile:
        return ListedFile(self.path, self.size, 0, "", stat.S_IFREG, self.changed)


@dataclass(slots=True)
class DiskFolder:
    path: str
    real: str = ""  # without links
    changed: int = 0
    is_closed: bool = False  # this user may not read it
    is_busy: bool = False  # an etcd runs with its database
    files: dict[str, DiskEntry] = field(default_factory=dict)

    @property
    def logs(self) -> list[DiskEntry]:
        names = (x for x in sorted(self.files) if x.endswith(".wal") and INDEXED.fullmatch(x))
        return [self.files[name] for name in names]


@dataclass(slots=True)
class DiskSurvey:
    folders: dict[str, DiskFolder] = field(default_factory=dict)
    of_others: set[str] = field(default_factory=set)  # the real paths of their `member`


def parse_survey(printed: bytes) -> DiskSurvey:
    """Parse the output of SEARCH_KEPT. Names with control characters are left out."""
    survey, folder = DiskSurvey(), DiskFolder("")
    for word, value in pairs_in(printed):
        if word == "other" and value:
            survey.of_others.add(value)
        elif word == "folder":
            folder = DiskFolder(value, value)
            if value.isprintable():
                survey.folders.setdefault(value, folder)
        elif word == "real":
            folder.real = value or folder.path
        elif word == "files":
            add_entries(folder, value)
        folder.is_closed |= word == "closed"
        folder.is_busy |= word == "busy"
    return survey


def add_entries(folder: DiskFolder, lines: str) -> None:
    for line in lines.split("\n"):
        words = line.split(" ", 5)
        if len(words) < 6 or not all(x.isdecimal() for x in words[1:5]) or not line.isprintable():
            continue
        size, blocks, changed, written = map(int, words[1:5])
        entry = DiskEntry(words[5], words[0], size, blocks * 512, changed, written)
        if not entry.name:
            folder.changed = changed
        elif entry.path == f"{folder.path}/{entry.name}":
            folder.files[entry.name] = entry
