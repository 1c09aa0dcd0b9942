"""Certificates as a tutorial makes them: one CA, and leaves for both servers and clients."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from functools import cache
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID

CA, FORMER_CA = "etcd-ca", "etcd-ca-2019"
SERVER, CLIENT = ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH


@cache
def key_of(name: str) -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def key_pem(name: str) -> str:
    key = key_of(name)
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()


@cache
def ca_pem(name: str = CA) -> str:
    builder = _builder(name, name, (-800, 3000))
    return _signed(builder.add_extension(x509.BasicConstraints(True, None), critical=True), name)


@cache
def leaf_pem(
    name: str,
    addresses: tuple[str, ...] = (),
    *,
    ca: str = CA,
    days: tuple[int, int] = (-30, 700),
    usages: tuple[x509.ObjectIdentifier, ...] = (SERVER, CLIENT),
) -> str:
    """Certify `key_of(name)`. The validity begins and ends so many `days` from now."""
    sans = [x509.IPAddress(ip_address(each)) for each in (*addresses, "127.0.0.1")]
    builder = _builder(name, ca, days)
    builder = builder.add_extension(x509.ExtendedKeyUsage(usages), critical=False)
    extension = x509.SubjectAlternativeName([x509.DNSName("localhost"), *sans])
    return _signed(builder.add_extension(extension, critical=False), ca)


def _builder(name: str, ca: str, days: tuple[int, int]) -> x509.CertificateBuilder:
    now = datetime.now(UTC)
    return (
        x509.CertificateBuilder()
        .subject_name(x509.Name.from_rfc4514_string(f"CN={name}"))
        .issuer_name(x509.Name.from_rfc4514_string(f"CN={ca}"))
        .public_key(key_of(name).public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now + timedelta(days[0]))
        .not_valid_after(now + timedelta(days[1]))
    )


def _signed(builder: x509.CertificateBuilder, ca: str) -> str:
    return builder.sign(key_of(ca), SHA256()).public_bytes(Encoding.PEM).decode()
