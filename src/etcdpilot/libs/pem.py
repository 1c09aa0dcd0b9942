"""The reader for files of certificates and keys, in the forms in which people save them.

It accepts untidy PEM (`pem_text.py`), DER, and certificates and a key in one file. It returns PEM
as OpenSSL writes it. cryptography is loaded only for DER, and to sort a chain.
"""

__lazy_modules__ = ["cryptography", "cryptography.hazmat"]

from contextlib import suppress

from cryptography import x509
from cryptography.hazmat import asn1

from etcdpilot.libs.pem_text import (
    CERTIFICATE,
    KEY,
    REQUEST,
    Block,
    certificates_among,
    key_among,
    lacking,
    text_blocks,
)

INTEGER, BITS, OCTETS, OID, SEQUENCE = b"\x02", b"\x03", b"\x04", b"\x06", b"\x30"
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
LAST_SPACES = 8  # bytes at the end of DER that may look like a line end, and be a part of it


def certificates(data: bytes) -> bytes:
    """All certificates of a file with the leaf first, and nothing else. PemError without one."""
    return b"".join(block.pem for block in leaf_first(certificate_blocks(data)))


def leaf_first(blocks: list[Block]) -> list[Block]:
    """TLS takes the first certificate as the leaf. Only a file with exactly one leaf in another
    place is sorted: the order of a bundle of CAs has no meaning, and stays."""
    if len(blocks) == 1:
        return blocks
    try:
        parsed = {block: x509.load_der_x509_certificate(block.der) for block in blocks}
        leaves = [block for block, certificate in parsed.items() if is_leaf(certificate)]
    except (
        ValueError,
        x509.InvalidVersion,
        x509.DuplicateExtension,
        x509.UnsupportedGeneralNameType,
    ):
        return blocks  # whoever reads the certificates says that one is damaged
    if len(leaves) != 1 or leaves[0] == blocks[0]:
        return blocks
    by_subject = {certificate.subject: block for block, certificate in parsed.items()}
    chain = leaves
    while issuer_block := by_subject.pop(parsed[chain[-1]].issuer, None):
        chain.append(issuer_block)
    return list(dict.fromkeys((*chain, *blocks)))


def is_leaf(certificate: x509.Certificate) -> bool:
    if certificate.issuer == certificate.subject:
        return False
    values = (extension.value for extension in certificate.extensions)
    return not any(isinstance(each, x509.BasicConstraints) and each.ca for each in values)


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
    return key_among(read_blocks(data)).pem


def certificate_blocks(data: bytes) -> list[Block]:
    return certificates_among(read_blocks(data))


def read_blocks(data: bytes) -> list[Block]:
    """All blocks in order. PemError if one is damaged: none is left out silently."""
    if data.startswith(SEQUENCE) and b"-----BEGIN " not in data:
        end = len(data.rstrip())
        for length in range(end, min(len(data), end + LAST_SPACES) + 1):
            with suppress(ValueError):
                return der_blocks(data[:length])
    return text_blocks(data)


def der_blocks(data: bytes) -> list[Block]:
    """ValueError unless all of it is DER: one object, or several that were joined."""
    # With the tag of a sequence in place of its own, a string of octets is a list of its objects.
    objects = asn1.decode_der(list[asn1.TLV], SEQUENCE + asn1.encode_der(data)[1:])
    ders = [asn1.encode_der(each) for each in objects]
    return [Block(label_of(der), der) for der in ders]


def label_of(der: bytes) -> str:
    tags = tuple(field.tag_bytes for field in asn1.decode_der(list[asn1.TLV], der))
    for first, label in DER_LABELS:
        if tags[: len(first)] == first:
            return label
    raise ValueError("it is neither a certificate nor a key")
