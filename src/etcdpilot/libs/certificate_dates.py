"""Reads when certificates are valid.

`status` needs nothing else of them, and importing `cryptography.x509` would make it a seventh
slower. So this declares the outline of a certificate (RFC 5280, 4.1) for cryptography's decoder.
"""

from datetime import datetime
from typing import Annotated

from cryptography.hazmat import asn1

from etcdpilot.libs.pem import certificate_blocks
from etcdpilot.libs.pem_text import PemError


@asn1.sequence
class Validity:
    not_before: asn1.UTCTime | asn1.GeneralizedTime
    not_after: asn1.UTCTime | asn1.GeneralizedTime


@asn1.sequence
class SignedPart:
    version: Annotated[int, asn1.Explicit(0), asn1.Default(0)]
    serial: asn1.TLV
    algorithm: asn1.TLV
    issuer: asn1.TLV
    validity: Validity
    subject: asn1.TLV
    public_key: asn1.TLV
    issuer_id: Annotated[asn1.BitString | None, asn1.Implicit(1)]
    subject_id: Annotated[asn1.BitString | None, asn1.Implicit(2)]
    extensions: Annotated[list[asn1.TLV] | None, asn1.Explicit(3)]


@asn1.sequence
class Certificate:
    signed: SignedPart
    algorithm: asn1.TLV
    signature: asn1.TLV


def periods(data: bytes) -> list[tuple[datetime, datetime]]:
    """From when and until when each certificate of a file is valid. PemError without one."""
    blocks = certificate_blocks(data)
    try:
        found = [asn1.decode_der(Certificate, block.der).signed.validity for block in blocks]
        return [(each.not_before.as_datetime(), each.not_after.as_datetime()) for each in found]
    except ValueError:
        raise PemError("It contains a block that is not an X.509 certificate.") from None
