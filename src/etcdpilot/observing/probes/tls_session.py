"""TLS in separate steps, so that the caller knows which step failed."""

import asyncio
import ssl
from asyncio import StreamReader, StreamWriter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from etcdpilot.etcd.transport import dialer

RECORD_BYTES = 65536
# How long to wait for data after a TLS 1.3 handshake, before the first request. Go's listeners send
# a ticket, or an alert about our certificate, at once; others may send nothing.
SETTLE_SECONDS = 0.25


class Closed(Exception):
    """The other side ended the connection without an alert."""

    def __str__(self) -> str:
        return "the connection was closed without a reason"


@asynccontextmanager
async def tcp_connection(host: str, port: int) -> AsyncIterator[tuple[StreamReader, StreamWriter]]:
    """Connect for the time of the block. OSError if that fails."""
    reader, writer = await dialer.connect(host, port)
    try:
        yield reader, writer
    finally:
        writer.transport.abort()


class TlsSession:
    """The client's side of a session."""

    def __init__(
        self, reader: StreamReader, writer: StreamWriter, context: ssl.SSLContext, server_name: str
    ) -> None:
        self._reader, self._writer = reader, writer
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._early = b""  # received before the first request
        server_name = dialer.name_to_send(context, server_name)
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=server_name)

    @property
    def protocol(self) -> str:
        return self._tls.version() or ""

    @property
    def chain(self) -> tuple[bytes, ...]:
        """The certificates that the listener has shown, in DER, the leaf first."""
        return tuple(self._tls.get_unverified_chain())

    async def shake_hands(self) -> None:
        """ssl.SSLError with the alert or our own check's result; `Closed` without one."""
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                await self._flush()
                await self._fill()
            except ssl.SSLError:
                await self._flush()  # our alert, so that the listener's log says why
                raise
            else:
                return await self._flush()

    async def settle(self) -> None:
        """Wait until the listener has checked our certificate.

        In TLS 1.3 it does so after our side of the handshake. A request that is sent meanwhile can
        be answered with a reset, which loses the alert.
        """
        if self.protocol != "TLSv1.3":
            return
        try:
            async with asyncio.timeout(SETTLE_SECONDS):
                await self._fill()
        except TimeoutError:
            return
        self._take_in()

    async def ask(self, question: bytes, limit: int) -> bytes:
        """Send a request and return the first bytes of the answer; ssl.SSLError or `Closed` without
        one."""
        self._tls.write(question)
        await self._flush()
        while True:
            try:
                return self._early + self._tls.read(limit)
            except ssl.SSLWantReadError:
                await self._fill()
            except ssl.SSLZeroReturnError:
                return b""

    def _take_in(self) -> None:
        """Process what was received: an alert is raised, a ticket is kept."""
        try:
            self._early += self._tls.read(1)
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLZeroReturnError:
            raise Closed from None

    async def _flush(self) -> None:
        if data := self._outgoing.read():
            self._writer.write(data)
            await self._writer.drain()

    async def _fill(self) -> None:
        data = await self._reader.read(RECORD_BYTES)
        if not data:
            self._incoming.write_eof()
            raise Closed
        self._incoming.write(data)
