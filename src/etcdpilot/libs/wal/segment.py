"""Reads the sound part of a WAL file, in the memory of one record.

Only a file with damage has to be loaded whole, to search for the records behind it.
"""

import errno
import os
import sys
from collections.abc import Iterator
from contextlib import suppress
from io import BytesIO
from pathlib import Path

from etcdpilot.libs.wal.frames import SECTOR, ZEROS, records, while_intact


class WalSegment:
    """Reads one file of a WAL. Raises OSError if it cannot be opened."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.size = path.stat().st_size
        self.data_end = 0  # where the data of the present record ends, before its padding
        self._written = written_size(path)

    def records(self) -> Iterator[tuple[int, int, bytes]]:
        """Yield the same as `frames.intact_records`. A block that cannot be read ends them."""
        return while_intact(self._framed())

    def is_blank_from(self, start: int) -> bool:
        """Tell whether certainly only zeros follow."""
        with suppress(OSError), self._path.open("rb", buffering=0) as file:
            file.seek(start)
            while ZEROS.startswith(piece := file.read(len(ZEROS))):
                if not piece or file.tell() >= self._written:
                    return True
        return False

    def _framed(self) -> Iterator[tuple[int, bytes]]:
        at = 0
        with self._path.open("rb", buffering=len(ZEROS)) as file, suppress(OSError):
            while len(frame := file.read(8)) == 8:
                size = int.from_bytes(frame[:7], "little")
                self.data_end = at + 8 + size
                if not size or self.data_end > self.size:
                    return
                record = file.read(size)
                padding = frame[7] & 0x7
                file.read(padding)
                at = self.data_end + padding
                yield at, record


class SegmentPieces:
    """Reads one file of a WAL from pieces that can be fetched only once, as from another host."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self._pieces = pieces
        self.head = self._window = next(pieces, b"")
        self._start = 0  # of the window in the file, at a sector

    def records(self) -> Iterator[tuple[int, int, bytes]]:
        """Yield the same as `frames.intact_records`."""
        return while_intact(self._framed())

    def rest(self) -> tuple[int, bytes]:
        """Return an offset, and the content from there on. It has all that follows `records`."""
        self._move_window(0, sys.maxsize)
        return self._start, self._window

    def _framed(self) -> Iterator[tuple[int, bytes]]:
        at = 0
        while True:
            for end, record in records(self._window, at):
                yield self._start + end, record
                at = end
            needed = 8 + int.from_bytes(self._window[at : at + 7], "little")
            done = min(at, len(self._window)) // SECTOR * SECTOR
            at -= done
            if not self._move_window(done, at + needed):
                return

    def _move_window(self, done: int, size: int) -> bool:
        """Drop `done` bytes, and add pieces up to `size`. Return False if none was added."""
        window = BytesIO()  # unlike a list of pieces, it needs the memory only once
        kept = window.write(memoryview(self._window)[done:])
        while window.tell() < size and (piece := next(self._pieces, b"")):
            window.write(piece)
        self._start += done
        self._window = window.getvalue()
        return len(self._window) > kept


def written_size(path: Path) -> int:
    """Return where the last data of a file ends. etcd reserves 64 MB, which are a hole at first."""
    with path.open("rb", buffering=0) as file:
        size = os.fstat(file.fileno()).st_size
        end = 0
        try:
            while end < size:
                start = file.seek(end, os.SEEK_DATA)
                end = max(file.seek(start, os.SEEK_HOLE), end + len(ZEROS))
        except OSError as error:
            if error.errno == errno.ENXIO:  # no data follows
                return end
        return size
