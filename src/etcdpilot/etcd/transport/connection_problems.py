"""Finds out why there is no connection to an endpoint, by connecting to it without gRPC. gRPC
reports the reason only as text, which changes between its releases."""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from copy import replace

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.call_errors import Failure, TlsProblem
from etcdpilot.etcd.endpoints import HTTP2_GREETING, Endpoint
from etcdpilot.etcd.transport import dialer
from etcdpilot.etcd.transport.channels import Tls
from etcdpilot.etcd.transport.failures import TryFailed
from etcdpilot.etcd.transport.tls_context import shared_context
from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.unreachable import NoAnswer

# OpenSSL's X509_V_ERR_ numbers, and its names of errors.
NOT_YET_VALID, EXPIRED, NAME_MISMATCH, ADDRESS_MISMATCH = 9, 10, 62, 64
NO_TLS = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "HTTP_REQUEST", "PACKET_LENGTH_TOO_LONG")

type HeaderAt = Callable[[Endpoint], Awaitable[pb.Header]]

TRIES, PAUSE_SECONDS = 5, 0.05  # for a follower that is some writes behind


async def find_connection_problem(
    endpoint: Endpoint, tls: Tls | None, within: float
) -> Failure | None:
    """Why no request can be sent to this endpoint. None if Python can connect to it."""
    tls = tls or Tls()
    name = endpoint.name or tls.server_name or endpoint.host
    try:
        # Reading the authorities of this machine may take longer than the connection.
        context = shared_context(tls.ca, tls.cert, tls.key, "h2") if endpoint.secure else None
        async with asyncio.timeout(max(within, dialer.opening_seconds())):
            await _connect(endpoint, context, name if endpoint.secure else None)
    except TimeoutError:
        return hanging(endpoint, within)
    except _OtherProgram:
        return no_answer(endpoint, NoAnswer.OTHER_PROGRAM)
    except _PlainHttp:
        return _without_tls(endpoint)
    except ssl.SSLCertVerificationError as error:
        return not_sent(
            endpoint,
            f"its certificate is not accepted: {error.verify_message}",
            _certificate_problem(error.verify_code),
        )
    except ssl.SSLError as error:
        return _failed_handshake(endpoint, error)
    except socket.gaierror as error:
        return not_sent(endpoint, f"the name {endpoint.host} was not found: {error.strerror}")
    except ConnectionRefusedError:
        return no_answer(endpoint, NoAnswer.REFUSED)
    except OSError as error:
        cause = os.strerror(error.errno) if error.errno else str(error)
        return not_sent(endpoint, cause) if cause else no_answer(endpoint, NoAnswer.CLOSED)
    return None


def not_sent(endpoint: Endpoint, text: str, tls: TlsProblem | None = None) -> Failure:
    return Failure(str(endpoint), "UNAVAILABLE", text, sent=False, tls=tls)


def no_answer(endpoint: Endpoint, kind: NoAnswer, tls: TlsProblem | None = None) -> Failure:
    return replace(not_sent(endpoint, kind.value, tls), kind=kind)


def hanging(endpoint: Endpoint, within: float) -> Failure:
    return replace(
        no_answer(endpoint, NoAnswer.HANGING), text=f"no connection within {within:.1f} s"
    )


class _OtherProgram(Exception):
    """The answer is not HTTP/2."""


class _PlainHttp(Exception):
    """The port answers HTTP/2 without TLS."""


async def _connect(endpoint: Endpoint, context: ssl.SSLContext | None, name: str | None) -> None:
    try:
        reader, writer = await dialer.connect(
            endpoint.host, endpoint.port, ssl=context, server_hostname=name
        )
    except ConnectionResetError, ssl.SSLEOFError:
        # Without TLS, etcd closes the connection at a handshake. So does a port that leads nowhere.
        if context is not None and await _answers_without_tls(endpoint):
            raise _PlainHttp from None
        raise
    try:
        # Only an answer proves that the server accepted our certificate.
        writer.write(HTTP2_GREETING)
        answer = await reader.read(1)
        if not answer:
            raise ConnectionResetError
        if answer != b"\0":  # HTTP/2 begins with the length of a short frame
            raise _OtherProgram
    finally:
        writer.close()
        with suppress(OSError):
            await writer.wait_closed()


async def _answers_without_tls(endpoint: Endpoint) -> bool:
    try:
        await _connect(endpoint, None, None)
    except OSError, _OtherProgram:
        return False
    return True


def _without_tls(endpoint: Endpoint) -> Failure:
    return not_sent(endpoint, "it does not speak TLS", TlsProblem.NO_TLS)


def _failed_handshake(endpoint: Endpoint, error: ssl.SSLError) -> Failure:
    name = error.reason or ""
    if name == "TLSV1_ALERT_INTERNAL_ERROR":  # what Go answers if it finds no certificate
        return no_answer(endpoint, NoAnswer.WITHOUT_CERTIFICATE, TlsProblem.OTHER)
    if "_ALERT_" in name:
        return not_sent(
            endpoint,
            f"it refused the client certificate, or wants one ({name})",
            TlsProblem.CLIENT_REFUSED,
        )
    if name in NO_TLS:
        return _without_tls(endpoint)
    return not_sent(
        endpoint, f"the TLS handshake failed{f' ({name})' if name else ''}", TlsProblem.OTHER
    )


def _certificate_problem(verify_code: int) -> TlsProblem:
    if verify_code in (NOT_YET_VALID, EXPIRED):
        return TlsProblem.NOT_VALID_NOW
    if verify_code in (NAME_MISMATCH, ADDRESS_MISMATCH):
        return TlsProblem.WRONG_NAME
    return TlsProblem.WRONG_AUTHORITY


# Asks who answers at an address, without sending a password or a token.
#
# Over http, no certificate shows that an address from the member list leads to that member. Members
# often advertise `localhost`, where this machine may run another program, or another cluster.


async def require_listed_member(
    header_at: HeaderAt, endpoint: Endpoint, named: Sequence[Endpoint]
) -> None:
    """Raise TryFailed unless the member that advertises this endpoint answers there.

    All clusters that start with the same options have the same IDs. So on this machine, the member
    must also be as far as one at the endpoints that the user has `named`.
    """
    header = await header_at(endpoint)
    if header.member_id != endpoint.listed_as:
        why = f"the member {header.member_id:x} answers there, not {endpoint.listed_as:x}"
    elif is_own_machine(endpoint.host) and not await is_in_step(header_at, endpoint, named):
        why = "it may be of another cluster with the same IDs"
    else:
        return
    text = f"{why}, so it gets no password over http unless you name it in the endpoints"
    raise TryFailed(not_sent(endpoint, text))


async def is_in_step(header_at: HeaderAt, endpoint: Endpoint, named: Sequence[Endpoint]) -> bool:
    """Tell whether the member there has the term and the revision of a named one.

    Under load, each of the two must reach the revision that the other had before.
    """
    for reference in named:
        reached = 0
        with suppress(TryFailed):
            for _ in range(TRIES):
                own = await header_at(endpoint)
                other = await header_at(reference)
                reached = reached or max(own.revision, other.revision)
                is_same = (own.cluster_id, own.raft_term) == (other.cluster_id, other.raft_term)
                if is_same and min(own.revision, other.revision) >= reached:
                    return True
                await asyncio.sleep(PAUSE_SECONDS)
    return False
