"""Reads a member's whole database from etcd, and verifies it while it arrives.

etcd sends the database file and then 32 bytes, the SHA-256 of the file. `etcdctl snapshot save`
writes both to its file. Do the same: a restore checks this trailer.
"""

from __future__ import annotations

import asyncio
import hashlib
import threading
import time
from collections.abc import AsyncIterator, Iterable
from contextlib import suppress
from typing import Any

import grpc
from msgspec import Struct

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.call_errors import Failure, SnapshotBroken
from etcdpilot.etcd.transport.calls import Calls, failure_of
from etcdpilot.etcd.transport.connections import Connection
from etcdpilot.etcd.transport.failures import FailureMeaning, TryFailed, classify_failure, error_of
from etcdpilot.etcd.transport.methods import SNAPSHOT

PIECE_BYTES = 768 * 1024
PIECES_WAITING = 3
# On a slow connection, a piece is passed on before it is full, to show that data still arrives.
LINGER_SECONDS = 1.0

# How long to wait for data. A member sends nothing while it prepares the snapshot.
SILENCE_SECONDS = 60.0


# Reads a stream of answers in a separate thread, and passes them to the event loop in large pieces.
#
# gRPC's asyncio layer wakes the event loop for every answer. For a snapshot with thirty thousand
# answers, this takes more time than everything else.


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


class SnapshotStream:
    """`async for chunk in client.at(endpoint).maintenance.snapshot()`: write the chunks to a file
    in order.

    Needs a few megabytes of memory at most. Raises SnapshotBroken at the end if the data was
    damaged on its way, so give the file its final name only afterwards. `size`, `sha256` (hex,
    without the trailer), `file_sha256` (of everything, as sha256sum prints it) and `version` (3.6
    and later, else empty) are known when the stream has ended. `total`, the expected size, is known
    from the first chunk on.
    """

    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._digest = TrailingDigest()
        self.sha256 = ""
        self.file_sha256 = ""
        self.version = ""
        self.total = 0

    async def __aiter__(self) -> AsyncIterator[bytes]:
        self._digest = TrailingDigest()
        connection, stream, piece = await self._open()
        self.total = len(piece.content) + piece.remaining + TRAILER_BYTES
        try:
            while not piece.ended:
                await self._digest.feed(piece.content)
                yield piece.content
                piece = await self._read(connection, stream)
        finally:
            stream.cancel()
        self.version = piece.version
        await self._verify(connection, piece.remaining)

    @property
    def size(self) -> int:
        """The number of bytes received so far, including the trailer."""
        return self._digest.size

    async def _open(self) -> tuple[Connection, FastStream, StreamPiece]:
        """A stream and its first piece, from the first member that answers. Logs in again once if
        etcd refuses the token."""
        failures: list[Failure] = []
        logged_in = False
        while True:
            connection = self._calls.current
            try:
                call = await self._calls.thread_stream(connection, SNAPSHOT, pb.SnapshotRequest())
                stream = FastStream(call)
                return connection, stream, await self._first(connection, stream)
            except TryFailed as failed:
                failures.append(failed.failure)
            meaning = classify_failure(failures[-1])
            if (
                meaning is FailureMeaning.LOG_IN
                and not logged_in
                and await self._calls.log_in_again()
            ):
                logged_in = True
                continue
            self._calls.move_on_from(connection)
            final = self._calls.pinned or meaning in (
                FailureMeaning.REJECTED,
                FailureMeaning.LOG_IN,
            )
            if final or len(failures) >= len(self._calls.endpoints):
                raise error_of(SNAPSHOT.name, tuple(failures), changes_something=False)

    async def _first(self, connection: Connection, stream: FastStream) -> StreamPiece:
        try:
            return await self._next(connection, stream)
        except BaseException:
            stream.cancel()
            raise

    async def _read(self, connection: Connection, stream: FastStream) -> StreamPiece:
        try:
            return await self._next(connection, stream)
        except TryFailed as failed:
            raise self._broken(
                failed.failure, f"The snapshot stream ended after {self.size} bytes."
            ) from None

    async def _next(self, connection: Connection, stream: FastStream) -> StreamPiece:
        try:
            async with asyncio.timeout(SILENCE_SECONDS):
                return await stream.next()
        except grpc.RpcError as error:
            raise TryFailed(failure_of(connection, error)) from None
        except TimeoutError:
            text = f"no data was received for {SILENCE_SECONDS:.0f} s"
            raise TryFailed(Failure(str(connection.endpoint), "DEADLINE_EXCEEDED", text)) from None

    async def _verify(self, connection: Connection, remaining: int) -> None:
        found, sent = await self._digest.finish()
        failure = Failure(
            str(connection.endpoint),
            "DATA_LOSS",
            f"{self.size} bytes were received, {remaining} are missing",
        )
        if remaining or self.size <= TRAILER_BYTES:
            raise self._broken(failure, "The snapshot is incomplete.")
        if found != sent:
            raise self._broken(
                failure, "The SHA-256 of the snapshot differs from the one that etcd sent."
            )
        self.sha256, self.file_sha256 = found.hex(), self._digest.of_everything

    def _broken(self, failure: Failure, what: str) -> SnapshotBroken:
        return SnapshotBroken(
            SNAPSHOT.name, what, failure, remedy="Delete it, and take another one from any member."
        )


TRAILER_BYTES = 32


class TrailingDigest:
    """Computes the SHA-256 of all but the last 32 bytes of a stream whose length is not known
    before its end. That is a third of the work of taking a snapshot, so a thread hashes each piece
    while the next one is read."""

    def __init__(self) -> None:
        self._digest = hashlib.sha256()
        self._tail = b""  # not hashed yet, because it may be the trailer
        self._hashing: asyncio.Future[None] | None = None
        self.size = 0
        self.of_everything = ""  # hex, the trailer included; known once finished

    async def feed(self, piece: bytes) -> None:
        self.size += len(piece)
        if self._hashing is not None:
            await self._hashing
        self._hashing = asyncio.get_running_loop().run_in_executor(None, self._update, piece)

    def _update(self, piece: bytes) -> None:
        if len(piece) < TRAILER_BYTES:
            piece = self._tail + piece
        else:  # without a copy
            self._digest.update(self._tail)
        self._digest.update(memoryview(piece)[:-TRAILER_BYTES])
        self._tail = piece[-TRAILER_BYTES:]

    async def finish(self) -> tuple[bytes, bytes]:
        """The computed digest, and the received trailer."""
        if self._hashing is not None:
            await self._hashing
        whole = self._digest.copy()
        whole.update(self._tail)
        self.of_everything = whole.hexdigest()
        return self._digest.digest(), self._tail
