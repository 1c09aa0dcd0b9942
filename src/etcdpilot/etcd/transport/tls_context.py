"""TLS settings for connections to etcd with Python's `ssl`."""

from __future__ import annotations

import os
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from functools import lru_cache

from etcdpilot.etcd.transport.authorities import system_authorities
from etcdpilot.etcd.transport.auto_tls import is_for_every_address


def client_context(
    ca: bytes | None, certificate: bytes | None, key: bytes | None
) -> ssl.SSLContext:
    """A client's TLS context, from PEM. Without `ca`, it trusts the CA certificates of this
    machine. Raises ssl.SSLError or ValueError if a certificate cannot be used."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    # As in Go, an intermediate CA may be the trusted one.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    authorities = ca or system_authorities()
    if authorities:
        # The comments of the system's file may contain other characters.
        context.load_verify_locations(cadata=authorities.decode("ascii", "ignore"))
    context.check_hostname = not is_for_every_address(ca or b"")
    if certificate and key:
        with readable(certificate) as chain, readable(key) as private:
            # An encrypted key is an error, not a question on the terminal.
            context.load_cert_chain(chain, private, password="")
    return context


def shared_context(
    ca: bytes | None, certificate: bytes | None, key: bytes | None, *protocols: str
) -> ssl.SSLContext:
    """The same, built only once: OpenSSL needs up to 0.1 s for the CA certificates of a machine.
    Do not change it. `protocols` are offered by ALPN."""
    return _cached_context(ca or system_authorities(), certificate, key, protocols)


@lru_cache(maxsize=8)
def _cached_context(
    ca: bytes | None, certificate: bytes | None, key: bytes | None, protocols: tuple[str, ...]
) -> ssl.SSLContext:
    context = client_context(ca, certificate, key)
    context.hostname_checks_common_name = False  # as in Go, only SANs name a host
    if protocols:
        context.set_alpn_protocols(protocols)
    return context


@lru_cache(maxsize=8)
def quick_context(ca: bytes, certificate: bytes, key: bytes) -> ssl.SSLContext:
    """The same with one curve, which etcd always supports. To offer all others, OpenSSL needs three
    times as long for a handshake. The context is shared, so do not change it."""
    context = client_context(ca, certificate, key)
    context.set_ecdh_curve("prime256v1")
    return context


@contextmanager
def readable(content: bytes) -> Iterator[str]:
    """A path from which `content` can be read once. OpenSSL reads keys from files only, and this
    avoids a file on a disk."""
    reader, writer = os.pipe()
    try:
        os.set_blocking(writer, False)
        complete = os.write(writer, content) == len(content)
        os.close(writer)
        if not complete:
            raise ValueError("the certificates are too long")
        yield f"/dev/fd/{reader}"
    finally:
        os.close(reader)
