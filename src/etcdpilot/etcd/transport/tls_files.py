"""Reads the CA, the certificate and the key of a client, and checks them before it connects."""

from __future__ import annotations

import ssl
from functools import lru_cache

from etcdpilot.etcd.transport.tls_context import readable
from etcdpilot.files.pem_files import read_pem
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError


def read_client_files(ca: str | None, cert: str | None, key: str | None) -> tuple[bytes, ...]:
    """The three files as clean PEM, and empty for one that is not given. SpecError names the file
    that cannot be used. TLS libraries would only say that the handshake failed."""
    trusted, chain = (read_pem(path) if path else b"" for path in (ca, cert))
    private = read_pem(key, is_key=True) if key else b""
    if cert and key:
        require_pair(chain, private, cert, key)
    return trusted, chain, private


@lru_cache(maxsize=8)
def require_pair(chain: bytes, private: bytes, cert: str, key: str) -> None:
    """`cert` and `key` are the names of the files."""
    if b"ENCRYPTED" in private:
        raise SpecError(
            f"The key in {key} is encrypted.",
            why="As with etcdctl, the key must have no passphrase.",
            remedy=Remedy(
                "Make a copy without one, and use that:",
                Command.shell("openssl pkey -in {} -out {}", key, f"{key}.plain"),
            ),
        )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_ciphers("DEFAULT:@SECLEVEL=0")  # gRPC accepts short keys
    try:
        with readable(chain) as certificates, readable(private) as own:
            context.load_cert_chain(certificates, own, password="")
    except FileNotFoundError, ValueError:
        return  # a system without /dev/fd, or too long for a pipe; gRPC needs neither
    except OSError:  # from a pipe, the cause is always "Illegal seek"
        raise _why_no_pair(context, chain, cert, key) from None


def _why_no_pair(context: ssl.SSLContext, chain: bytes, cert: str, key: str) -> SpecError:
    try:
        context.load_verify_locations(cadata=chain.decode())
    except ssl.SSLError:
        return SpecError(
            f"{cert} cannot be used as a certificate.",
            why="It contains a block that is not an X.509 certificate.",
            remedy="Copy the file again from where it was issued.",
        )
    return SpecError(
        f"The key in {key} does not belong to the certificate in {cert}.",
        why="It is another key, or it is damaged.",
        remedy="Pass the key for which this certificate was issued.",
    )
