"""The one reader for users' files of certificates and keys: their clean content, or an error that
names the file."""

from pathlib import Path

from etcdpilot.files.user_files import read_bytes
from etcdpilot.libs import pem
from etcdpilot.libs.pem_text import PemError
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import PEM_FILE


def read_pem(path: Path | str, *, is_key: bool = False) -> bytes:
    """Only the certificates, with the leaf first, or only the key."""
    return clean_pem(read_bytes(Path(path), PEM_FILE), str(path), is_key=is_key)


def clean_pem(data: bytes, source: str, *, is_key: bool = False) -> bytes:
    """The same for `data`, which was read from `source`."""
    try:
        return pem.private_key(data) if is_key else pem.certificates(data)
    except PemError as error:
        raise unusable(source, str(error), is_key=is_key) from None


def read_in_order(path: str) -> list[bytes]:
    """Each certificate of a file as clean PEM, in the order in which they were saved."""
    try:
        return [block.pem for block in pem.certificate_blocks(read_bytes(Path(path), PEM_FILE))]
    except PemError as error:
        raise unusable(path, str(error), is_key=False) from None


def unusable(source: str, why: str, *, is_key: bool) -> SpecError:
    what = "a private key" if is_key else "a certificate"
    return SpecError(f"{source} cannot be used as {what}.", why=why)
