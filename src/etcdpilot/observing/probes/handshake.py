"""Makes a TLS handshake with a listener, and finds out why it fails.

etcd rejects a client with an alert, by closing the connection, or by not answering, depending on
its version and the listener. etcdctl only reports a deadline in all of these cases.
"""

import asyncio
import ssl
from asyncio import StreamReader, StreamWriter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import urlsplit

from msgspec import Struct

from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport import dialer
from etcdpilot.etcd.transport.dialer import certified_name, opening_seconds
from etcdpilot.etcd.transport.tls_context import is_for_every_address, readable
from etcdpilot.etcd.transport.tls_files import read_client_files
from etcdpilot.files.user_files import read_pem
from etcdpilot.libs import pem
from etcdpilot.model.errors import SpecError
from etcdpilot.model.reports.handshakes import Handshake, HandshakeOutcome
from etcdpilot.model.spec.certificates import CLIENT_AUTH

RECORD_BYTES = 65536
# How long to wait for data after a TLS 1.3 handshake, before the first request. Go's listeners send
# a ticket, or an alert about our certificate, at once; others may send nothing.
SETTLE_SECONDS = 0.25

ANSWER_BYTES = 4096
SELF_SIGNED = 18  # X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT
# By the numbers of OpenSSL's errors, which x509_vfy.h calls X509_V_ERR_…
OF_VERIFY_CODE = {
    9: HandshakeOutcome.NOT_YET_VALID,
    10: HandshakeOutcome.EXPIRED,
    26: HandshakeOutcome.WRONG_USAGE,
    **dict.fromkeys((62, 64), HandshakeOutcome.NAME_MISMATCH),
    **dict.fromkeys((2, 7, 18, 19, 20, 21, 24, 30, 79), HandshakeOutcome.WRONG_AUTHORITY),
}
ALERT_RECORD = b"\x15\x03"
# A part of the answer of Go's HTTPS servers to plain HTTP.
NOT_A_TLS_CLIENT = b"to an HTTPS server"


# TLS in separate steps, so that the caller knows which step failed.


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


class ClientPair(Struct, frozen=True):
    """The files of a client certificate and its key."""

    certificate: Path
    key: Path


class HandshakeTarget(Struct, frozen=True):
    """Where to connect, and with which certificate."""

    url: str
    trusted: bytes  # PEM of the authorities that may have signed the listener's certificate
    identity: ClientPair | None = None
    server_name: str = ""  # the name to check in the certificate; empty: the host of the URL

    @property
    def host(self) -> str:
        return urlsplit(self.url).hostname or ""

    @property
    def port(self) -> int:
        parts = urlsplit(self.url)
        return parts.port or (443 if parts.scheme == "https" else 80)

    @property
    def expected_name(self) -> str:
        return certified_name(Endpoint(self.host, self.port, True, self.server_name))

    @property
    def encrypted(self) -> bool:
        return urlsplit(self.url).scheme == "https"

    @property
    def request(self) -> bytes:
        """A small request that client and peer listeners both answer."""
        return f"GET /version HTTP/1.1\r\nHost: {self.host}\r\nConnection: close\r\n\r\n".encode()


async def shake_hands(
    target: HandshakeTarget, *, within: float = 3.0, context: ssl.SSLContext | None = None
) -> Handshake:
    """Try once, for at most `within` seconds. SpecError if our own certificates cannot be used."""
    context = context or verifying_context(target) if target.encrypted else None
    try:
        async with asyncio.timeout(within + opening_seconds()):
            if context is None:
                return await _speak_http(target)
            return await _speak_tls(target, context)
    except TimeoutError:
        return Handshake(target.url, HandshakeOutcome.TIMEOUT, f"no answer within {within:g} s")
    except ConnectionRefusedError as error:
        return Handshake(target.url, HandshakeOutcome.REFUSED, str(error))
    except OSError as error:
        return Handshake(target.url, HandshakeOutcome.UNREACHABLE, str(error))


def verifying_context(target: HandshakeTarget) -> ssl.SSLContext:
    """Trusts only the target's authorities. An intermediate can be one of them, as in Go."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    try:
        context.load_verify_locations(cadata=pem.certificates(target.trusted).decode())
        context.check_hostname = not is_for_every_address(target.trusted)
    except (ssl.SSLError, ValueError) as error:
        raise SpecError(
            "The file of trusted CAs does not contain certificates in PEM.", why=str(error)
        ) from error
    _load_identity(context, target.identity)
    return context


def _load_identity(context: ssl.SSLContext, identity: ClientPair | None) -> None:
    if identity is None:
        return
    _, chain, key = read_client_files(None, str(identity.certificate), str(identity.key))
    try:
        with readable(chain) as certificates, readable(key) as private:
            context.load_cert_chain(certificates, private, password="")
    except (ssl.SSLError, ValueError) as error:
        what = f"The client certificate {identity.certificate} and the key {identity.key} cannot be used."
        raise SpecError(what, why=str(error)) from error


async def _speak_tls(target: HandshakeTarget, context: ssl.SSLContext) -> Handshake:
    async with tcp_connection(target.host, target.port) as (reader, writer):
        session = TlsSession(reader, writer, context, target.expected_name)
        try:
            await session.shake_hands()
            await session.settle()
            answer = await session.ask(target.request, ANSWER_BYTES)
        except ssl.SSLCertVerificationError as error:
            outcome = OF_VERIFY_CODE.get(error.verify_code, HandshakeOutcome.FAILED)
            chain = await served_chain(target)
            if chain and error.verify_code == SELF_SIGNED:
                from etcdpilot.pki.certificate_parser import chain_or_nothing

                if chain_or_nothing(b"".join(chain), target.trusted):
                    outcome = HandshakeOutcome.SAME_SUBJECT
            return Handshake(target.url, outcome, error.verify_message, chain)
        except (ssl.SSLError, Closed, ConnectionResetError, BrokenPipeError) as error:
            return await _turned_away(target, session, error)
    outcome = HandshakeOutcome.ACCEPTED if answer else HandshakeOutcome.CLOSED
    return Handshake(target.url, outcome, "", session.chain, session.protocol)


async def _turned_away(target: HandshakeTarget, session: TlsSession, error: Exception) -> Handshake:
    """The listener closed the connection: because of our certificate, because it does not use TLS,
    or for another reason."""
    why = getattr(error, "reason", None) or str(error)
    if not session.chain and await _answers_http(target):
        return Handshake(target.url, HandshakeOutcome.SPEAKS_HTTP, why)
    if isinstance(error, ssl.SSLError) and why not in ALERTS_ABOUT_CLIENTS:
        return Handshake(target.url, HandshakeOutcome.FAILED, why, session.chain)
    chain = session.chain or await served_chain(target)
    if not chain and not isinstance(error, ssl.SSLError):
        # A tunnel or a load balancer accepts connections even if nothing listens behind it.
        return Handshake(target.url, HandshakeOutcome.CLOSED, why)
    # A peer listener closes without an alert if our certificate does not contain our address.
    silent = not isinstance(error, ssl.SSLError) and target.identity is not None
    outcome = _about_client(target.identity, why)
    if silent and outcome is HandshakeOutcome.CLIENT_OF_ANOTHER_AUTHORITY:
        outcome = HandshakeOutcome.CLOSED
    return Handshake(target.url, outcome, why, chain, session.protocol)


# Go before 1.21 sends bad_certificate for all of them; our own certificate then shows the reason.
ALERTS_ABOUT_CLIENTS = {
    "TLSV13_ALERT_CERTIFICATE_REQUIRED",
    "SSLV3_ALERT_BAD_CERTIFICATE",
    "TLSV1_ALERT_UNKNOWN_CA",
    "SSLV3_ALERT_CERTIFICATE_UNKNOWN",
    "SSLV3_ALERT_CERTIFICATE_EXPIRED",
    "SSLV3_ALERT_UNSUPPORTED_CERTIFICATE",
    "SSLV3_ALERT_HANDSHAKE_FAILURE",
    "TLSV1_ALERT_ACCESS_DENIED",
}


def _about_client(identity: ClientPair | None, why: str) -> HandshakeOutcome:
    if identity is None or why == "TLSV13_ALERT_CERTIFICATE_REQUIRED":
        return HandshakeOutcome.CLIENT_MISSING
    from etcdpilot.pki.certificate_parser import read_certificate  # cryptography is slow to import

    ours = read_certificate(read_pem(identity.certificate))
    now = datetime.now(UTC)
    if now > ours.not_after:
        return HandshakeOutcome.CLIENT_EXPIRED
    if now < ours.not_before:
        return HandshakeOutcome.CLIENT_NOT_YET_VALID
    if ours.extended_usages and not {CLIENT_AUTH, "any"} & set(ours.extended_usages):
        return HandshakeOutcome.CLIENT_WITHOUT_USAGE
    return HandshakeOutcome.CLIENT_OF_ANOTHER_AUTHORITY


async def served_chain(
    target: HandshakeTarget, context: ssl.SSLContext | None = None
) -> tuple[bytes, ...]:
    """The chain that the listener shows, read without checking it, and without a client certificate
    unless `context` has one."""
    context = context or ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    try:
        async with tcp_connection(target.host, target.port) as (reader, writer):
            session = TlsSession(reader, writer, context, target.expected_name)
            try:
                await session.shake_hands()
            except ssl.SSLError, Closed:
                pass  # a TLS 1.2 listener that requires a client certificate has sent its own before
            return session.chain
    except OSError:
        return ()


async def _speak_http(target: HandshakeTarget) -> Handshake:
    answer = await _plain_answer(target)
    if answer.startswith(ALERT_RECORD) or NOT_A_TLS_CLIENT in answer:
        why = "it answers HTTP with TLS"
        return Handshake(target.url, HandshakeOutcome.SPEAKS_TLS, why, await served_chain(target))
    if answer.startswith(b"HTTP/"):
        return Handshake(target.url, HandshakeOutcome.ACCEPTED)
    if chain := await served_chain(target):
        why = "it closes HTTP connections, but answers with TLS"
        return Handshake(target.url, HandshakeOutcome.SPEAKS_TLS, why, chain)
    why = "it closed the connection without answering"
    return Handshake(target.url, HandshakeOutcome.CLOSED, why)


async def _answers_http(target: HandshakeTarget) -> bool:
    try:
        answer = await _plain_answer(target)
    except OSError:
        return False
    return answer.startswith(b"HTTP/") and NOT_A_TLS_CLIENT not in answer


async def _plain_answer(target: HandshakeTarget) -> bytes:
    async with tcp_connection(target.host, target.port) as (reader, writer):
        writer.write(target.request)
        await writer.drain()
        try:
            return await reader.read(ANSWER_BYTES)
        except ConnectionResetError:
            return b""
