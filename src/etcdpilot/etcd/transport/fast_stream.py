"""Reads a stream of answers in a separate thread, and passes them to the event loop in large
pieces.

gRPC's asyncio layer wakes the event loop for every answer. For a snapshot with thirty thousand
answers, this takes more time than everything else.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

import grpc
from msgspec import Struct

from etcdpilot.etcd import etcd_pb2 as pb

PIECE_BYTES = 768 * 1024
PIECES_WAITING = 3
# On a slow connection, a piece is passed on before it is full, to show that data still arrives.
LINGER_SECONDS = 1.0


class StreamPiece(Struct, frozen=True):
    """Consecutive bytes of the stream. `remaining` is the size of the rest. The last piece is empty
    and has `ended` set."""

    content: bytes
    remaining: int
    version: str
    ended: bool = False


class FastStream:
    """`await stream.next()` until a piece has `ended`. Raises grpc.RpcError.

    `cancel` may be called from any thread.
    """

    def __init__(self, call: Any) -> None:
        self._call = call
        self._loop = asyncio.get_running_loop()
        self._pieces: asyncio.Queue[StreamPiece | Exception] = asyncio.Queue()
        self._free_slots = threading.Semaphore(PIECES_WAITING)
        self._cancelled = False
        self._thread = threading.Thread(target=self._pull, name="etcd snapshot", daemon=True)
        self._thread.start()

    async def next(self) -> StreamPiece:
        found = await self._pieces.get()
        self._free_slots.release()
        if isinstance(found, Exception):
            raise found
        return found

    def cancel(self) -> None:
        self._cancelled = True
        self._call.cancel()
        self._free_slots.release()

    def _pull(self) -> None:
        try:
            remaining, version = self._pass_on_all(self._call)
            self._pass_on(StreamPiece(b"", remaining, version, ended=True))
        except grpc.RpcError as error:
            self._pass_on(error)

    def _pass_on_all(self, parts: Iterable[pb.SnapshotResponse]) -> tuple[int, str]:
        gathered: list[bytes] = []
        size, remaining, version, last = 0, 0, "", time.monotonic()
        for part in parts:
            blob = part.blob  # each access makes a copy
            gathered.append(blob)
            size += len(blob)
            remaining = part.remaining_bytes
            version = part.version or version
            if size >= PIECE_BYTES or time.monotonic() - last > LINGER_SECONDS:
                self._pass_on(StreamPiece(b"".join(gathered), remaining, version))
                gathered, size, last = [], 0, time.monotonic()
        if size:
            self._pass_on(StreamPiece(b"".join(gathered), remaining, version))
        return remaining, version

    def _pass_on(self, piece: StreamPiece | Exception) -> None:
        self._free_slots.acquire()
        if self._cancelled:  # the reader has stopped, so this thread must not wait for a free slot
            self._free_slots.release()
        with suppress(RuntimeError):  # the event loop has ended, and nothing waits for the piece
            self._loop.call_soon_threadsafe(self._pieces.put_nowait, piece)
