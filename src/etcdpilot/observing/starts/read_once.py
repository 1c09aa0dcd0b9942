"""Keeps what was read from the files of a member, for as long as their stamps stay the same.

A diagnosis, a plan and its gate all ask about the same data. Each lists the files again, and only
the first reads them. `hosts/scripts/file_stamps.py` says why a stamp is a proof.
"""

import threading
import time
from collections.abc import Callable, Hashable, Sequence
from typing import Any, Protocol

from etcdpilot.model.reports.starts import ListedFile, MemberLocation

# Takes a path, an offset and a length, both multiples of BLOCK. Raises OSError.
ReadPiece = Callable[[str, int, int], bytes]
MOST_READINGS = 32
LONGEST_SECONDS = 300.0  # a failing disk changes no stamp, and a dashboard runs for months


class FileReading(Protocol):
    @property
    def may_be_kept(self) -> bool:
        """Tell whether it is small and shows no damage, which may be that of one read only."""


READINGS: dict[Hashable, tuple[float, Any]] = {}  # with their times, the oldest first
READINGS_LOCK = threading.Lock()


def read_once[R: FileReading](
    place: MemberLocation,
    files: Sequence[ListedFile],
    read: ReadPiece,
    reader: Callable[..., R],
    **options: Hashable,
) -> R:
    """Return `reader(files, read, **options)`, or its last result, which nobody may change."""
    if not files or not all(each.stamp for each in files):
        return reader(files, read, **options)
    stamps = tuple((each.path, each.stamp) for each in files)
    key = (place.host, place.name, stamps, reader, tuple(options.items()))
    earlier: tuple[float, R] | None = READINGS.get(key)
    if earlier is not None and time.monotonic() - earlier[0] < LONGEST_SECONDS:
        return earlier[1]

    sizes = {each.path: each.size for each in files}
    cut_short = []

    def checked_read(path: str, offset: int, length: int) -> bytes:
        piece = read(path, offset, length)
        if len(piece) < min(length, sizes[path] - offset):
            cut_short.append(path)
        return piece

    reading = reader(files, checked_read, **options)
    if reading.may_be_kept and not cut_short:
        keep_reading(key, reading)
    return reading


def keep_reading(key: Hashable, reading: FileReading) -> None:
    with READINGS_LOCK:
        READINGS.pop(key, None)
        READINGS[key] = time.monotonic(), reading
        if len(READINGS) > MOST_READINGS:
            del READINGS[next(iter(READINGS))]
