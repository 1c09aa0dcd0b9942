"""Reads compressed files and archives as streams, with one kind of error for all formats."""

import bz2
import errno
import gzip
import io
import lzma
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Iterator
from compression import zstd
from contextlib import contextmanager
from typing import IO, Any, Self, cast

from etcdpilot.libs.archives.formats import HEAD, FileFormat

PIECE = 1 << 20
DECOMPRESSORS: dict[FileFormat, Callable[[Any], Any]] = {
    FileFormat.GZIP: gzip.open,
    FileFormat.XZ: lzma.open,
    FileFormat.ZSTD: zstd.open,
    FileFormat.BZIP2: bz2.open,
}
# The name of a file in an archive, its size, and its content or why that cannot be read.
Packed = tuple[str, int, "IO[bytes] | str"]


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
