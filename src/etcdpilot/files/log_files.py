"""Reads a log from a file or a pipe. Its size is checked first: reading takes seconds where parsing
would take minutes."""

import gzip
import io
import os
import shutil
import tempfile
import zlib
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any, BinaryIO

from etcdpilot.files.user_files import (
    HEAD,
    PIECE,
    STANDARD_INPUT,
    NotATextFile,
    Source,
    name_of,
    opened,
)
from etcdpilot.libs.saved_text import NotText, binary, encoding_of
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import LOG_FILE, MIB

LOG_LINE = 1 << 14  # characters
IN_MEMORY = 8 * MIB  # of a pipe
END = 20_000_000  # bytes that the advice passes
GZIP = b"\x1f\x8b"


class LogTooLarge(SpecError):
    def __init__(self, source: Source, *, is_compressed: bool) -> None:
        is_file = source != STANDARD_INPUT and Path(source).is_file()
        path = (str(Path(source).absolute()),) if is_file else ()
        end = Command.shell("tail -c {} {}", END, path)
        if is_compressed:
            end = Command.shell("gzip -dc {} | tail -c {}", path, END)
        super().__init__(
            f"{name_of(source)} is too large to be explained.",
            why=f"It has more than {LOG_FILE.largest_text} of text.",
            remedy=Remedy(
                "Pass only its end:" if is_file else "To pass only its end, pipe it into:",
                end.plus("| {} explain -", "etcdpilot"),
            ),
        )


class JoinedPieces(io.RawIOBase):
    """Makes a file of pieces, none of which is empty."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self._pieces = pieces
        self._rest = memoryview(b"")

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        self._rest = self._rest or memoryview(next(self._pieces, b""))
        size = min(len(buffer), len(self._rest))
        buffer[:size], self._rest = self._rest[:size], self._rest[size:]
        return size


def read_log(source: Source) -> Iterator[str]:
    """Read the lines of a log, which may be compressed. Long lines are cut, and the zeros and
    broken characters that a crash leaves do no harm."""
    with opened(source) as file, ExitStack() as stack:
        try:
            if file.seekable():
                require_within_limit(file, source)
                pieces = pieces_of(file, source)
            else:
                pieces = read_ahead(pieces_of(file, source), stack)
            yield from lines_in(pieces)
        except NotText as error:
            raise NotATextFile(name_of(source), error) from None
        except (EOFError, zlib.error) as error:
            raise OSError("Its compressed data is cut off or damaged") from error


def require_within_limit(file: BinaryIO, source: Source) -> None:
    """A device and compressed data tell their size only by being read."""
    start = file.tell()
    is_compressed = file.read(len(GZIP)) == GZIP
    size = file.seek(0, os.SEEK_END) - start
    if size > LOG_FILE.largest:
        raise LogTooLarge(source, is_compressed=is_compressed)
    file.seek(start)
    if is_compressed or size <= 0:
        for _ in pieces_of(file, source):
            pass
        file.seek(start)


def pieces_of(file: BinaryIO, source: Source) -> Iterator[bytes]:
    """Yield its decompressed bytes, and refuse it at the limit."""
    first = file.read(PIECE)
    rest = iter(partial(file.read, PIECE), b"") if len(first) == PIECE else ()  # one Ctrl-D ends it
    pieces: Iterator[bytes] = chain((first,), rest)
    if is_compressed := first.startswith(GZIP):
        unpacked = gzip.GzipFile(fileobj=io.BufferedReader(JoinedPieces(pieces)))
        pieces = iter(partial(unpacked.read, PIECE), b"")
    size = 0
    for piece in pieces:
        size += len(piece)
        if size > LOG_FILE.largest:
            raise LogTooLarge(source, is_compressed=is_compressed)
        yield piece


def read_ahead(pieces: Iterator[bytes], stack: ExitStack) -> Iterator[bytes]:
    """Keep a pipe's data in a private file without a name. The disk may be etcd's, so this takes at
    most a quarter of the free space. What does not fit is counted while it is parsed."""
    try:
        room = max(IN_MEMORY, shutil.disk_usage(tempfile.gettempdir()).free // 4)
    except OSError:
        room = IN_MEMORY
    kept = stack.enter_context(tempfile.SpooledTemporaryFile(IN_MEMORY))  # noqa: SIM115
    for piece in pieces:
        kept.write(piece)
        if kept.tell() + PIECE > room:
            break
    kept.seek(0)
    return chain(iter(partial(kept.read, PIECE), b""), pieces)


def lines_in(pieces: Iterator[bytes]) -> Iterator[str]:
    stream = io.BufferedReader(JoinedPieces(pieces), PIECE)
    head = stream.peek(HEAD)[: 2 * HEAD]
    _, encoding = encoding_of(head)
    if encoding == "utf-8" and b"\0" in head.lstrip(b"\0"):
        raise binary()
    text = io.TextIOWrapper(stream, encoding, "replace")
    zeros = "\0" * LOG_LINE
    is_beginning = True
    while piece := text.readline(LOG_LINE):
        if is_beginning and piece != zeros:
            yield piece.strip("\0\n")
        is_beginning = piece.endswith("\n") or piece == zeros
