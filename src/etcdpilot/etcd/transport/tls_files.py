"""Reads the CA, the certificate and the key of a client, and checks them before it connects."""

from __future__ import annotations

import ssl
from functools import lru_cache

from etcdpilot.etcd.transport.tls_context import readable
from etcdpilot.files.user_files import read_in_order, read_pem
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError


def read_client_files(ca: str | None, cert: str | None, key: str | None) -> tuple[bytes, ...]:
    """The three files as clean PEM, and empty for one that is not given. SpecError names the file
    that cannot be used. TLS libraries would only say that the handshake failed."""
    try:
        trusted, chain = (read_in_order(path) if path else [] for path in (ca, cert))
        private = read_pem(key, is_key=True) if key else b""
    except ModuleNotFoundError as error:  # etcdpilot-client is installed alone
        raise SpecError(
            "Certificates and keys in DER need the package cryptography.",
            remedy="Install it, or convert the files to PEM.",
        ) from error
    own = with_leaf_first(tuple(chain), private, cert, key) if cert and key else b"".join(chain)
    return b"".join(trusted), own, private


@lru_cache(maxsize=8)
def with_leaf_first(chain: tuple[bytes, ...], private: bytes, cert: str, key: str) -> bytes:
    """Join the certificates. The leaf is the one that belongs to the key, and SpecError says why
    there is none. `cert` and `key` are the names of the files."""
    if b"ENCRYPTED" in private:
        raise SpecError(
            f"The key in {key} is encrypted.",
            why="As with etcdctl, the key must have no passphrase.",
            remedy=Remedy(
                "Make a copy without one, and use that:",
                Command.shell("openssl pkey -in {} -out {}", key, f"{key}.plain"),
            ),
        )
    for place, leaf in enumerate(chain):
        joined = b"".join((leaf, *chain[:place], *chain[place + 1 :]))
        try:
            with readable(joined) as certificates, readable(private) as own:
                _lenient_context().load_cert_chain(certificates, own, password="")
        except FileNotFoundError, ValueError:
            pass  # a system without /dev/fd, or too long for a pipe; gRPC needs neither
        except OSError:  # from a pipe, the cause is always "Illegal seek"
            continue
        return joined
    raise _why_no_pair(b"".join(chain), cert, key)


def _lenient_context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.set_ciphers("DEFAULT:@SECLEVEL=0")  # gRPC accepts short keys
    return context


def _why_no_pair(chain: bytes, cert: str, key: str) -> SpecError:
    try:
        _lenient_context().load_verify_locations(cadata=chain.decode())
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
