"""Requests to what etcd serves over HTTP/1.1: its metrics, its gateway and its v2 API.

Python's `http.client` needs threads, takes long to import, and cannot verify another name than the
one that it connects to, which tunnels need.
"""

from __future__ import annotations

import asyncio
import re
import ssl
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Self
from weakref import WeakKeyDictionary

from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport import dialer
from etcdpilot.etcd.transport.tls_context import client_context
from etcdpilot.libs.request_log import traced
from etcdpilot.libs.values import dataclass

if TYPE_CHECKING:
    from etcdpilot.etcd.cluster_connection import TlsCredentials

MADE_FROM: WeakKeyDictionary[ssl.SSLContext, TlsCredentials] = WeakKeyDictionary()
LARGEST = 8 * 2**20
FIXED_PATH = re.compile(r"/v3/[a-z/]+|/(v2/)?(keys|members|stats|metrics|version|health|readyz)")
STATUS = re.compile(r"HTTP/(\S+) (\d{3})\b")


class NotHttp(ValueError):
    """The server closed the connection, or speaks another protocol."""

    def __init__(self) -> None:
        super().__init__("its answer is not HTTP")


@dataclass(frozen=True, slots=True)
class HttpResponse:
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
        self.headers: list[str] = []  # further lines for every request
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
        content = body.encode()
        lines = [f"{method} {path} HTTP/1.1", f"Host: {self.endpoint.address}", "Accept: */*"]
        lines += self.headers
        lines += [f"Content-Type: {kind}", f"Content-Length: {len(content)}"] if body else []
        is_reusable = False
        try:
            writer.write("\r\n".join((*lines, "", "")).encode() + content)
            answer, is_reusable = await read_answer(reader, first)
        except (asyncio.IncompleteReadError, asyncio.LimitOverrunError) as error:
            raise NotHttp from error
        finally:
            if not is_reusable:
                self.close()
        return answer

    async def _connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        to = self.endpoint
        if to.secure and self._context is None:
            raise ValueError("the certificates cannot be used")
        return await dialer.connect(
            to.host,
            to.port,
            ssl=context_at(to, self._context) if to.secure else None,
            server_hostname=(to.name or to.host) if to.secure else None,
            limit=LARGEST,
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


async def read_answer(reader: asyncio.StreamReader, first: int | None) -> tuple[HttpResponse, bool]:
    """Also whether another request may follow on this connection."""
    head = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1")
    seen, status = datetime.now(UTC), STATUS.match(head)
    if status is None:
        raise NotHttp
    lines = (line.partition(":") for line in head.splitlines())
    fields = {name.lower(): value.strip() for name, _, value in lines}
    body, is_delimited = await read_body(reader, fields, first or LARGEST)
    if first is None and len(body) >= LARGEST:
        raise ValueError("its answer is very long")
    answer = HttpResponse(
        int(status[2]),
        body.decode(errors="replace"),
        fields.get("date", ""),
        seen,
        fields.get("x-etcd-cluster-id", ""),
    )
    return answer, is_delimited and status[1] == "1.1" and fields.get("connection") != "close"


async def read_body(
    reader: asyncio.StreamReader, fields: Mapping[str, str], most: int
) -> tuple[bytes, bool]:
    """Up to `most` bytes, and whether the body has ended while the connection has not."""
    if fields.get("transfer-encoding") == "chunked":
        return await read_chunks(reader, most)
    if fields.get("content-length", "").isdecimal():
        length = int(fields["content-length"])
        return await reader.readexactly(min(length, most)), length <= most
    try:
        return await reader.readexactly(most), False
    except asyncio.IncompleteReadError as end:
        return end.partial, False


async def read_chunks(reader: asyncio.StreamReader, most: int) -> tuple[bytes, bool]:
    body = bytearray()
    while size := chunk_size(await reader.readuntil(b"\r\n")):
        body += await reader.readexactly(min(size, most - len(body)))
        if len(body) == most:
            return bytes(body), False
        await reader.readexactly(2)
    for _ in range(100):  # the gateway sends trailers
        if await reader.readuntil(b"\r\n") == b"\r\n":
            return bytes(body), True
    return bytes(body), False


def chunk_size(line: bytes) -> int:
    digits = re.match(rb"[0-9a-fA-F]{1,16}", line)
    if digits is None:
        raise NotHttp
    return int(digits[0], 16)
