"""Leads connections to members through ports that the API server forwards to their pods.

Each connection has a forward of its own, to whichever pod has the name at that time. So nothing has
to be repaired after a pod has restarted.
"""

from __future__ import annotations

import asyncio
import re
import socket
import threading
from collections.abc import Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from etcdpilot.etcd.dialing import DETOURS, by_way_of
from etcdpilot.kube.background import background_loop, begin
from etcdpilot.model.errors import EtcdpilotError

if TYPE_CHECKING:
    from etcdpilot.etcd.dialing import Detour
    from etcdpilot.kube.interface import KubeApi, PodStream

POD_NAME = re.compile(r"(?P<pod>[^.]+)\.[^.]+\.(?P<namespace>[^.]+)\.svc(\..*)?")
PIECE = 1 << 17


@contextmanager
def through_pods(
    api: KubeApi, namespace: str, pods: Mapping[str, str] | None = None
) -> Iterator[None]:
    """Within the block, POD.SERVICE.NAMESPACE.svc leads to that pod. `pods`: the pods of further
    hosts."""
    if api.inside:
        yield
        return
    routes = PodRoutes(api, namespace, pods or {})
    try:
        with by_way_of(routes):
            yield
    finally:
        routes.close()


def forward_into(api: KubeApi, namespace: str) -> None:
    """Like `through_pods`, for the rest of the process."""
    ours = (each for each in DETOURS if isinstance(each, PodRoutes))
    if not api.inside and not any((x.api, x.namespace) == (api, namespace) for x in ours):
        DETOURS.append(PodRoutes(api, namespace, {}))


class PodRoutes:
    """The `Detour` to the pods of a namespace. It leaves other hosts to the one before it."""

    def __init__(self, api: KubeApi, namespace: str, pods: Mapping[str, str]) -> None:
        self.api, self.namespace, self._pods = api, namespace, pods
        self._listeners: dict[tuple[str, int], asyncio.Server] = {}
        self._relays: set[asyncio.Future[None]] = set()
        self._opening = threading.Lock()

    @property
    def _before(self) -> Detour | None:
        place = DETOURS.index(self) if self in DETOURS else 0
        return DETOURS[place - 1] if place else None

    def _pod(self, host: str) -> str:
        named = POD_NAME.fullmatch(host)
        is_ours = named is not None and named["namespace"] == self.namespace
        return self._pods.get(host) or (named["pod"] if named and is_ours else "")

    def leads_to(self, host: str, port: int, *, for_http: bool = False) -> tuple[str, int]:
        if not self._pod(host) and self._before:
            return self._before.leads_to(host, port, for_http=for_http)
        return host, port

    def socket_to(self, host: str, port: int, *, for_http: bool) -> Future[socket.socket] | None:
        if pod := self._pod(host):
            return begin(self._socket(pod, port))
        return self._before.socket_to(host, port, for_http=for_http) if self._before else None

    def port_to(self, host: str, port: int) -> int | None:
        if not (pod := self._pod(host)):
            return self._before.port_to(host, port) if self._before else None
        with self._opening:
            if (pod, port) not in self._listeners:
                self._listeners[pod, port] = begin(self._listen(pod, port)).result()
            return int(self._listeners[pod, port].sockets[0].getsockname()[1])

    async def _open(self, pod: str, port: int) -> PodStream:
        try:
            return await self.api.forward(self.namespace, pod, port)
        except EtcdpilotError as error:
            raise ConnectionAbortedError(f"{error.what} {error.why}") from None

    async def _socket(self, pod: str, port: int) -> socket.socket:
        stream = await self._open(pod, port)
        ours, theirs = socket.socketpair()

        async def serve() -> None:
            await relay(stream, *await asyncio.open_connection(sock=ours))

        self._keep(asyncio.ensure_future(serve()))
        return theirs

    async def _listen(self, pod: str, port: int) -> asyncio.Server:
        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            try:
                await relay(await self._open(pod, port), reader, writer)
            except OSError:
                writer.transport.abort()

        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            self._keep(asyncio.ensure_future(serve(reader, writer)))

        return await asyncio.start_server(accept, "127.0.0.1", 0)

    def _keep(self, task: asyncio.Future[None]) -> None:
        self._relays.add(task)
        task.add_done_callback(self._relays.discard)

    def close(self) -> None:
        def close_all() -> None:
            for listener in self._listeners.values():
                listener.close()
            for task in self._relays:
                task.cancel()

        if self._listeners or self._relays:
            background_loop().call_soon_threadsafe(close_all)


async def relay(
    stream: PodStream, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Until one side ends. Each direction waits for its receiver, so memory stays constant."""

    async def to_pod() -> None:
        with suppress(OSError):
            while data := await reader.read(PIECE):
                await stream.write(data)

    async def from_pod() -> None:
        with suppress(OSError):
            while data := await stream.read():
                writer.write(data)
                await writer.drain()

    directions = [asyncio.ensure_future(each()) for each in (to_pod, from_pod)]
    try:
        await asyncio.wait(directions, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for each in directions:
            each.cancel()
        writer.close()
        await stream.close()
