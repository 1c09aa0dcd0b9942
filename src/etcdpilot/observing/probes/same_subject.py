"""TLS with members whose certificate has the same subject as its CA, as tutorials make them.

etcd and gRPC accept such a certificate, but OpenSSL takes it for self-signed (TLS-014). So its
signature is checked here. OpenSSL then trusts only this one, and checks its names and dates.
"""

import asyncio
import ssl
from copy import replace
from datetime import UTC, datetime

from etcdpilot.etcd.cluster_connection import ClusterConnection, TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.http_session import HttpSession, context_for
from etcdpilot.etcd.transport import dialer

SECONDS = 5.0
SELF_SIGNED = 18  # X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT


class MemberSession(HttpSession):
    def __init__(self, connection: ClusterConnection, member: str) -> None:
        endpoint, own = connection.endpoints[member], connection.credentials
        own = own and own.at(endpoint)
        super().__init__(endpoint, context_for(own) if endpoint.secure else None)
        self._own = own

    async def _connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        try:
            return await super()._connect()
        except ssl.SSLError as error:
            pinned = await trusting_its_leaf(error, self.endpoint, self._own)
            if pinned is None:
                raise
        self._context = context_for(pinned)
        return await super()._connect()


async def trusting_its_leaf(
    error: Exception, endpoint: Endpoint, own: TlsCredentials | None
) -> TlsCredentials | None:
    """For a second handshake, after one has ended with `error`. None if that has another cause."""
    if own is None or getattr(error, "verify_code", None) != SELF_SIGNED:
        return None
    unchecked = context_for(own)  # nothing is sent on this connection
    unchecked.check_hostname, unchecked.verify_mode = False, ssl.CERT_NONE
    name = endpoint.name or endpoint.host
    try:
        async with asyncio.timeout(SECONDS + dialer.opening_seconds()):
            _, writer = await dialer.connect(
                endpoint.host, endpoint.port, ssl=unchecked, server_hostname=name
            )
    except OSError:
        return None
    shown = writer.get_extra_info("ssl_object").getpeercert(binary_form=True)
    writer.transport.abort()
    leaf = ssl.DER_cert_to_PEM_cert(shown).encode()
    return replace(own, ca=leaf) if is_signed(leaf, own.ca) and leaf != own.ca else None


def is_signed(leaf: bytes, trusted: bytes) -> bool:
    """By a CA that is valid now."""
    from etcdpilot.pki.certificate_parser import chain_or_nothing  # loads cryptography

    path = chain_or_nothing(leaf, trusted)
    return bool(path) and path[-1].not_before <= datetime.now(UTC) <= path[-1].not_after
