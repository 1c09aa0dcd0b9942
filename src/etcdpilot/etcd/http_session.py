"""Requests to what etcd serves over HTTP/1.1: its metrics, its gateway and its v2 API.

It uses h11, which speaks HTTP for httpx2, on the connections of `dialer.py`. Importing all of
httpx2 would make `doctor` a sixth slower, and members need no proxy, redirect or pool.
"""

from __future__ import annotations

__lazy_modules__ = ["h11"]

import asyncio
import re
import ssl
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Self
from weakref import WeakKeyDictionary

import h11
from msgspec import Struct

from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport import dialer
from etcdpilot.etcd.transport.tls_context import client_context
from etcdpilot.libs.request_log import traced

if TYPE_CHECKING:
    from etcdpilot.etcd.cluster_connection import TlsCredentials

MADE_FROM: WeakKeyDictionary[ssl.SSLContext, TlsCredentials] = WeakKeyDictionary()
LARGEST = 8 * 2**20
FIXED_PATH = re.compile(r"/v3/[a-z/]+|/(v2/)?(keys|members|stats|metrics|version|health|readyz)")
PIECE = 2**16


class NotHttp(ValueError):
    """The server closed the connection, or speaks another protocol."""

    def __init__(self) -> None:
        super().__init__("its answer is not HTTP")


class HttpResponse(Struct, frozen=True):
    """`date`: the header of that name. `seen`: when it arrived here. `cluster_id`: from the header
    that peer ports send."""

    status: int
    body: str
    date: str
    seen: datetime
    cluster_id: str = ""


class HttpSession:
    """One request after the other, on one connection for as long as the server keeps it open."""

    def __init__(self, endpoint: Endpoint, context: ssl.SSLContext | None) -> None:
        self.headers: dict[str, str] = {}  # for every request
        self.endpoint, self._context = endpoint, context
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        if self._streams is not None:
            self._streams[1].transport.abort()
        self._streams = None

    async def request(
        self, method: str, path: str, body: str = "", kind: str = "", *, first: int | None = None
    ) -> HttpResponse:
        """OSError or ValueError if there is no answer that can be read, or a very long one.

        `kind`: the content type of `body`. `first`: only this many bytes of the answer are read.
        """
        with traced("http", self.endpoint, f"{method} {without_keys(path)}"):
            return await self._request(method, path, body, kind, first)

    async def _request(
        self, method: str, path: str, body: str, kind: str, first: int | None
    ) -> HttpResponse:
        reader, writer = self._streams = self._streams or await self._connect()
        headers = {"Host": self.endpoint.address, "Accept": "*/*", **self.headers}
        content = body.encode()
        if content:
            headers |= {"Content-Type": kind, "Content-Length": str(len(content))}
        protocol = h11.Connection(h11.CLIENT)
        try:
            head = h11.Request(method=method, target=path, headers=list(headers.items()))
            events = (head, h11.Data(content), h11.EndOfMessage())
            writer.write(b"".join(protocol.send(event) or b"" for event in events))
            return await read_answer(protocol, reader, first)
        except h11.RemoteProtocolError as error:
            raise NotHttp from error
        except h11.LocalProtocolError:  # its text would quote a key
            raise ValueError("the request is not valid HTTP") from None
        finally:
            if protocol.their_state is not h11.DONE:
                self.close()

    async def _connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        to = self.endpoint
        if to.secure and self._context is None:
            raise ValueError("the certificates cannot be used")
        return await dialer.connect(
            to.host,
            to.port,
            ssl=context_at(to, self._context) if to.secure else None,
            server_hostname=(to.name or to.host) if to.secure else None,
            for_http=True,
        )


def context_for(own: TlsCredentials | None) -> ssl.SSLContext:
    if own is None:
        return client_context(None, None, None)
    context = client_context(own.ca, own.certificate, own.key)
    if own.exceptions:
        MADE_FROM[context] = own
    return context


def context_at(endpoint: Endpoint, context: ssl.SSLContext | None) -> ssl.SSLContext | None:
    """Return a context like this one, with the credentials that this endpoint needs."""
    own = MADE_FROM.get(context) if context else None
    if context is None or own is None or own.at(endpoint) is own:
        return context
    other = context_for(own.at(endpoint))
    other.check_hostname, other.verify_mode = context.check_hostname, context.verify_mode
    return other


def without_keys(path: str) -> str:
    """The paths of the v2 API and of discovery contain keys, values and tokens."""
    known = FIXED_PATH.match(path)
    start = known[0] if known else "/"
    return start if start == path else f"{start}…"


async def get(endpoint: Endpoint, path: str, context: ssl.SSLContext | None) -> HttpResponse:
    """One page, on a connection of its own."""
    with HttpSession(endpoint, context) as session:
        return await session.request("GET", path)


async def read_answer(
    protocol: h11.Connection, reader: asyncio.StreamReader, first: int | None
) -> HttpResponse:
    head = await next_event(protocol, reader)
    if not isinstance(head, h11.Response):
        raise NotHttp
    seen, body, most = datetime.now(UTC), bytearray(), first or LARGEST
    while len(body) < most and isinstance(piece := await next_event(protocol, reader), h11.Data):
        body += piece.data
    if first is None and len(body) >= LARGEST:
        raise ValueError("its answer is very long")
    fields = dict(head.headers)
    return HttpResponse(
        head.status_code,
        body[:most].decode(errors="replace"),
        fields.get(b"date", b"").decode("latin-1"),
        seen,
        fields.get(b"x-etcd-cluster-id", b"").decode("latin-1"),
    )


async def next_event(protocol: h11.Connection, reader: asyncio.StreamReader) -> object:
    while (event := protocol.next_event()) is h11.NEED_DATA:
        protocol.receive_data(await reader.read(PIECE))
    return event
