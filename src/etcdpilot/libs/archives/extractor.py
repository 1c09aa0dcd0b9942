"""Takes the one snapshot or data directory from a compressed file or an archive.

Everything is read once, in pieces. A name in an archive never becomes a path: the files that are
kept get numbers, or one of the few names that etcd uses.
"""

import errno
import os
import posixpath
import re
import shutil
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path

from msgspec import Struct

from etcdpilot.libs.archives.formats import FileFormat, described, format_of, is_wrapped
from etcdpilot.libs.archives.streams import (
    DECOMPRESSORS,
    PIECE,
    ArchiveUnusable,
    Packed,
    Peeked,
    files_in_tar,
    files_in_zip,
)
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt

MOST_LAYERS = 5
MOST_NAMES = 5  # in a message
RESERVE = 128 << 20  # stays free: a member on this disk needs room for its next WAL file
ZEROS = bytes(PIECE)
INDEXED = r"[0-9a-f]{16}-[0-9a-f]{16}"
WAL_FILE = re.compile(rf"{INDEXED}\.wal")
IN_SNAP = re.compile(rf"db|{INDEXED}\.snap|[0-9a-f]{{16}}\.snap\.db")
LEFT_OVER = re.compile(r"(^|/)member/(snap|wal)/[^/]+$")  # such as db.tmp.123, from defragmenting


class Extracted(Struct, frozen=True):
    """`path`: a database file, or a data directory. `name`: of that in the archive; empty if it was
    only compressed. `layers`: from the outside."""

    path: Path
    name: str
    layers: tuple[FileFormat, ...]


def extract(path: Path, folder: Path, check: Callable[[], None] = lambda: None) -> Extracted:
    """Writes into the empty `folder`. `check` is called often, and may raise to stop this.

    Raises ArchiveDamaged, ArchiveUnusable, and OSError, also if the disk would become too full.
    """
    extraction = Extraction(folder, check)
    with path.open("rb") as file:
        stream = Peeked(file, FileFormat.OTHER, check)
        if format_of(stream.head) is FileFormat.ZIP:
            extraction.take_all(files_in_zip(file), (FileFormat.ZIP,))
        else:
            extraction.take(stream, "", 0, ())
    return extraction.result()


@dataclass
class Extraction:
    """`members`: by the name of a folder `member` in the archive. `wals`: by that of any folder
    with WAL files. `others`: the first files that are of no use: what each is, and whether it may
    hide a snapshot."""

    folder: Path
    check: Callable[[], None]
    databases: list[Extracted] = field(default_factory=list)
    members: dict[str, Extracted] = field(default_factory=dict)
    wals: dict[str, Extracted] = field(default_factory=dict)
    others: list[tuple[str, bool]] = field(default_factory=list)
    numbers: Iterator[int] = field(default_factory=count)

    def take(self, stream: Peeked, name: str, size: int, layers: tuple[FileFormat, ...]) -> None:
        """`size` is 0 if it is not known."""
        kind = format_of(stream.head)
        inner = (*layers, kind)
        if kind is FileFormat.DATABASE:
            self.take_database(Extracted(self.keep(stream, self.new_path(), size), name, layers))
        elif kind is FileFormat.OTHER:
            self.skip(name, described(stream.head), may_hide_snapshot=is_wrapped(stream.head))
        elif len(layers) >= MOST_LAYERS:
            self.skip(name, f"is packed more than {MOST_LAYERS} times")
        elif kind is FileFormat.TAR:
            self.take_all(files_in_tar(stream), inner)
            stream.drain()
        elif kind is FileFormat.ZIP:  # its list of files is at its end
            copy = self.keep(stream, self.new_path(), size)
            with copy.open("rb") as file:
                self.take_all(files_in_zip(file), inner)
            copy.unlink()
        else:
            with DECOMPRESSORS[kind](stream) as content:
                self.take(Peeked(content, kind, self.check), name, 0, inner)

    def take_all(self, files: Iterator[Packed], layers: tuple[FileFormat, ...]) -> None:
        for given, size, content in files:
            name = posixpath.normpath(given)
            if place := self.place_in_data(name, layers):
                if isinstance(content, str):
                    raise ArchiveUnusable(f"has the file {name}, which {content}")
                self.keep(Peeked(content, layers[-1], self.check), place, size)
            elif isinstance(content, str):
                self.skip(name, content, may_hide_snapshot=True)
            elif not LEFT_OVER.search(name):
                self.take(Peeked(content, layers[-1], self.check), name, size, layers)

    def place_in_data(self, name: str, layers: tuple[FileFormat, ...]) -> Path | None:
        """Where to keep it, if it is a file of a data directory. These go by their names, as in
        etcd: their content may be damaged."""
        folder, file = posixpath.split(name)
        member, last = posixpath.split(folder)
        if WAL_FILE.fullmatch(file):
            wal = self.wals.setdefault(folder, Extracted(self.new_path(), folder, layers))
            return wal.path / file
        if last == "snap" and IN_SNAP.fullmatch(file):
            data = self.members.setdefault(member, Extracted(self.new_path(), member, layers))
            return data.path / "member" / "snap" / file
        return None

    def take_database(self, database: Extracted) -> None:
        if not may_be_of_etcd(database.path):
            database.path.unlink()
            self.skip(database.name, "is a bbolt database of another program")
            return
        if self.databases:  # only its name is needed
            database.path.unlink()
        self.databases.append(database)

    def skip(self, name: str, what: str, *, may_hide_snapshot: bool = False) -> None:
        """Note a file that is of no use. Those that may hide a snapshot come first."""
        text = f"{name or 'its content'} {what}"
        self.others.insert(0 if may_hide_snapshot else len(self.others), (text, may_hide_snapshot))
        del self.others[MOST_NAMES:]

    def new_path(self) -> Path:
        return self.folder / str(next(self.numbers))

    def keep(self, stream: Peeked, path: Path, size: int) -> Path:
        """Zeros become holes: most of a new WAL file consists of them."""
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        require_room(self.folder, size)
        with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
            while piece := stream.read():
                if piece == ZEROS:
                    file.seek(len(piece), os.SEEK_CUR)
                else:
                    require_room(self.folder, len(piece))
                    file.write(piece)
            file.truncate()
        return path

    def result(self) -> Extracted:
        candidates = [*self.databases, *self.directories()]
        if len(candidates) == 1:
            return candidates[0]
        if not candidates:
            others = "; ".join(text for text, _ in self.others)
            raise ArchiveUnusable(
                f"has no snapshot and no data directory of etcd: {others or 'it has no files'}",
                has_remedy=bool(others) and all(may_hide for _, may_hide in self.others),
            )
        names = [each.name or "." for each in candidates]
        shown = ", ".join([*names[:MOST_NAMES], *(["…"] if names[MOST_NAMES:] else [])])
        raise ArchiveUnusable(
            f"has {len(names)} snapshots or data directories ({shown}): unpack it, and name one of them"
        )

    def directories(self) -> list[Extracted]:
        """Each with its WAL. That of `wal-dir` may be anywhere in an archive of one member."""
        is_single = len(self.members) == len(self.wals) == 1
        for folder, wal in self.wals.items():
            member = next(iter(self.members)) if is_single else posixpath.dirname(folder)
            alone = Extracted(self.new_path(), member, wal.layers)
            place = self.members.setdefault(member, alone).path / "member" / "wal"
            if place.exists():
                raise ArchiveUnusable(
                    f"has several WAL directories in {member or '.'}: unpack it, and keep one of them"
                )
            place.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            wal.path.rename(place)
        return list(self.members.values())


def may_be_of_etcd(path: Path) -> bool:
    """containerd and others use bbolt too."""
    try:
        with BoltFile.open(path) as database:
            return database.bucket(b"key") is not None
    except Corrupt:
        return True


def require_room(folder: Path, size: int) -> None:
    free = shutil.disk_usage(folder).free
    if free < size + RESERVE:
        needed = (size + RESERVE) >> 20
        raise OSError(errno.ENOSPC, f"At least {needed} MiB must be free, and {free >> 20} MiB are")
