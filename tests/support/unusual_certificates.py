"""Issues certificates that etcd accepts, and that etcdpilot itself would not make."""

import ipaddress
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

KEYS = {
    "usual": lambda: ec.generate_private_key(ec.SECP256R1()),
    "p521": lambda: ec.generate_private_key(ec.SECP521R1()),
    "ed25519": ed25519.Ed25519PrivateKey.generate,
    "rsa-without-signature": lambda: rsa.generate_private_key(65537, 2048),
}
UNUSUAL = tuple(KEYS)[1:]
PEM = serialization.Encoding.PEM


class Pair:
    """Without an `issuer`, it is a CA."""

    def __init__(self, kind: str, name: str, issuer=None, addresses=("127.0.0.1",)) -> None:
        self.private, self.name = KEYS[kind](), x509.Name.from_rfc4514_string(f"CN={name}")
        signer, now, is_ca = issuer or self, datetime.now(UTC), issuer is None
        signs = kind != "rsa-without-signature"
        usage = x509.KeyUsage(signs, False, not signs, not signs, False, is_ca, *[False] * 3)
        names = [x509.IPAddress(ipaddress.ip_address(each)) for each in addresses]
        builder = x509.CertificateBuilder(
            *(signer.name, self.name, self.private.public_key(), x509.random_serial_number())
        )
        builder = builder.not_valid_before(now - timedelta(1)).not_valid_after(now + timedelta(900))
        for each in (usage, x509.BasicConstraints(is_ca, None), x509.SubjectAlternativeName(names)):
            builder = builder.add_extension(each, critical=False)
        digest = None if isinstance(signer.private, ed25519.Ed25519PrivateKey) else hashes.SHA256()
        self.certificate = builder.sign(signer.private, digest).public_bytes(PEM)
        plain = serialization.NoEncryption()
        self.key = self.private.private_bytes(PEM, serialization.PrivateFormat.PKCS8, plain)

    def write(self, folder: Path, stem: str) -> None:
        (folder / f"{stem}.pem").write_bytes(self.certificate)
        (folder / f"{stem}-key.pem").touch(0o600)
        (folder / f"{stem}-key.pem").write_bytes(self.key)
