"""Signs a certificate again with other dates. Its key stays."""

from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization


def redated(certificate, ca_key, days, *, like_its_ca=False):
    """Valid for a year, which ends in so many `days`. `like_its_ca`: with the subject of its CA,
    and without key identifiers, as old releases of cfssl sign."""
    old, end = x509.load_pem_x509_certificate(certificate), datetime.now(UTC) + timedelta(days=days)
    new = x509.CertificateBuilder(
        old.issuer,
        old.issuer if like_its_ca else old.subject,
        old.public_key(),
        x509.random_serial_number(),
        (end - timedelta(days=365)).replace(tzinfo=None),
        end.replace(tzinfo=None),
    )
    for each in old.extensions:
        if not (like_its_ca and isinstance(each.value, x509.AuthorityKeyIdentifier)):
            new = new.add_extension(each.value, each.critical)
    signed = new.sign(serialization.load_pem_private_key(ca_key, None), hashes.SHA256())
    return signed.public_bytes(serialization.Encoding.PEM)
