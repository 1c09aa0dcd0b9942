"""Takes the one snapshot or data directory from a compressed file or an archive.

Everything is read once, in pieces. A name in an archive never becomes a path: the files that are
kept get numbers, or one of the few names that etcd uses.
"""

import bz2
import errno
import gzip
import io
import lzma
import os
import posixpath
import re
import shutil
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Iterator
from compression import zstd
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import IO, Any, Self, cast

from msgspec import Struct

from etcdpilot.libs.archives.formats import HEAD, FileFormat, described, format_of, is_wrapped
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt

PIECE = 1 << 20
DECOMPRESSORS: dict[FileFormat, Callable[[Any], Any]] = {
    FileFormat.GZIP: gzip.open,
    FileFormat.XZ: lzma.open,
    FileFormat.ZSTD: zstd.open,
    FileFormat.BZIP2: bz2.open,
}
# The name of a file in an archive, its size, and its content or why that cannot be read.
Packed = tuple[str, int, "IO[bytes] | str"]

MOST_LAYERS = 5
MOST_NAMES = 5  # in a message
RESERVE = 128 << 20  # stays free: a member on this disk needs room for its next WAL file


class ArchiveDamaged(Exception):
    """The message is a sentence without a full stop."""


class ArchiveCut(ArchiveDamaged):
    """Its end is missing."""


class ArchiveUnusable(Exception):
    """It may be intact, but no single database can be taken from it. The message follows the name
    of the file. `has_remedy`: it also says what to do."""

    def __init__(self, what: str, *, has_remedy: bool = True) -> None:
        super().__init__(what)
        self.has_remedy = has_remedy


@contextmanager
def errors_of(kind: FileFormat) -> Iterator[None]:
    """gzip and bz2 raise OSError for wrong content, but without a number. A wrong offset in a zip
    file gives EINVAL."""
    try:
        yield
    except EOFError:
        raise ArchiveCut(f"the end of the {kind.value} file is missing") from None
    except (
        OSError,
        zlib.error,
        lzma.LZMAError,
        zstd.ZstdError,
        zipfile.BadZipFile,
        tarfile.TarError,
        NotImplementedError,
        ValueError,
    ) as error:
        if isinstance(error, OSError) and error.errno not in (None, errno.EINVAL):
            raise
        if "too much memory" in str(error):
            raise ArchiveUnusable("was made with `zstd --long`: unpack it first") from None
        if "Not a gzipped file" in str(error):  # after a part whose checksum was right
            raise ArchiveUnusable("has other data after its end: unpack it with gzip -dc") from None
        if "unexpected end of data" in str(error):
            raise ArchiveCut(f"the end of the {kind.value} file is missing") from None
        raise ArchiveDamaged(f"the {kind.value} file is damaged: {error}") from None


class Peeked(io.RawIOBase):
    """A stream whose `head` is known before it is read. `kind`: the format that it comes from.
    `check` is called for each piece, and may raise."""

    def __init__(self, source: IO[bytes], kind: FileFormat, check: Callable[[], None]) -> None:
        self._source, self._kind, self._check = source, kind, check
        self.head = self._waiting = self._next(HEAD)

    def readable(self) -> bool:
        return True

    def read(self, size: int = -1) -> bytes:
        size = PIECE if size < 0 else size
        piece, self._waiting = self._waiting[:size], self._waiting[size:]
        return piece + self._next(size - len(piece)) if len(piece) < size else piece

    def drain(self) -> None:
        """The checksum of a compressed file is at its end."""
        while self.read():
            pass

    def _next(self, size: int) -> bytes:
        self._check()
        with errors_of(self._kind):
            return self._source.read(size)


class StrictHeader(tarfile.TarInfo):
    """`tarfile` takes a missing or damaged header for the end. The last WAL file would be lost."""

    @classmethod
    def fromtarfile(cls, archive: tarfile.TarFile) -> Self:
        try:
            return super().fromtarfile(archive)
        except tarfile.EOFHeaderError:  # type: ignore[attr-defined]
            raise
        except tarfile.EmptyHeaderError, tarfile.TruncatedHeaderError:  # type: ignore[attr-defined]
            raise EOFError from None
        except tarfile.HeaderError as error:
            raise tarfile.ReadError(str(error)) from None


def files_in_tar(stream: Peeked) -> Iterator[Packed]:
    """Only regular files: no link is followed."""
    with (
        errors_of(FileFormat.TAR),
        tarfile.open(
            fileobj=cast("IO[bytes]", stream), mode="r|", tarinfo=StrictHeader, bufsize=PIECE // 4
        ) as archive,
    ):
        while entry := archive.next():
            archive.members.clear()  # type: ignore[attr-defined]
            if entry.isreg() and (content := archive.extractfile(entry)):
                yield entry.name, entry.size, content


def files_in_zip(file: IO[bytes]) -> Iterator[Packed]:
    with errors_of(FileFormat.ZIP):
        if not zipfile.is_zipfile(file):
            raise EOFError
    with errors_of(FileFormat.ZIP), zipfile.ZipFile(file) as archive:
        for entry in (each for each in archive.infolist() if not each.is_dir()):
            name = entry.filename.replace("\\", "/")
            if entry.flag_bits & 1:
                yield (
                    name,
                    entry.file_size,
                    "is encrypted with a password: unpack the archive first",
                )
                continue
            try:
                content = archive.open(entry)
            except NotImplementedError:
                yield name, entry.file_size, "is compressed in a rare way: unpack the archive first"
                continue
            with content:
                yield name, entry.file_size, content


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
