"""Opens gRPC channels. Each endpoint has its own, so that a call can go to a certain member."""

from __future__ import annotations

import os
from dataclasses import dataclass, field

import grpc
import grpc.aio

from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport import dialer
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.etcd.transport.tls_context import system_authorities
from etcdpilot.etcd.transport.tls_files import read_client_files
from etcdpilot.files.user_files import UnreadableFile
from etcdpilot.model.errors import SpecError

SETTINGS: tuple[tuple[str, int], ...] = (
    # A range may be of any size; gRPC refuses answers of more than 4 MB by default.
    ("grpc.max_receive_message_length", -1),
    ("grpc.max_send_message_length", -1),
    # These settings detect a host that stopped answering within 11 s. etcd closes connections that
    # are pinged more often than every 5 s. Without ping_timeout_ms, gRPC waits a minute for the
    # answer to a ping.
    ("grpc.keepalive_time_ms", 8_000),
    ("grpc.http2.ping_timeout_ms", 3_000),
    # The kernel also ends the connection if sent bytes wait this long, as in a burst of writes to a
    # member that stalls. Their outcome is then unknown, so this outlasts the usual timeout.
    ("grpc.keepalive_timeout_ms", 6_000),
    ("grpc.http2.max_pings_without_data", 0),
    # By default, gRPC waits up to two minutes before it connects to a failed member again.
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    ("grpc.dns_min_time_between_resolutions_ms", 1_000),
    # By default, gRPC uses $http_proxy even for 127.0.0.1.
    ("grpc.enable_http_proxy", 0),
    # Channels of two clients with other certificates must not share a connection.
    ("grpc.use_local_subchannel_pool", 1),
    # Keep the size of the window. If it grows, gRPC reads a hundred megabytes ahead of a slow
    # consumer.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 4 * 1024 * 1024),
    # Only calls.py decides whether a call is repeated.
    ("grpc.enable_retries", 0),
)
# For a snapshot, which etcd sends in answers of 32 KiB.
THREAD_SETTINGS: tuple[tuple[str, int], ...] = (
    # The thread that reads also receives. By default, another one wakes it for each answer.
    ("SingleThreadedUnaryStream", 1),
)


@dataclass(frozen=True, slots=True)
class Tls:
    """Certificates for a client, as PEM. `Tls.from_files` reads them, and notices when they are
    renewed.

    Without `ca`, the client trusts the CA certificates of this machine. Without `cert` and `key`,
    it sends no client certificate. `server_name` is the name that the server's certificate must
    have, if it is not the endpoint's host."""

    ca: bytes | None = None
    cert: bytes | None = None
    key: bytes | None = field(default=None, repr=False)
    server_name: str | None = None
    files: tuple[str | None, ...] | None = None

    @classmethod
    def from_files(
        cls,
        ca: str | os.PathLike[str] | None = None,
        cert: str | os.PathLike[str] | None = None,
        key: str | os.PathLike[str] | None = None,
        *,
        server_name: str | None = None,
    ) -> Tls:
        """Read and check the files. They are read again when a server and this client no longer
        accept each other's certificates. OSError if one cannot be read, SpecError if it cannot be
        used."""
        files = tuple(None if path is None else os.fspath(path) for path in (ca, cert, key))
        try:
            found = read_client_files(*files)
        except UnreadableFile as unreadable:
            raise unreadable.error from None
        return cls(found[0] or None, found[1] or None, found[2] or None, server_name, files)

    def read_again(self) -> Tls:
        """The same credentials, read from the files again. Unchanged if the files cannot be
        read."""
        if self.files is None:
            return self
        try:
            return Tls.from_files(*self.files, server_name=self.server_name)
        except OSError, SpecError:
            return self

    def __post_init__(self) -> None:
        if any(isinstance(each, str) for each in (self.ca, self.cert, self.key)):
            raise TypeError(
                "Tls takes certificates as bytes. For files, write Tls.from_files(CA, CERT, KEY)."
            )
        if (self.cert is None) != (self.key is None):
            raise SpecError(
                "A client certificate needs its key, but only one of them was given.",
                remedy="Pass both the certificate and the key, or neither.",
            )


@dataclass(frozen=True, slots=True)
class TlsByMember(Tls):
    """Has other certificates for some members, by host and port."""

    exceptions: tuple[tuple[tuple[str, int], Tls], ...] = ()


def tls_for(endpoint: Endpoint, tls: Tls | None) -> Tls | None:
    if not isinstance(tls, TlsByMember):
        return tls
    return dict(tls.exceptions).get((endpoint.host, endpoint.port), tls)


def settings() -> tuple[tuple[str, int], ...]:
    """Add the time limit for one attempt to connect, which has a misleading name. TLS needs three
    round trips, which take a while over a WAN."""
    return (*SETTINGS, ("grpc.min_reconnect_backoff_ms", round(1000 * max(3, scaled(1)))))


def open_channel(endpoint: Endpoint, tls: Tls | None, relay: str = "") -> grpc.aio.Channel:
    """A channel that connects when it is first used. Call this in the event loop that uses the
    channel. `relay`: the socket of a `TlsRelay` to this endpoint."""
    if relay:
        return grpc.aio.insecure_channel(f"unix:{relay}", options=_relay_settings(endpoint, tls))
    endpoint = dialer.near(endpoint)
    if not endpoint.secure:
        return grpc.aio.insecure_channel(endpoint.address, options=settings())
    credentials, name = _credentials(endpoint, tls or Tls())
    return grpc.aio.secure_channel(endpoint.address, credentials, options=(*settings(), *name))


def open_plain_channel(endpoint: Endpoint, tls: Tls | None, relay: str = "") -> grpc.Channel:
    """A channel without asyncio, for a thread that waits for its answers."""
    if relay:
        options = (*_relay_settings(endpoint, tls), *THREAD_SETTINGS)
        return grpc.insecure_channel(f"unix:{relay}", options=options)
    endpoint, options = dialer.near(endpoint), (*settings(), *THREAD_SETTINGS)
    if not endpoint.secure:
        return grpc.insecure_channel(endpoint.address, options=options)
    credentials, name = _credentials(endpoint, tls or Tls())
    return grpc.secure_channel(endpoint.address, credentials, options=(*options, *name))


def _relay_settings(endpoint: Endpoint, tls: Tls | None) -> tuple[tuple[str, int | str], ...]:
    """A proxy may route by the authority, which would be the path of the socket."""
    name = endpoint.name or (tls.server_name if tls else None)
    return (*settings(), ("grpc.default_authority", name or endpoint.address))


def _credentials(
    endpoint: Endpoint, tls: Tls
) -> tuple[grpc.ChannelCredentials, tuple[tuple[str, str], ...]]:
    """gRPC's credentials, and the setting for the name that the server's certificate must have."""
    expected = endpoint.name or tls.server_name
    name = (("grpc.ssl_target_name_override", expected),) if expected else ()
    return grpc.ssl_channel_credentials(tls.ca or system_authorities(), tls.key, tls.cert), name
