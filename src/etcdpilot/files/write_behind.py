"""Writes a large file while its data arrives: one piece is written to the disk while the next one
is collected."""

import asyncio
import os
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor

PIECE = 1 << 20
# A member may share the disk. Its WAL fsync would wait behind one large flush at the end.
FLUSH_EVERY = 32 << 20
MOST_BUFFERS = 512  # of one writev; the system allows 1024


class FlushedFile:
    """Appends, and flushes now and then in another thread, while the writing goes on. `finish`
    must be called. A file that `is_temporary` may never reach the disk."""

    def __init__(self, descriptor: int, *, is_temporary: bool = False) -> None:
        self._descriptor, self._is_temporary = descriptor, is_temporary
        self.size = self._flushed = 0
        self._flusher = ThreadPoolExecutor(1)
        self._flushing: Future[None] | None = None

    def write(self, piece: list[bytes]) -> None:
        _write_all(self._descriptor, piece)
        self.size += sum(map(len, piece))
        if not self._is_temporary and self.size - self._flushed >= FLUSH_EVERY:
            if self._flushing is not None:
                self._flushing.result()
            self._flushing = self._flusher.submit(os.fsync, self._descriptor)
            self._flushed = self.size

    def finish(self) -> None:
        """Raises the error of the last flush, which a later one would not report again."""
        self._flusher.shutdown()
        if self._flushing is not None:
            self._flushing.result()


class WriteBehind:
    """`async with WriteBehind(descriptor) as file: await file.write(chunk)`. Keeps two pieces in
    memory at most, and raises OSError if writing fails. The file is emptied first, and stays open.

    `written` is called, in the thread that writes, with the number of bytes in the file.
    """

    def __init__(
        self,
        descriptor: int,
        written: Callable[[int], None] | None = None,
        *,
        is_temporary: bool = False,
    ) -> None:
        self._descriptor, self._report = descriptor, written
        self._file = FlushedFile(descriptor, is_temporary=is_temporary)
        self._gathered: list[bytes] = []
        self._size = 0
        self._writing: asyncio.Future[None] | None = None

    async def __aenter__(self) -> WriteBehind:
        os.ftruncate(self._descriptor, 0)
        os.lseek(self._descriptor, 0, os.SEEK_SET)
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        try:
            if kind is None:
                await self._write_gathered()
            await self._wait_for_writing()
        finally:
            await asyncio.to_thread(self._file.finish)

    async def write(self, chunk: bytes) -> None:
        self._gathered.append(chunk)
        self._size += len(chunk)
        if self._size >= PIECE or len(self._gathered) >= MOST_BUFFERS:
            await self._write_gathered()

    async def _write_gathered(self) -> None:
        await self._wait_for_writing()
        piece, self._gathered, self._size = self._gathered, [], 0
        self._writing = asyncio.get_running_loop().run_in_executor(None, self._write, piece)

    def _write(self, piece: list[bytes]) -> None:
        self._file.write(piece)
        if self._report:
            self._report(self._file.size)

    async def _wait_for_writing(self) -> None:
        if self._writing is not None:
            writing, self._writing = self._writing, None
            await writing


def _write_all(descriptor: int, piece: list[bytes]) -> None:
    done, size = os.writev(descriptor, piece) if piece else 0, sum(map(len, piece))
    if done < size:  # if the disk becomes full, only a part was written
        rest = memoryview(b"".join(piece))
        while done < size:
            done += os.write(descriptor, rest[done:])
