"""Kubernetes' streams over a WebSocket: the first byte of each message is its channel."""

import asyncio
import base64
import os
from collections import deque
from collections.abc import AsyncGenerator, Mapping
from contextlib import suppress
from typing import Any

import httpx2
from wsproto.connection import Connection, ConnectionType
from wsproto.events import BytesMessage, CloseConnection, Event, Ping
from wsproto.utilities import ProtocolError

from etcdpilot.kube.api_types import OF_KUBELET
from etcdpilot.kube.background import there
from etcdpilot.kube.transport import KubeTransport

V4, V5 = "v4.channel.k8s.io", "v5.channel.k8s.io"
PIECE = 1 << 17
AHEAD = 256  # messages, which have up to 32 KiB
PING_SECONDS = 20.0  # load balancers close connections that are silent for a minute


class ChannelSocket:
    """It reads only when asked, so a slow reader slows down the sender."""

    def __init__(self, response: httpx2.Response) -> None:
        self._response, self._stream = response, response.extensions["network_stream"]
        self._frames = Connection(ConnectionType.CLIENT)
        self._received: deque[tuple[int, bytes]] = deque()
        self._channel: int | None = None  # of the message that has begun
        self._writing, self._ended = asyncio.Lock(), False
        self._pinging = asyncio.ensure_future(self._ping())

    @classmethod
    async def open(
        cls, transport: KubeTransport, doing: str, path: str, query: Mapping[str, Any], offer: str
    ) -> ChannelSocket:
        headers = {
            "Connection": "Upgrade",
            "Upgrade": "websocket",
            "Sec-WebSocket-Version": "13",
            "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode(),
            "Sec-WebSocket-Protocol": offer,
        }
        response = await transport.send(
            doing, "GET", path, query, headers=headers, repeats=OF_KUBELET
        )
        if response.status_code != 101:
            await response.aclose()
            raise transport.unreachable(doing, "A proxy in between does not forward WebSockets.")
        return cls(response)

    async def receive(self) -> tuple[int, bytes] | None:
        """A channel and a piece of its data. None at the end, also of a broken connection."""
        while not self._received and not self._ended:
            try:
                data = await self._stream.read(PIECE)
            except Exception:  # of the HTTP library's lower layers, which have no common base
                data = b""
            if not data:
                self._ended = True
                break
            self._frames.receive_data(data)
            for event in self._frames.events():
                await self._take(event)
        return self._received.popleft() if self._received else None

    async def batches(self) -> AsyncGenerator[list[tuple[int, bytes]]]:
        """All messages that have arrived since the last batch. A pod sends few KiB in each, and on
        a busy machine, waking another thread for each one takes longer than receiving it."""
        arrived: asyncio.Queue[tuple[int, bytes] | None] = asyncio.Queue(AHEAD)

        async def read_ahead() -> None:
            with suppress(ProtocolError):
                while (message := await self.receive()) is not None:
                    await arrived.put(message)
            await arrived.put(None)

        reading = asyncio.ensure_future(read_ahead())
        try:
            while True:
                batch = [await arrived.get()]
                batch += [arrived.get_nowait() for _ in range(arrived.qsize())]
                yield [each for each in batch if each is not None]
                if batch[-1] is None:
                    return
        finally:
            reading.cancel()

    async def _take(self, event: Event) -> None:
        if isinstance(event, BytesMessage):
            data = bytes(event.data)
            if self._channel is None and data:
                self._channel, data = data[0], data[1:]
            if data and self._channel is not None:
                self._received.append((self._channel, data))
            if event.message_finished:
                self._channel = None
        elif isinstance(event, Ping):
            with suppress(ConnectionError):
                await self._write(event.response())
        elif isinstance(event, CloseConnection):
            self._ended = True

    async def send(self, channel: int, data: bytes) -> None:
        """ConnectionResetError if the connection has ended."""
        for start in range(0, len(data), PIECE):
            await self._write(BytesMessage(bytes((channel,)) + data[start : start + PIECE]))

    async def _write(self, event: Event) -> None:
        async with self._writing:
            try:
                await self._stream.write(self._frames.send(event))
            except Exception as error:
                raise ConnectionResetError("the connection to the pod was closed") from error

    async def _ping(self) -> None:
        with suppress(ConnectionError, ProtocolError):
            while not self._ended:
                await asyncio.sleep(PING_SECONDS)
                await self._write(Ping())

    async def close(self) -> None:
        self._ended = True
        self._pinging.cancel()
        await self._response.aclose()


class ForwardedPort:
    """A `PodStream` for any event loop. Channel 0 has the data, channel 1 an error; both begin
    with the port."""

    def __init__(self, channels: ChannelSocket) -> None:
        self._channels = channels
        self._to_skip = [2, 2]

    async def read(self) -> bytes:
        while (message := await there(self._channels.receive())) is not None:
            channel, data = min(message[0], 1), message[1]
            skip = self._to_skip[channel]
            self._to_skip[channel], data = max(0, skip - len(data)), data[skip:]
            if data and channel == 0:
                return data
            if data:
                said = data.decode(errors="replace")
                # The container runtime has no other way to say so than in words.
                is_refused = "connection refused" in said.lower()
                raise (ConnectionRefusedError if is_refused else ConnectionAbortedError)(said)
        return b""

    async def write(self, data: bytes) -> None:
        await there(self._channels.send(0, data))

    async def close(self) -> None:
        await there(self._channels.close())
