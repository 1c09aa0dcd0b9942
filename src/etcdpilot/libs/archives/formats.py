"""Recognises a file by its first bytes. Names say nothing: k3s gives its snapshots no ending."""

import re
from enum import Enum

from etcdpilot.libs.snapshot.bbolt import BRANCH, LEAF, MAGIC, PAGE, PAGE_SIZES

HEAD = 2 * max(PAGE_SIZES)  # bytes that are enough to decide


class FileFormat(Enum):
    DATABASE = "database"
    GZIP = "gzip"
    XZ = "xz"
    ZSTD = "zstd"
    BZIP2 = "bzip2"
    ZIP = "zip"
    TAR = "tar"
    OTHER = "other"


BEGINNINGS = {
    FileFormat.TAR: rb".{257}ustar[\0 ]",  # first, because it begins with the name of a file
    FileFormat.GZIP: rb"\x1f\x8b\x08",
    FileFormat.XZ: rb"\xfd7zXZ\0",
    FileFormat.ZSTD: rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18",  # pzstd begins with a skippable frame
    FileFormat.BZIP2: rb"BZh[1-9]",
    FileFormat.ZIP: rb"PK\x03\x04|PK\x05\x06",
}
AGE = rb"age-encryption\.org/|-----BEGIN AGE "
# Each follows the name of a file. The packets of OpenPGP are those with a session key.
WRAPPERS = {
    AGE: "is encrypted with age: decrypt it first",
    rb"Salted__|U2FsdGVkX1": "is encrypted with OpenSSL: decrypt it first",
    rb"-----BEGIN PGP MESSAGE|[\x8c\xc3][\x04\x0d\x2e][\x04-\x06][\x01-\x0d]|\x84.\x03|\x85[\x00-\x04].\x03": (
        "is encrypted with GnuPG: decrypt it first"
    ),
    rb"\$ANSIBLE_VAULT;": "is encrypted with Ansible Vault: decrypt it first",
    rb"7z\xbc\xaf\x27\x1c": "is a 7z archive: unpack it first",
    rb"Rar!\x1a\x07": "is a RAR archive: unpack it first",
    rb"\x04\x22\x4d\x18": "is compressed with lz4: unpack it first",
}
OTHERS = {
    **WRAPPERS,
    rb"SQLite format 3\0": "is a database of SQLite, not of etcd",
    rb"\Z": "is empty",
    rb"\0+\Z": "begins with nothing but zeros",
    rb"[^\0-\x08\x0e-\x1a]+\Z": "is a text file",
}


def format_of(head: bytes) -> FileFormat:
    """`head`: the first HEAD bytes, or the whole file if it is shorter."""
    # With the number of the page: compressed data can have bbolt's magic number at the same place.
    if head.startswith(bytes(8)) and has_meta_page(head, 0):
        return FileFormat.DATABASE
    for each, beginning in BEGINNINGS.items():
        if re.match(beginning, head, re.DOTALL):
            return each
    is_damaged = has_meta_page(head, 0) or any(
        has_meta_page(head, size) or has_pages(head, size) for size in PAGE_SIZES
    )
    return FileFormat.DATABASE if is_damaged else FileFormat.OTHER


def is_age(head: bytes) -> bool:
    return re.match(AGE, head) is not None


def is_wrapped(head: bytes) -> bool:
    """Tell whether the file is encrypted or packed in a way that the user has to undo."""
    return any(re.match(beginning, head, re.DOTALL) for beginning in WRAPPERS)


def has_meta_page(head: bytes, offset: int) -> bool:
    return head[offset + PAGE.size :].startswith(MAGIC.to_bytes(4, "little"))


def has_pages(head: bytes, size: int) -> bool:
    """Each page of bbolt begins with its own number."""
    places = range(2 * size, len(head) - PAGE.size, size)
    return any(
        PAGE.unpack_from(head, at)[:2] in ((at // size, BRANCH), (at // size, LEAF))
        for at in places
    )


def described(head: bytes) -> str:
    """What a file of the format OTHER is, to follow its name."""
    for line in re.finditer(rb"\n", re.split(rb"[\0-\x08]", head[:4096])[0]):
        rest = head[line.end() :]
        if is_age(rest) or format_of(rest[:512]) is not FileFormat.OTHER:
            return f"has text before the backup: remove that with `tail -c +{line.end() + 1}`"
    known = (text for beginning, text in OTHERS.items() if re.match(beginning, head, re.DOTALL))
    return next(
        known, f"has an unknown format, and may be encrypted (it begins with {head[:8].hex(' ')})"
    )
