"""The one reader for users' files of certificates and keys: their clean content, or an error that
names the file."""

from pathlib import Path

from etcdpilot.files.user_files import read_bytes
from etcdpilot.libs import pem
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import PEM_FILE


def read_pem(path: Path | str, *, is_key: bool = False) -> bytes:
    """Only the certificates, with the leaf first, or only the key."""
    return clean_pem(read_bytes(Path(path), PEM_FILE), str(path), is_key=is_key)


def clean_pem(data: bytes, source: str, *, is_key: bool = False) -> bytes:
    """The same for `data`, which was read from `source`."""
    try:
        return pem.private_key(data) if is_key else pem.certificates(data)
    except pem.PemError as error:
        what = "a private key" if is_key else "a certificate"
        raise SpecError(f"{source} cannot be used as {what}.", why=str(error)) from None
