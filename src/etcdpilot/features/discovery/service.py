"""The service over HTTP: Starlette and uvicorn, which the extra `web` brings."""

import asyncio
import resource
import socket
import sqlite3
import ssl
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from msgspec import Struct

from etcdpilot.etcd.transport.tls_context import readable
from etcdpilot.etcd.transport.tls_files import read_client_files
from etcdpilot.features.discovery.request_handler import (
    POLL_SECONDS,
    DiscoveryHandler,
    DiscoveryRequest,
    DiscoveryResponse,
    text_answer,
)
from etcdpilot.features.discovery.token_registry import Registry
from etcdpilot.model.addresses import bracketed
from etcdpilot.model.errors import MissingExtra, SpecError

try:
    import uvicorn
    from starlette.applications import Starlette
    from starlette.requests import ClientDisconnect, Request
    from starlette.responses import Response
    from starlette.routing import Route
    from uvicorn.protocols.http.h11_impl import H11Protocol
except ImportError as error:
    raise MissingExtra("The discovery service needs additional libraries.", "web") from error

LARGEST_BODY = 16 * 1024
HEAD_SECONDS = 10.0
BODY_SECONDS = 10.0
FORGET_EVERY = 3600.0
MOST_CONNECTIONS = 12_000


class DiscoverySettings(Struct, frozen=True):
    """`public` is the address that tokens are handed out under, where it is not the one that is
    listened on."""

    host: str
    port: int
    data: Path
    certificate: str = ""
    key: str = ""
    public: str = ""
    forget_days: float = 30.0
    poll_seconds: float = POLL_SECONDS

    @property
    def base(self) -> str:
        scheme = "https" if self.certificate else "http"
        return (self.public or f"{scheme}://{bracketed(self.host)}:{self.port}").rstrip("/")


class PatientProtocol(H11Protocol):
    """Waits `HEAD_SECONDS` for the head of a request, where uvicorn would wait for ever. One that
    is being answered may take its time: a long poll does."""

    _patience: asyncio.TimerHandle | None = None

    def connection_made(self, transport: Any) -> None:
        super().connection_made(transport)
        self._wait_for_head()

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        if self.cycle is None or self.cycle.response_complete:
            self._wait_for_head()
        else:
            self._head_has_come()

    def connection_lost(self, exc: Exception | None) -> None:
        self._head_has_come()
        super().connection_lost(exc)

    def _wait_for_head(self) -> None:
        if self._patience is None:
            self._patience = self.loop.call_later(HEAD_SECONDS, self._give_up)

    def _head_has_come(self) -> None:
        if self._patience is not None:
            self._patience.cancel()
            self._patience = None

    def _give_up(self) -> None:
        if self.cycle is None or self.cycle.response_complete:
            self.transport.close()


async def serve(settings: DiscoverySettings, listening: Callable[[], None] = lambda: None) -> None:
    """Until SIGINT or SIGTERM. Calls `listening` once it listens. SpecError if it cannot."""
    raise_file_limit()
    registry = opened(settings.data)
    config = uvicorn.Config(
        application(DiscoveryHandler(registry, settings.base, settings.poll_seconds)),
        host=settings.host,
        port=settings.port,
        http=PatientProtocol,
        access_log=False,
        log_level="critical",
        timeout_keep_alive=75,
        timeout_graceful_shutdown=1,
        limit_concurrency=MOST_CONNECTIONS,
        backlog=4096,
        h11_max_incomplete_event_size=LARGEST_BODY,
        lifespan="off",
        ws="none",
    )
    config.load()
    config.ssl = server_context(settings)

    class Server(uvicorn.Server):
        async def startup(self, sockets: list[socket.socket] | None = None) -> None:
            await super().startup(sockets)
            if self.started:
                listening()

    sweeper = asyncio.create_task(sweep(registry, settings.forget_days))
    try:
        await Server(config).serve()
    except SystemExit as error:
        raise SpecError(
            f"The discovery service cannot listen on {settings.host}:{settings.port}.",
            remedy="Choose another address or port with --listen.",
        ) from error
    finally:
        sweeper.cancel()
        registry.close()


def opened(path: Path) -> Registry:
    try:
        return Registry(path)
    except (sqlite3.Error, OSError) as error:
        in_use = getattr(error, "sqlite_errorcode", None) in (
            sqlite3.SQLITE_BUSY,
            sqlite3.SQLITE_LOCKED,
        )
        raise SpecError(
            f"Tokens cannot be stored in {path}.",
            why="Another discovery service uses this file." if in_use else f"{error}.",
            remedy="Choose another file with --data.",
        ) from error


def server_context(settings: DiscoverySettings) -> ssl.SSLContext | None:
    if not settings.certificate:
        return None
    _, chain, key = read_client_files(
        None, settings.certificate, settings.key or settings.certificate
    )
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    try:
        with readable(chain) as certificates, readable(key) as private:
            context.load_cert_chain(certificates, private)
    except (ssl.SSLError, ValueError) as error:
        raise SpecError(
            f"The certificate {settings.certificate} and the key {settings.key} cannot be used.",
            why=f"{error}.",
        ) from error
    return context


def raise_file_limit() -> None:
    """Every member that waits holds a connection; most systems allow 1024 files unless more is
    asked for."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    needed = MOST_CONNECTIONS + 100
    wanted = needed if hard == resource.RLIM_INFINITY else min(needed, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        with suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def application(desk: DiscoveryHandler) -> Starlette:

    async def answer(request: Request) -> Response:
        body = await small_body(request)
        if isinstance(body, DiscoveryResponse):
            return worded(body, {"Connection": "close"})
        asked = DiscoveryRequest(request.method, request.url.path, dict(request.query_params), body)
        try:
            return worded(await desk.answer(asked))
        except sqlite3.Error as error:  # such as a full disk; etcd tries again after any 5xx
            return worded(text_answer(503, f"tokens cannot be stored at present: {error}\n"))

    def worded(found: DiscoveryResponse, more: dict[str, str] | None = None) -> Response:
        headers = more or {}
        if found.index is not None:
            headers["X-Etcd-Index"] = str(found.index)
        return Response(
            found.body, status_code=found.status, media_type=found.kind, headers=headers
        )

    methods = ["GET", "PUT", "POST", "DELETE", "HEAD", "PATCH"]
    return Starlette(routes=[Route("/{path:path}", answer, methods=methods)])


async def small_body(request: Request) -> bytes | DiscoveryResponse:
    """The body, or what to say where it is too large or trickles in."""

    found = b""
    try:
        async with asyncio.timeout(BODY_SECONDS):
            async for piece in request.stream():
                found += piece
                if len(found) > LARGEST_BODY:
                    return text_answer(413, f"the body is larger than {LARGEST_BODY} bytes\n")
    except TimeoutError:
        return text_answer(408, f"the body was not received within {BODY_SECONDS:.0f} s\n")
    except ClientDisconnect:
        return text_answer(400, "the connection was closed\n")
    return found


async def sweep(registry: Registry, days: float) -> None:
    while True:
        with suppress(sqlite3.Error):  # such as a full disk: the next time may succeed
            registry.forget(time.time() - days * 86400)
        await asyncio.sleep(FORGET_EVERY)
