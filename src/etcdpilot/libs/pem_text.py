"""Reads the blocks of PEM text, in the forms in which people save it.

It accepts byte-order marks, UTF-16, all line ends, indentation, comments, and blocks without a line
end between them. It does not look into a block, so planners may use it. `pem.py` reads whole files.
"""

import binascii
import re
from collections.abc import Iterator

from msgspec import Struct

CERTIFICATE, KEY, REQUEST = "CERTIFICATE", "PRIVATE KEY", "CERTIFICATE REQUEST"
MARKER = re.compile(r"-----(BEGIN|END) ([A-Z0-9 #]{1,64})-----")
HEADER = re.compile(r"(?:Proc-Type|DEK-Info): *\S+")  # of keys that old OpenSSL has encrypted
REST_OF_LINE = re.compile(r"[ \t]*(?:\r?\n|\Z)")
BASE64_LINES = re.compile(r"[A-Za-z0-9+/= \t\r\n]*")
DER_CERTIFICATE = re.compile(rb"\x30\x82..\x30\x82", re.DOTALL)
WIDTH = 64
# Forms that contain certificates, and are not read.
CONVERSIONS = {
    "PKCS12": "PKCS#12. Convert it with `openssl pkcs12 -nodes`",
    "PKCS7": "PKCS#7. Convert it with `openssl pkcs7 -print_certs`",
    "TRUSTED CERTIFICATE": "a TRUSTED CERTIFICATE. Convert it with `openssl x509 -clrtrust`",
}


class PemError(ValueError):
    """Why a file cannot be used, as sentences that begin with "It" or "Its"."""


class Block(Struct, frozen=True):
    """One certificate, key or other object. `is_plain`: Go reads it as it was saved."""

    label: str
    der: bytes
    headers: tuple[str, ...] = ()
    is_plain: bool = False

    @property
    def pem(self) -> bytes:
        body = binascii.b2a_base64(self.der, newline=False).decode()
        lines = [
            f"-----BEGIN {self.label}-----",
            *((*self.headers, "") if self.headers else ()),
            *(body[at : at + WIDTH] for at in range(0, len(body), WIDTH)),
            f"-----END {self.label}-----\n",
        ]
        return "\n".join(lines).encode()


def text_blocks(data: bytes) -> list[Block]:
    """All blocks in order. PemError if one is damaged: none is left out silently."""
    if has_der(data):
        raise PemError("It contains DER that is cut off, or joined with other text.")
    # Without its zeros, UTF-16 of these characters is ASCII, also in one part of a joined file.
    text = data.replace(b"\0", b"").decode(errors="replace")
    return list(pem_blocks(text, may_be_plain=b"\0" not in data))


def has_der(data: bytes) -> bool:
    """Whether a certificate in DER begins anywhere in it."""
    return bool(DER_CERTIFICATE.search(data))


def certificates_among(blocks: list[Block]) -> list[Block]:
    found = [block for block in blocks if block.label == CERTIFICATE]
    if not found or any(block.label in CONVERSIONS for block in blocks):
        raise lacking("certificate", blocks)
    return found


def key_among(blocks: list[Block]) -> Block:
    for block in blocks:
        if block.label.endswith(KEY):
            return block
    raise lacking("private key", blocks)


def mentions_key(data: bytes) -> bool:
    """Also in a comment, or in a block that is damaged."""
    return f"{KEY}-----".encode() in data.replace(b"\0", b"")


def plain_certificates(data: bytes) -> bytes:
    """The certificates that etcd reads from this file, as clean PEM in the same order. Empty if it
    does not read all of them, or if the file contains a key."""
    try:
        blocks = certificates_among(text_blocks(data))
    except PemError:
        return b""
    if mentions_key(data) or not all(block.is_plain for block in blocks):
        return b""
    return b"".join(block.pem for block in blocks)


def is_plain_key(data: bytes) -> bool:
    """Whether etcd reads the same key from this file as from its clean form."""
    try:
        return key_among(text_blocks(data)).is_plain
    except PemError:
        return False


def lacking(wanted: str, blocks: list[Block]) -> PemError:
    labels = list(dict.fromkeys(block.label for block in blocks))
    for label in labels:
        if label in CONVERSIONS:
            return PemError(f"It contains {CONVERSIONS[label]}.")
    others = f", only: {', '.join(labels)}" if labels else " in PEM or DER"
    return PemError(f"It contains no {wanted}{others}.")


def pem_blocks(text: str, *, may_be_plain: bool) -> Iterator[Block]:
    markers = MARKER.finditer(text)
    position = 0
    for begin in markers:
        end = next(markers, None)
        require_no_marker(text, position, begin.start())
        if begin[1] != "BEGIN":
            raise damaged(text, begin.start(), "has no BEGIN line")
        if end is None or end[1] != "END" or end[2] != begin[2]:
            raise damaged(text, begin.start(), "has no END line")
        line_before = re.split("[\r\n]", text[position : begin.start()])[-1]
        position = end.end()
        if is_commented_out(line_before, begin, end):
            continue
        body = text[begin.end() : end.start()]
        try:
            der = binascii.a2b_base64("".join(HEADER.sub("", body).split()), strict_mode=True)
        except ValueError:
            raise damaged(text, begin.start(), "is not valid base64") from None
        is_plain = (
            may_be_plain
            and all(fills_its_line(marker) for marker in (begin, end))
            and bool(BASE64_LINES.fullmatch(body))
            and not begin[2].startswith("X509 ")
        )
        yield Block(begin[2].removeprefix("X509 "), der, tuple(HEADER.findall(body)), is_plain)
    require_no_marker(text, position, len(text))


def is_commented_out(line_before: str, begin: re.Match[str], end: re.Match[str]) -> bool:
    """PemError if the block may instead have been joined to a comment without a line end."""
    comment = line_before.strip(" \t\ufeff\ufffd")
    if not comment.startswith("#"):
        return False
    if comment.strip("# \t") and "#" not in begin.string[begin.end() : end.start()]:
        what = "begins in a comment. Put a line end before BEGIN, or delete the block"
        raise damaged(begin.string, begin.start(), what)
    return True


def require_no_marker(text: str, start: int, end: int) -> None:
    """A word processor turns the dashes of BEGIN lines into long ones."""
    if found := re.compile(r"[-\u2010-\u2015] ?BEGIN (?:CERT|[A-Z ]{0,12}KEY)").search(
        text, start, end
    ):
        raise damaged(text, found.start(), "does not have five plain dashes around BEGIN")


def fills_its_line(marker: re.Match[str]) -> bool:
    text, start = marker.string, marker.start()
    return text[start - 1 : start] in ("", "\n") and bool(REST_OF_LINE.match(text, marker.end()))


def damaged(text: str, position: int, what: str) -> PemError:
    line = text.count("\n", 0, position) + 1
    return PemError(f"Its block in line {line} {what}.")
