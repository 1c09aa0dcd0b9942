"""Leads connections to members through ports that the API server forwards to their pods.

Each connection has a forward of its own, to whichever pod has the name at that time. So nothing has
to be repaired after a pod has restarted.
"""

import asyncio
import errno
import re
import socket
import threading
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING

from etcdpilot.etcd.transport.dialer import DETOURS, NOWHERE, Detour, by_way_of, no_connection
from etcdpilot.kube.background import background_loop, begin
from etcdpilot.libs.private_ports import private_server
from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.errors import EtcdpilotError

if TYPE_CHECKING:
    from etcdpilot.kube.api_client import KubeApi
    from etcdpilot.kube.api_types import PodStream

POD_NAME = re.compile(r"(?P<pod>[^.]+)\.[^.]+\.(?P<namespace>[^.]+)\.svc(\..*)?")
PIECE = 1 << 17
MOMENT, SHORT_MOMENT = 0.5, 0.2  # seconds
# For a TLS handshake with the API server, and another with the kubelet. A busy API server gets
# several times as long as it has needed so far, so that members do not look unreachable.
OPENING_SECONDS, LONGEST_OPENING, OPENING_MARGIN = 3.0, 15.0, 5


@contextmanager
def through_pods(
    api: KubeApi,
    namespace: str,
    pods: Mapping[str, str] | None = None,
    certified: Mapping[str, str] | None = None,
) -> Iterator[None]:
    """Within the block, POD.SERVICE.NAMESPACE.svc leads to that pod. `pods`: the pods of further
    hosts, and of the names that begin with these. `certified`: by pod, the name that its
    certificate is checked for in place of the host."""
    if api.inside:
        yield
        return
    routes = PodRoutes(api, namespace, pods or {}, {} if certified is None else certified)
    try:
        with by_way_of(routes):
            yield
    finally:
        routes.close()


def forward_into(api: KubeApi, namespace: str) -> None:
    """Like `through_pods`, for the rest of the process."""
    ours = (each for each in DETOURS if isinstance(each, PodRoutes))
    if not api.inside and not any((x.api, x.namespace) == (api, namespace) for x in ours):
        DETOURS.append(PodRoutes(api, namespace, {}, {}))


class PodRoutes:
    """The `Detour` to the pods of a namespace. It leaves other hosts to the one before it."""

    def __init__(
        self, api: KubeApi, namespace: str, pods: Mapping[str, str], certified: Mapping[str, str]
    ) -> None:
        self.api, self.namespace, self._pods, self._certified = api, namespace, pods, certified
        self.opening_seconds = OPENING_SECONDS
        self._listens: dict[tuple[str, int], bool] = {}  # as the last connection has shown
        self._listeners: dict[tuple[str, int], asyncio.Server] = {}
        self._relays: set[asyncio.Future[None]] = set()
        self._opening = threading.Lock()

    @property
    def _before(self) -> Detour | None:
        place = DETOURS.index(self) if self in DETOURS else 0
        return DETOURS[place - 1] if place else None

    def _pod(self, host: str) -> str:
        if host not in self._pods and (named := POD_NAME.fullmatch(host)):
            return named["pod"] if named["namespace"] == self.namespace else ""
        return self._pods.get(host) or self._pods.get(host.partition(".")[0], "")

    def _is_inside_a_pod(self, host: str) -> bool:
        """Tell whether it is the loopback address of one of somebody else's pods. Here, it would
        lead to the etcd of this machine."""
        return bool(self._pods) and is_own_machine(host)

    def leads_to(self, host: str, port: int, *, for_http: bool = False) -> tuple[str, int]:
        if not self._pod(host) and self._before:
            return self._before.leads_to(host, port, for_http=for_http)
        return self._certified.get(self._pod(host), host), port

    def socket_to(self, host: str, port: int, *, for_http: bool) -> Future[socket.socket] | None:
        if pod := self._pod(host):
            return begin(self._socket(pod, port))
        if self._is_inside_a_pod(host):
            return no_connection("this address works only inside its pod")
        return self._before.socket_to(host, port, for_http=for_http) if self._before else None

    def address_for(self, host: str, port: int) -> tuple[str, int] | None:
        if not (pod := self._pod(host)):
            if self._is_inside_a_pod(host):
                return NOWHERE
            return self._before.address_for(host, port) if self._before else None
        with self._opening:
            if (pod, port) not in self._listeners:
                self._listeners[pod, port] = begin(self._listen(pod, port)).result()
            return "127.0.0.1", int(self._listeners[pod, port].sockets[0].getsockname()[1])

    async def _open(self, pod: str, port: int) -> NotingStream:
        began = time.monotonic()
        try:
            stream = await self.api.forward(self.namespace, pod, port)
        except EtcdpilotError as error:
            # A refusal on the way must not be taken for one by the member.
            why = re.sub("(?i)connection refused", "no connection", error.why).rstrip(".")
            raise ConnectionAbortedError(f"port forwarding to its pod fails: {why}") from None
        needed = min(OPENING_MARGIN * (time.monotonic() - began), LONGEST_OPENING)
        self.opening_seconds = max(self.opening_seconds, needed)
        return NotingStream(stream, partial(self._listens.__setitem__, (pod, port)))

    async def _socket(self, pod: str, port: int) -> socket.socket:
        """Kubernetes reports a closed port a moment after the forward is open, and an open port
        never. That moment is waited for, unless the port has just answered."""
        began = time.monotonic()
        stream = await self._open(pod, port)
        if not (listened := self._listens.get((pod, port))):
            moment = min(time.monotonic() - began, SHORT_MOMENT) if listened is None else MOMENT
            try:
                await stream.require_no_refusal(moment)
            except BaseException:
                await stream.close()
                raise
        ours, theirs = socket.socketpair()

        async def serve() -> None:
            await relay(stream, *await asyncio.open_connection(sock=ours))

        self._keep(serve())
        return theirs

    async def _listen(self, pod: str, port: int) -> asyncio.Server:
        async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            try:
                await relay(await self._open(pod, port), reader, writer)
            except OSError:
                writer.transport.abort()

        return await private_server(serve, self._keep)

    def _keep(self, work: Awaitable[None]) -> None:
        task = asyncio.ensure_future(work)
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


class NotingStream:
    """A `PodStream` that reports whether something listens at its port."""

    def __init__(self, stream: PodStream, note: Callable[[bool], None]) -> None:
        self._stream, self._note = stream, note
        self._first: asyncio.Future[bytes] | None = None

    async def require_no_refusal(self, seconds: float) -> None:
        self._first = asyncio.ensure_future(self._read())
        await asyncio.wait((self._first,), timeout=seconds)
        if self._first.done():
            self._first.result()

    async def _read(self) -> bytes:
        try:
            data = await self._stream.read()
        except ConnectionRefusedError:
            self._note(False)
            raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused") from None
        if data:
            self._note(True)
        return data

    async def read(self) -> bytes:
        first, self._first = self._first, None
        return await (first or self._read())

    async def write(self, data: bytes) -> None:
        await self._stream.write(data)

    async def close(self) -> None:
        if self._first is not None:
            self._first.cancel()
        await self._stream.close()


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
