"""The clean content of a user's file of certificates or of a key, or an error that names it."""

from __future__ import annotations

from etcdpilot.libs import pem
from etcdpilot.model.errors import SpecError


def clean_pem(data: bytes, source: str, *, is_key: bool = False) -> bytes:
    """Only the certificates, or only the key. `source`: where `data` was read."""
    try:
        return pem.private_key(data) if is_key else pem.certificates(data)
    except pem.PemError as error:
        what = "a private key" if is_key else "a certificate"
        raise SpecError(f"{source} cannot be used as {what}.", why=str(error)) from None
