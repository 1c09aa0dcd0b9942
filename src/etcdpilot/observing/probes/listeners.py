"""Reads when the certificate of a listener expires, with a TLS handshake."""

import asyncio
import ssl
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime

from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport import dialer
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.etcd.transport.tls_context import client_context, quick_context
from etcdpilot.model.knowledge import Known, Unknown

HANDSHAKE_SECONDS = 0.8
MakeContext = Callable[[bytes, bytes, bytes], ssl.SSLContext]
MONTHS = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]


async def certificate_end(
    endpoint: Endpoint,
    own: TlsCredentials,
    seconds: float = HANDSHAKE_SECONDS,
    make_context: MakeContext = quick_context,
) -> Known[datetime] | Unknown:
    """Of the certificate that the member uses, which may differ from the file on its disk."""
    own = own.at(endpoint)
    try:
        context = make_context(own.ca, own.certificate, own.key)
        _, writer = await asyncio.wait_for(
            dialer.connect(
                endpoint.host,
                endpoint.port,
                ssl=context,
                server_hostname=endpoint.name or endpoint.host,
            ),
            scaled(seconds) + dialer.opening_seconds(),
        )
    except (ssl.SSLError, ConnectionResetError) as error:
        if make_context is quick_context:  # a proxy may want another curve
            return await certificate_end(endpoint, own, seconds, client_context)
        from etcdpilot.observing.probes.same_subject import trusting_its_leaf

        if pinned := await trusting_its_leaf(error, endpoint, own):
            return await certificate_end(endpoint, pinned, seconds, client_context)
        return Unknown(str(error) or "it closed the connection")
    except (TimeoutError, OSError, ValueError) as error:
        return Unknown(str(error) or "it did not answer in time")
    try:
        served = writer.get_extra_info("peercert") or {}
    finally:
        writer.close()
        with suppress(OSError, asyncio.TimeoutError):
            await asyncio.wait_for(writer.wait_closed(), HANDSHAKE_SECONDS)
    if "notAfter" not in served:
        return Unknown("it shows no certificate")
    return Known(time_of(str(served["notAfter"])))


def time_of(text: str) -> datetime:
    """Parse OpenSSL's `Jan  5 09:34:43 2018 GMT`. Importing strptime takes longer than a
    handshake."""
    month, day, clock, year, _ = text.split()
    date = f"{year}-{MONTHS.index(month) + 1:02}-{int(day):02}"
    return datetime.fromisoformat(f"{date}T{clock}+00:00")
