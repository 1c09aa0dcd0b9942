"""Writes and reads revocation lists, as DER. Newer releases of etcd read no PEM.

etcd compares only serial numbers. It checks neither the issuer of a list, nor its signature, nor
its dates. So one list serves all CAs, and no CA signs it: a revocation must not wait for a
passphrase or an outside signer. The signature is a checksum, made with a key that is no secret.
"""

from datetime import UTC, datetime

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding

from etcdpilot.model.spec.revocations import EMPTY_LIST, RevocationList, RevokedSerial, serial_text

ISSUER = x509.Name.from_rfc4514_string("CN=etcdpilot revocation list")
CHECKSUM_KEY = Ed25519PrivateKey.from_private_bytes(bytes(32))
BEGINNING, NO_END = datetime(2000, 1, 1, tzinfo=UTC), datetime(9999, 12, 31, tzinfo=UTC)
WITHDRAWN = x509.CRLReason(x509.ReasonFlags.privilege_withdrawn)
HAS_LEFT = x509.CRLReason(x509.ReasonFlags.cessation_of_operation)


def list_der(revoked: RevocationList) -> bytes:
    """Encode a list. Equal lists have equal bytes."""
    builder = x509.CertificateRevocationListBuilder(ISSUER, BEGINNING, NO_END)
    for each in revoked.entries:
        entry = x509.RevokedCertificateBuilder(int(each.serial, 16), each.since)
        entry = entry.add_extension(WITHDRAWN if each.is_withdrawn else HAS_LEFT, critical=False)
        builder = builder.add_revoked_certificate(entry.build())
    return builder.sign(CHECKSUM_KEY, None).public_bytes(Encoding.DER)


def read_list(content: bytes) -> RevocationList | None:
    """Decode a list of `list_der`. Return None if it is damaged, or somebody else's."""
    try:
        parsed = x509.load_der_x509_crl(content)
        if not parsed.is_signature_valid(CHECKSUM_KEY.public_key()):
            return None
        return EMPTY_LIST.plus(map(read_entry, parsed))
    except ValueError, x509.InvalidVersion:
        return None


def read_entry(entry: x509.RevokedCertificate) -> RevokedSerial:
    is_withdrawn = any(each.value == WITHDRAWN for each in entry.extensions)
    return RevokedSerial(serial_text(entry.serial_number), entry.revocation_date_utc, is_withdrawn)
