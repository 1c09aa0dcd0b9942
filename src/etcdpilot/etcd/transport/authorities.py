"""Finds the CA certificates that this machine trusts. gRPC brings its own list, which lacks those
that an administrator added."""

from __future__ import annotations

import ssl
from contextlib import suppress
from pathlib import Path

# Where Go programs such as etcdctl look.
PLACES = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/cert.pem",
)


def system_authorities() -> bytes | None:
    """The certificates as PEM, from the file that OpenSSL reads (SSL_CERT_FILE can name another
    one), or else from the first file that Go reads. None if none of them can be read."""
    for path in filter(None, (ssl.get_default_verify_paths().cafile, *PLACES)):
        with suppress(OSError):
            return Path(path).read_bytes()
    return None
