"""Opens every TCP connection to etcd.

With --host, a command looks at a cluster as its hosts do. A `Detour` then leads all connections of
the process through SSH, as a proxy would. Another leads them to pods. URLs stay those of the
members, in code and in messages.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from copy import replace
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from etcdpilot.model.unreachable import PROBE_NAME

if TYPE_CHECKING:
    from etcdpilot.etcd.endpoints import Endpoint


class Detour(Protocol):
    """It runs in a thread of its own."""

    opening_seconds: float  # that a connection may take longer than a direct one

    def leads_to(self, host: str, port: int, *, for_http: bool = False) -> tuple[str, int]:
        """Where the member with this address listens. Its certificate has to name that host."""

    def socket_to(self, host: str, port: int, *, for_http: bool) -> Future[socket.socket] | None:
        """It fails as a connection from the host would. None: connect directly."""

    def address_for(self, host: str, port: int) -> tuple[str, int] | None:
        """Return where gRPC connects, which opens its own sockets. None: connect directly."""


class Forward(NamedTuple):
    """Leads one address of a cluster file through SSH, in the event loop of that connection."""

    address: tuple[str, int]
    loop: asyncio.AbstractEventLoop
    open: Callable[[], Awaitable[socket.socket]]  # fails as a connection from the host would


NOWHERE = ("127.0.0.1", 0)  # refuses every connection
DETOURS: list[Detour] = []
FORWARDS: list[Forward] = []
# By the address in a URL, where this machine reaches one of its containers.
CONTAINERS: dict[tuple[str, int], tuple[str, int]] = {}
# By address, when a host has shown that the process which listens there is suspended.
SUSPENDED: dict[tuple[str, int], float] = {}
SUSPENDED_SECONDS = 5.0  # for which that counts
# The ports that this observation has waited for in vain, and whether they accept connections.
MUTE: ContextVar[Mapping[tuple[str, int], bool]] = ContextVar("mute")
# The silent ports of each host that `hosts/lost_host_watch.py` probes in the background.
WATCHED: list[set[tuple[str, int]]] = []


def is_suspended(host: str, port: int) -> bool:
    """Tell whether waiting for an answer is useless. The kernel still accepts connections."""
    seen_at = SUSPENDED.get((host, port))
    return seen_at is not None and time.monotonic() - seen_at < SUSPENDED_SECONDS


def is_mute(host: str, port: int) -> bool:
    if any((host, port) in ports for ports in WATCHED):
        return True
    return is_suspended(host, port) or (host, port) in MUTE.get({})


def only_accepts(host: str, port: int) -> bool:
    return is_suspended(host, port) or MUTE.get({}).get((host, port), False)


def forward_to(host: str, port: int) -> Forward | None:
    same = (each for each in FORWARDS[::-1] if each.address == (host, port))
    return next((each for each in same if each.loop is asyncio.get_running_loop()), None)


def is_opaque(endpoint: Endpoint) -> bool:
    """Tell whether it is a bare tunnel, which accepts each connection, and leads to one port."""
    return bool(endpoint.behind) and forward_to(endpoint.host, endpoint.port) is None


@contextmanager
def by_way_of(detour: Detour) -> Iterator[None]:
    DETOURS.append(detour)
    try:
        yield
    finally:
        DETOURS.remove(detour)


async def connect(
    host: str, port: int, *, for_http: bool = False, **options: Any
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Like `asyncio.open_connection`. `for_http`: not for gRPC; some members have a port for
    each."""
    if is_mute(host, port):
        raise TimeoutError
    if options.get("server_hostname"):
        options["server_hostname"] = name_to_send(options["ssl"], options["server_hostname"])
    if forward := forward_to(host, port):
        return await asyncio.open_connection(sock=await forward.open(), **options)
    if not DETOURS:
        return await asyncio.open_connection(*CONTAINERS.get((host, port), (host, port)), **options)
    there = DETOURS[-1].leads_to(host, port, for_http=for_http)
    if options.get("server_hostname") == host:
        options["server_hostname"] = there[0]
    opening = DETOURS[-1].socket_to(host, port, for_http=for_http)
    if opening is None:
        return await asyncio.open_connection(*there, **options)
    return await asyncio.open_connection(sock=await asyncio.wrap_future(opening), **options)


async def connect_directly(host: str, port: int) -> asyncio.StreamWriter:
    """Connect as a client on this machine would, without any tunnel."""
    _, writer = await asyncio.open_connection(host, port)
    return writer


def no_connection(why: str) -> Future[socket.socket]:
    """Fail for an address that a `Detour` has no way to. That says nothing about the member."""
    failed: Future[socket.socket] = Future()
    failed.set_exception(ConnectionAbortedError(why))
    return failed


def opening_seconds() -> float:
    """To be added to the time limit of a connection."""
    return max((each.opening_seconds for each in DETOURS), default=0.0)


def certified_name(endpoint: Endpoint) -> str:
    """The host that the certificate at this endpoint has to name."""
    if endpoint.name or not DETOURS:
        return endpoint.name or endpoint.host
    return DETOURS[-1].leads_to(endpoint.host, endpoint.port)[0]


def near(endpoint: Endpoint) -> Endpoint:
    """Where this machine connects to reach it."""
    address = CONTAINERS.get((endpoint.host, endpoint.port))
    if address is None and DETOURS:
        address = DETOURS[-1].address_for(endpoint.host, endpoint.port)
    if address is None:
        return endpoint
    return replace(endpoint, host=address[0], port=address[1], name=certified_name(endpoint))


def name_to_send(context: ssl.SSLContext, name: str) -> str:
    """Sign a probe that checks no certificate, so that `doctor` finds it in the member's log. A DNS
    name stays, because a proxy may route by it."""
    is_direct = name == "localhost" or ":" in name or name.replace(".", "").isdigit()
    return PROBE_NAME if is_direct and context.verify_mode == ssl.CERT_NONE else name


def client_hello(endpoint: Endpoint) -> bytes:
    """What a TLS client sends first."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # loads no authorities, which takes time
    outgoing = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        context.wrap_bio(
            ssl.MemoryBIO(), outgoing, server_hostname=endpoint.name or endpoint.host
        ).do_handshake()
    return outgoing.read()


async def answer_to(request: bytes, endpoint: Endpoint, seconds: float) -> bytes | None:
    """The first byte of the answer, or nothing if the connection was closed; None without a
    listener or an answer."""
    try:
        async with asyncio.timeout(seconds + opening_seconds()):
            reader, writer = await connect(endpoint.host, endpoint.port)
            try:
                writer.write(request)
                return await reader.read(1)
            finally:
                writer.transport.abort()
    except ConnectionResetError:
        return b""
    except TimeoutError, OSError:
        return None
