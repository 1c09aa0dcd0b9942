"""A TLS server on loopback, and its certificates."""

from __future__ import annotations

import socket
import ssl
import threading
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

from etcdpilot.model.spec.certificates import CLIENT_AUTHORITY, AuthoritySpec, CertificateSpec
from etcdpilot.observing.probes.handshake import ClientPair, HandshakeTarget
from etcdpilot.pki.authority import Authority, issue, make_authority
from tests.support.certificate_specs import server_spec

NOW = datetime.now(UTC)
LOOPBACK = server_spec("etcd-0", ["127.0.0.1"])


@dataclass
class Files:
    """A folder with one member's server.pem, server-key.pem and ca.pem, and the CA that signed
    them."""

    folder: Path
    authority: Authority

    def write(
        self, name: str, spec: CertificateSpec, now: datetime = NOW, by: Authority | None = None
    ) -> ClientPair:
        made = issue(by or self.authority, spec, now)
        identity = ClientPair(self.folder / f"{name}.pem", self.folder / f"{name}-key.pem")
        identity.certificate.write_bytes(made.certificate_pem)
        identity.key.touch(0o600)
        identity.key.write_bytes(made.key_pem)
        return identity


def new_authority() -> Authority:
    long_ago = NOW - timedelta(days=100)
    return make_authority(
        AuthoritySpec(CLIENT_AUTHORITY, "test CA", lifetime=timedelta(days=3650)), long_ago
    )


def new_files(folder: Path) -> Files:
    folder.mkdir(parents=True, exist_ok=True)
    files = Files(folder, new_authority())
    (folder / "ca.pem").write_bytes(files.authority.certificate_pem)
    files.write("server", LOOPBACK)
    return files


class tls_server:
    """A TLS listener in Python that requires a client certificate, and answers every request with
    an empty HTTP response."""

    def __init__(
        self, folder: Path, spec: CertificateSpec, version: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3
    ) -> None:
        self.files = new_files(folder)
        own = self.files.write("server", spec)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.minimum_version = self.context.maximum_version = version
        self.context.load_cert_chain(own.certificate, own.key)
        self.context.load_verify_locations(self.files.folder / "ca.pem")
        self.context.verify_mode = ssl.CERT_REQUIRED

    async def __aenter__(self) -> tuple[HandshakeTarget, Files]:
        self.listener = socket.create_server(("127.0.0.1", 0))
        threading.Thread(target=self._serve, daemon=True).start()
        url = f"https://127.0.0.1:{self.listener.getsockname()[1]}"
        client = self.files.write("client", CertificateSpec.of_client("root"))
        return HandshakeTarget(url, self.files.authority.certificate_pem, client), self.files

    async def __aexit__(self, *_: object) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def _serve(self) -> None:
        """Serve one connection after the other. This runs in a thread, because the TLS server of
        asyncio closes connections without sending its alerts."""
        while True:
            try:
                connection, _ = self.listener.accept()
            except OSError:
                return
            connection.settimeout(5)
            try:
                with self.context.wrap_socket(connection, server_side=True) as session:
                    session.recv(4096)
                    session.sendall(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
            except OSError:  # includes ssl.SSLError: the client was rejected
                connection.close()
