"""The reader for files of certificates and keys, in the forms in which people save them.

It accepts byte-order marks, UTF-16, all line ends, indentation, comments, blocks without a line end
between them, DER, and certificates and a key in one file. It returns PEM as OpenSSL writes it.
Nothing here imports cryptography, which takes longer than `status`.
"""

import binascii
import re
from collections.abc import Iterator
from datetime import UTC, datetime

from etcdpilot.libs.values import dataclass

CERTIFICATE, KEY, REQUEST = "CERTIFICATE", "PRIVATE KEY", "CERTIFICATE REQUEST"
MARKER = re.compile(r"-----(BEGIN|END) ([A-Z0-9 #]{1,64})-----")
HEADER = re.compile(r"(?:Proc-Type|DEK-Info): *\S+")  # of keys that old OpenSSL has encrypted
REST_OF_LINE = re.compile(r"[ \t]*(?:\r?\n|\Z)")
BASE64_LINES = re.compile(r"[A-Za-z0-9+/= \t\r\n]*")
DER_CERTIFICATE = re.compile(rb"\x30\x82..\x30\x82", re.DOTALL)
# The extension basicConstraints, with cA set.
IS_CA = re.compile(rb"\x06\x03\x55\x1d\x13(?:\x01\x01.)?\x04.\x30.\x01\x01[^\0]", re.DOTALL)
WIDTH = 64

INTEGER, BITS, OCTETS, OID, SEQUENCE = 0x02, 0x03, 0x04, 0x06, 0x30
UTC_TIME = 0x17  # with two digits for the year
# DER has no label. Its first fields tell what it is. The first match counts.
DER_LABELS = (
    ((SEQUENCE, SEQUENCE, BITS), CERTIFICATE),
    ((INTEGER, SEQUENCE, OCTETS), KEY),
    ((INTEGER, INTEGER, INTEGER), f"RSA {KEY}"),
    ((INTEGER, OCTETS), f"EC {KEY}"),
    ((SEQUENCE, OCTETS), f"ENCRYPTED {KEY}"),
    ((INTEGER, SEQUENCE), "PKCS12"),
    ((OID,), "PKCS7"),
)
# Forms that contain certificates, and are not read.
CONVERSIONS = {
    "PKCS12": "PKCS#12. Convert it with `openssl pkcs12 -nodes`",
    "PKCS7": "PKCS#7. Convert it with `openssl pkcs7 -print_certs`",
    "TRUSTED CERTIFICATE": "a TRUSTED CERTIFICATE. Convert it with `openssl x509 -clrtrust`",
}


class PemError(ValueError):
    """Why a file cannot be used, as sentences that begin with "It" or "Its"."""


@dataclass(frozen=True, slots=True)
class Block:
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


def certificates(data: bytes) -> bytes:
    """All certificates of a file with the leaf first, and nothing else. PemError without one."""
    return b"".join(block.pem for block in leaf_first(certificate_blocks(data)))


def leaf_first(blocks: list[Block]) -> list[Block]:
    """TLS takes the first certificate as the leaf. Only a file with exactly one leaf in another
    place is sorted: the order of a bundle of CAs has no meaning, and stays."""
    if len(blocks) == 1:
        return blocks
    try:
        names = {block: issuer_and_subject(block.der) for block in blocks}
    except IndexError:
        return blocks  # whoever reads the certificates says that one is damaged
    leaves = [
        block
        for block, (issuer, subject) in names.items()
        if issuer != subject and not IS_CA.search(block.der)
    ]
    if len(leaves) != 1 or leaves[0] == blocks[0]:
        return blocks
    by_subject = {subject: block for block, (_, subject) in names.items()}
    chain = leaves
    while issuer_block := by_subject.pop(names[chain[-1]][0], None):
        chain.append(issuer_block)
    return list(dict.fromkeys((*chain, *blocks)))


def issuer_and_subject(certificate: bytes) -> tuple[bytes, bytes]:
    fields = sequences(sequences(sequences(certificate)[0])[0])
    return fields[1], fields[3]


def certificate_request(data: bytes) -> bytes:
    """The first request of a file. PemError without one."""
    blocks = read_blocks(data)
    for block in blocks:
        if block.label.endswith(REQUEST):
            return Block(REQUEST, block.der).pem
    if len(blocks) == 1 and data.startswith(blocks[0].der):  # DER, which looks like a certificate
        return Block(REQUEST, blocks[0].der).pem
    raise lacking("certificate request", blocks)


def private_key(data: bytes) -> bytes:
    """The first key of a file, which is the one that Go uses. PemError without one."""
    return key_block(data).pem


def periods(data: bytes) -> list[tuple[datetime, datetime]]:
    """From when and until when each certificate of a file is valid. PemError without one."""
    try:
        return [period(block.der) for block in leaf_first(certificate_blocks(data))]
    except PemError:
        raise
    except ValueError, IndexError:
        raise PemError("It contains a block that is not an X.509 certificate.") from None


def period(certificate: bytes) -> tuple[datetime, datetime]:
    """It follows the algorithm and the issuer (RFC 5280, 4.1)."""
    signed = sequences(sequences(certificate)[0])[0]
    begin, end = (time_of(tag, text) for tag, _, text in der_fields(sequences(signed)[2]))
    return begin, end


def sequences(data: bytes) -> list[bytes]:
    return [content for tag, _, content in der_fields(data) if tag == SEQUENCE]


def time_of(tag: int, text: bytes) -> datetime:
    if tag == UTC_TIME:
        text = (b"20" if text < b"50" else b"19") + text
    month, day, hour, minute, second = (int(text[at : at + 2]) for at in range(4, 14, 2))
    return datetime(int(text[:4]), month, day, hour, minute, second, tzinfo=UTC)


def certificate_blocks(data: bytes) -> list[Block]:
    blocks = read_blocks(data)
    found = [block for block in blocks if block.label == CERTIFICATE]
    if not found or any(block.label in CONVERSIONS for block in blocks):
        raise lacking("certificate", blocks)
    return found


def key_block(data: bytes) -> Block:
    blocks = read_blocks(data)
    for block in blocks:
        if block.label.endswith(KEY):
            return block
    raise lacking("private key", blocks)


def mentions_key(data: bytes) -> bool:
    """Also in a comment, or in a block that is damaged."""
    return f"{KEY}-----".encode() in data.replace(b"\0", b"")


def is_usable_as_saved(data: bytes, *, is_key: bool) -> bool:
    """Whether etcd reads the same from this file as from its clean form. Never true for a file of
    certificates that contains a key."""
    try:
        if is_key:
            return key_block(data).is_plain
        blocks = certificate_blocks(data)
        is_plain = all(each.is_plain for each in blocks)
        return is_plain and not mentions_key(data) and leaf_first(blocks) == blocks
    except PemError:
        return False


def lacking(wanted: str, blocks: list[Block]) -> PemError:
    labels = list(dict.fromkeys(block.label for block in blocks))
    for label in labels:
        if label in CONVERSIONS:
            return PemError(f"It contains {CONVERSIONS[label]}.")
    others = f", only: {', '.join(labels)}" if labels else " in PEM or DER"
    return PemError(f"It contains no {wanted}{others}.")


def read_blocks(data: bytes) -> list[Block]:
    """All blocks in order. PemError if one is damaged: none is left out silently."""
    if binary := der_blocks(data):
        return binary
    if DER_CERTIFICATE.search(data):
        raise PemError("It contains DER that is cut off, or joined with other text.")
    # Without its zeros, UTF-16 of these characters is ASCII, also in one part of a joined file.
    text = data.replace(b"\0", b"").decode(errors="replace")
    return list(pem_blocks(text, may_be_plain=b"\0" not in data))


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


def der_blocks(data: bytes) -> list[Block]:
    """Empty unless the whole file is DER: one object, or several that were joined."""
    blocks = []
    for tag, whole, content in der_fields(data):
        tags = tuple(inner for inner, _, _ in der_fields(content))
        label = next((name for first, name in DER_LABELS if tags[: len(first)] == first), "")
        if tag != SEQUENCE or not label:
            break
        blocks.append(Block(label, whole))
    rest = data[sum(len(block.der) for block in blocks) :]
    return [] if rest.strip() else blocks


def der_fields(data: bytes) -> Iterator[tuple[int, bytes, bytes]]:
    """The tag, all bytes and the content of each field, up to the first that is incomplete."""
    at = 0
    while at + 2 <= len(data):
        start, length = at + 2, data[at + 1]
        if length & 0x80:
            start += length & 0x7F
            length = int.from_bytes(data[at + 2 : start])
        if start + length > len(data):
            return
        yield data[at], data[at : start + length], data[start : start + length]
        at = start + length
