"""Makes one gRPC call with a stream of answers, and reads them directly from the socket.

gRPC for Python wakes a thread for every few kilobytes. For a snapshot, that takes twice the
processor time of this module (bench.snapshots). This module has only the part of HTTP/2 (RFC 9113)
that such a call needs, and uses Python's `ssl`. It does not read the server's headers. If a call
gets no answer, it is repeated through gRPC, which reports the reason (connections.py).
"""

from __future__ import annotations

import socket
import ssl
import struct
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport import dialer
from etcdpilot.etcd.transport.channels import Tls
from etcdpilot.etcd.transport.tls_context import shared_context
from etcdpilot.libs.varint import varint

CONNECT_SECONDS = 5.0
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RESET, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 3, 4, 6, 8
END_STREAM = ACKNOWLEDGED = 1
END_HEADERS, PADDED = 4, 8
ENABLE_PUSH, INITIAL_WINDOW = 2, 4
STREAM = 1
# What the server may send before we confirm that we have read it.
DEFAULT_WINDOW, WINDOW = 65_535, 8 << 20
LARGEST_FRAME, LARGEST_MESSAGE = 16_384, 64 << 20
FRAME, MESSAGE = struct.Struct(">IB4x"), struct.Struct(">BI")  # their headers
READ_BYTES = 1 << 20


class StreamLost(Exception):
    """The connection failed or ended before the stream did, or the server does not answer like a
    gRPC server."""


class Http2Stream:
    """`for message in stream`: the bytes of each answer. Raises StreamLost. `cancel` may be called
    from any thread."""

    def __init__(
        self,
        endpoint: Endpoint,
        tls: Tls | None,
        path: str,
        request: bytes,
        metadata: tuple[tuple[str, str], ...],
    ) -> None:
        """Connect. Raises StreamLost if that fails."""
        endpoint = dialer.near(endpoint)
        try:
            self._socket = socket.create_connection(
                (endpoint.host, endpoint.port), timeout=CONNECT_SECONDS
            )
        except OSError as error:
            raise StreamLost(str(error)) from error
        name = endpoint.name or (tls.server_name if tls else None)
        self._request = request
        self._headers = (
            (":method", "POST"),
            (":scheme", "https" if endpoint.secure else "http"),
            (":path", path),
            (":authority", name or endpoint.address),
            ("te", "trailers"),
            ("content-type", "application/grpc"),
            *metadata,
        )
        try:
            self._wire = _Wire(
                self._socket, tls or Tls() if endpoint.secure else None, name or endpoint.host
            )
            self._socket.settimeout(None)  # the reader of the answers has its own limit and cancels
        except (OSError, ValueError) as error:
            self._socket.close()
            raise StreamLost(str(error)) from error

    def __iter__(self) -> Iterator[memoryview]:
        """Send the request and yield its answers, until the server ends the stream."""
        settings = struct.pack(">HIHI", ENABLE_PUSH, 0, INITIAL_WINDOW, WINDOW)
        try:
            self._wire.send(
                PREFACE
                + _frame(SETTINGS, 0, 0, settings)
                + _frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", WINDOW - DEFAULT_WINDOW))
                + _frame(
                    HEADERS, END_HEADERS, STREAM, b"".join(_header(*each) for each in self._headers)
                )
                + _frame(
                    DATA,
                    END_STREAM,
                    STREAM,
                    b"\0" + struct.pack(">I", len(self._request)) + self._request,
                )
            )
            yield from self._messages()
        except (OSError, ValueError) as error:  # ValueError: the socket was closed while reading
            raise StreamLost(str(error)) from error
        finally:
            self._socket.close()

    def cancel(self) -> None:
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def _messages(self) -> Iterator[memoryview]:
        """Each is preceded by a byte that says whether it is compressed, and by its length."""
        rest = memoryview(b"")
        for contents in self._contents():
            data, start = memoryview(b"".join((rest, *contents))), 0
            while start + MESSAGE.size <= len(data):
                is_compressed, length = MESSAGE.unpack_from(data, start)
                if is_compressed or length > LARGEST_MESSAGE:
                    raise StreamLost("the answer is not one of gRPC")
                if (end := start + MESSAGE.size + length) > len(data):
                    break
                yield data[end - length : end]
                start = end
            rest = data[start:]
        if rest:
            raise StreamLost("the stream ended within an answer")

    def _contents(self) -> Iterator[list[memoryview]]:
        """Yield the contents of the frames that have arrived. The next read overwrites them.

        Also answers the server's pings and settings.
        """
        buffer, end, read = memoryview(bytearray(READ_BYTES)), 0, 0
        while received := self._wire.read_into(buffer[end:]):
            contents, start, end = [], 0, end + received
            while start + FRAME.size <= end:
                length_and_kind, flags = FRAME.unpack_from(buffer, start)
                length, kind = length_and_kind >> 8, length_and_kind & 0xFF
                if length > LARGEST_FRAME:
                    raise StreamLost("the server does not speak HTTP/2")
                if start + FRAME.size + length > end:
                    break
                start += FRAME.size + length
                content = buffer[start - length : start]
                if kind == DATA:
                    read += length
                    contents.append(content[1 : length - content[0]] if flags & PADDED else content)
                elif kind == RESET:
                    yield contents
                    raise StreamLost("the server ended the stream")
                elif kind in (SETTINGS, PING) and not flags & ACKNOWLEDGED:
                    echo = bytes(content) if kind == PING else b""
                    self._wire.send(_frame(kind, ACKNOWLEDGED, 0, echo))
                if flags & END_STREAM and kind in (DATA, HEADERS):
                    yield contents
                    return
            if read >= WINDOW // 2:
                more, read = struct.pack(">I", read), 0
                self._wire.send(
                    _frame(WINDOW_UPDATE, 0, 0, more) + _frame(WINDOW_UPDATE, 0, STREAM, more)
                )
            yield contents
            buffer[: end - start], end = buffer[start:end], end - start
        raise StreamLost("the server closed the connection")


class RawStream:
    """Reads directly from the socket. If no answer comes at all, it repeats the call through gRPC,
    which raises the reason as grpc.RpcError. If the stream is lost later, it raises StreamLost.
    `cancel` may be called from any thread."""

    def __init__(
        self, directly: Callable[[], Http2Stream], through_grpc: Callable[[], Any]
    ) -> None:
        self._directly, self._through_grpc = directly, through_grpc
        self._call: Any = None
        self._cancelled = False

    def __iter__(self) -> Iterator[bytes | memoryview]:
        answered = False
        try:
            for message in self._begin(self._directly):
                answered = True
                yield message
        except StreamLost:
            if answered or self._cancelled:
                raise
        if not answered:
            yield from self._begin(self._through_grpc)

    def _begin(self, call: Callable[[], Any]) -> Any:
        self._call = call()
        if self._cancelled:  # while connecting
            self._call.cancel()
        return self._call

    def cancel(self) -> None:
        self._cancelled = True
        if self._call is not None:
            self._call.cancel()


class _Wire:
    """The socket, with or without TLS. Python's own SSLSocket makes two system calls for every 16
    KB. This class needs fewer."""

    def __init__(self, connected: socket.socket, tls: Tls | None, name: str) -> None:
        self._socket = connected
        self._received = memoryview(bytearray(READ_BYTES))
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._session: ssl.SSLObject | None = None
        if tls is not None:
            context = shared_context(tls.ca, tls.cert, tls.key, "h2")
            self._session = context.wrap_bio(self._incoming, self._outgoing, server_hostname=name)
            self._shake_hands(self._session)

    def _shake_hands(self, session: ssl.SSLObject) -> None:
        while True:
            try:
                session.do_handshake()
                break
            except ssl.SSLWantReadError:
                self._flush()
                self._receive()
        self._flush()

    def send(self, content: bytes) -> None:
        if self._session is None:
            self._socket.sendall(content)
        else:
            self._session.write(content)
            self._flush()

    def read_into(self, buffer: memoryview) -> int:
        """Wait for data, and take all that has arrived and fits. Return 0 at the end."""
        if self._session is None:
            return self._socket.recv_into(buffer)
        filled = 0
        while filled < len(buffer):
            try:
                size: Any = self._session.read(len(buffer) - filled, buffer[filled:])
            except ssl.SSLWantReadError:
                if filled:
                    break
                self._receive()
                continue
            except ssl.SSLEOFError, ssl.SSLZeroReturnError:
                break
            if not size:
                break
            filled += size  # a number, as there is a buffer
        return filled

    def _receive(self) -> None:
        size = self._socket.recv_into(self._received)
        if size:
            self._incoming.write(self._received[:size])
        else:
            self._incoming.write_eof()

    def _flush(self) -> None:
        if self._outgoing.pending:
            self._socket.sendall(self._outgoing.read())


def _frame(kind: int, flags: int, stream: int, content: bytes) -> bytes:
    return len(content).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + content


def _header(name: str, value: str) -> bytes:
    """A literal that is never indexed (RFC 7541, 6.2.3), because a token is a secret."""
    return b"\x10" + _text(name.encode()) + _text(value.encode())


def _text(content: bytes) -> bytes:
    """The length and the content. The length has seven bits, or it is 127 followed by the rest in
    groups of seven bits, lowest first."""
    length = len(content)
    if length < 127:
        return bytes((length,)) + content
    return b"\x7f" + varint(length - 127) + content
