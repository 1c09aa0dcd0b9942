"""TLS settings for connections to etcd with Python's `ssl`, and the certificates that they
trust."""

from __future__ import annotations

import base64
import os
import re
import ssl
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import lru_cache
from pathlib import Path

# Where Go programs such as etcdctl look.
CA_PLACES = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/cert.pem",
)

IN_DATA_DIRECTORY = "fixtures/client/cert.pem"
AUTO_TLS_CERTIFICATE = re.compile(rb"-----BEGIN CERTIFICATE-----([^-]*)")
# In DER: the whole name O=etcd, and the SANs 0.0.0.0 and ::.
AUTO_TLS_NAME = bytes.fromhex("300f310d300b060355040a1304") + b"etcd"
EVERY_ADDRESS = (b"\x87\x04" + bytes(4), b"\x87\x10" + bytes(16))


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


# Finds the CA certificates that this machine trusts. gRPC brings its own list, which lacks those
# that an administrator added.


def system_authorities() -> bytes | None:
    """The certificates as PEM, from the file that OpenSSL reads (SSL_CERT_FILE can name another
    one), or else from the first file that Go reads. None if none of them can be read."""
    for path in filter(None, (ssl.get_default_verify_paths().cafile, *CA_PLACES)):
        with suppress(OSError):
            return Path(path).read_bytes()
    return None


# Knows the certificates that a member with `auto-tls` signs for itself. They have no CA, so a
# client trusts each of them. Their SANs are the hosts of `listen-client-urls`.


def uses_auto_tls(options: Mapping[str, str]) -> bool:
    from etcdpilot.model.etcd.etcd_options import TRUE  # slow to import for a client

    return options.get("auto-tls", "").lower() in TRUE and not options.get("cert-file")


def is_for_every_address(trusted: bytes) -> bool:
    """Tell whether only such certificates are trusted, of members that listen on every address.
    There is no name to check then, and none is needed: only its member has the key of each."""
    count = 0
    for block in AUTO_TLS_CERTIFICATE.finditer(trusted):
        der = base64.b64decode(block[1])
        if der.count(AUTO_TLS_NAME) != 2 or not any(each in der for each in EVERY_ADDRESS):
            return False
        count += 1
    return count > 0
