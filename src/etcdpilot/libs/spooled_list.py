"""Holds a list that may be too large for the memory."""

__lazy_modules__ = ["tempfile"]  # `kv get` rarely needs it

import os
import tempfile
import weakref
from collections.abc import Iterable, Iterator
from typing import BinaryIO

from msgspec import msgpack

PIECE = 1 << 20  # bytes that are in memory at a time


class SpooledList[Item]:
    """Takes values of one type, and gives them back in their order, any number of times.

    Beyond a megabyte they are in a file without a name. `append` raises OSError without room.
    """

    def __init__(self, kind: type[Item]) -> None:
        self._decoder, self._length = msgpack.Decoder(kind), 0
        self._newest: list[bytes] = []
        self._newest_size = 0
        self._file: BinaryIO | None = None
        self._pieces: list[tuple[int, int]] = []  # sizes and offsets in the file

    def extend(self, items: Iterable[Item]) -> None:
        for item in items:
            self.append(item)

    def append(self, item: Item) -> None:
        self._newest.append(encoded := msgpack.encode(item))
        self._length += 1
        self._newest_size += len(encoded)
        if self._newest_size > PIECE:
            self._spool()

    def _spool(self) -> None:
        if self._file is None:
            self._file = tempfile.TemporaryFile()  # noqa: SIM115
            weakref.finalize(self, self._file.close)
        offset = self._file.tell()
        self._pieces.append((self._file.write(msgpack.encode(self._newest)), offset))
        self._file.flush()
        self._newest, self._newest_size = [], 0

    def __len__(self) -> int:
        return self._length

    def __iter__(self) -> Iterator[Item]:
        for size, offset in self._pieces:
            assert self._file is not None
            piece = msgpack.decode(os.pread(self._file.fileno(), size, offset))
            yield from map(self._decoder.decode, piece)
        yield from map(self._decoder.decode, self._newest)
