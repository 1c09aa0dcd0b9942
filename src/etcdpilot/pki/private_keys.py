"""Makes, writes and reads private keys.

They are written as PKCS#8 ("BEGIN PRIVATE KEY"), the only form that Go, OpenSSL, Java and Python
all read, encrypted or not.
"""

import hashlib
from contextlib import suppress
from itertools import product

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.asymmetric.types import (
    CertificatePublicKeyTypes,
    PublicKeyTypes,
)

from etcdpilot.libs.pem import private_key
from etcdpilot.libs.pem_text import PemError
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.certificates import KeyKind

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey | ed25519.Ed25519PrivateKey
SigningHash = hashes.SHA256 | hashes.SHA384 | hashes.SHA512
PublicKey = PublicKeyTypes | CertificatePublicKeyTypes

CURVES: dict[int, type[ec.EllipticCurve]] = {
    256: ec.SECP256R1,
    384: ec.SECP384R1,
    521: ec.SECP521R1,
}


def make_key(kind: KeyKind) -> PrivateKey:
    if kind.algorithm == "rsa":
        return rsa.generate_private_key(public_exponent=65537, key_size=kind.size)
    return ec.generate_private_key(CURVES[kind.size]())


def key_pem(key: PrivateKey, passphrase: bytes | None = None) -> bytes:
    """The key as PKCS#8, encrypted if a passphrase is given."""
    encryption: serialization.KeySerializationEncryption = serialization.NoEncryption()
    if passphrase:
        encryption = serialization.BestAvailableEncryption(passphrase)
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption
    )


def traditional_key_pem(key: PrivateKey) -> bytes:
    """The key as cfssl and old OpenSSL write it: "BEGIN EC PRIVATE KEY", "BEGIN RSA PRIVATE
    KEY"."""
    if isinstance(key, ed25519.Ed25519PrivateKey):  # it has no such form
        return key_pem(key)
    form = serialization.PrivateFormat.TraditionalOpenSSL
    return key.private_bytes(serialization.Encoding.PEM, form, serialization.NoEncryption())


def load_key(pem: bytes, passphrase: bytes | None = None, *, source: str = "the key") -> PrivateKey:
    """Read a PEM key: RSA, Ed25519, or ECDSA on P-256, P-384 or P-521. Else SpecError."""
    try:
        pem = private_key(pem)
    except PemError as error:
        raise SpecError(f"{source} is not a private key in PEM.", why=str(error)) from None
    if passphrase and b"ENCRYPTED" not in pem:
        passphrase = None  # cryptography rejects a passphrase that is not needed
    try:
        key = decrypted(pem, passphrase)
    except TypeError:
        raise SpecError(
            f"{source} is encrypted, and no passphrase was given.",
            remedy="Pass the passphrase, and run this again.",
        ) from None
    # ValueError or UnsupportedAlgorithm; some builds raise plain OpenSSL errors.
    except Exception as error:
        if passphrase:
            raise SpecError(f"{source} cannot be read.", why="The passphrase is wrong.") from error
        raise SpecError(f"{source} is not a private key in PEM.", why=str(error)) from error
    return supported(key, source)


def decrypted(pem: bytes, passphrase: bytes | None) -> object:
    """OpenSSL and the first release take a file's byte-order mark as a part of the passphrase, so a
    key may have been encrypted with it."""
    try:
        return serialization.load_pem_private_key(pem, passphrase)
    except ValueError:
        text = (passphrase or b"").decode(errors="ignore")
        for end, encoding in product(("", "\n", "\r\n"), ("utf-8", "utf-16-le")) if text else ():
            with suppress(ValueError):
                saved = f"\ufeff{text}{end}".encode(encoding)
                return serialization.load_pem_private_key(pem, saved)
        raise


def supported(key: object, source: str) -> PrivateKey:
    if isinstance(key, rsa.RSAPrivateKey | ed25519.Ed25519PrivateKey):
        return key
    if isinstance(key, ec.EllipticCurvePrivateKey) and isinstance(
        key.curve, tuple(CURVES.values())
    ):
        return key
    raise SpecError(
        f"{source} is neither RSA, Ed25519 nor ECDSA on P-256, P-384 or P-521.",
        why=f"It is {type(key).__name__}, which some clients of etcd cannot use.",
    )


def signing_hash(key: PrivateKey) -> SigningHash | None:
    """A hash as strong as the key. Ed25519 has its own."""
    if isinstance(key, ed25519.Ed25519PrivateKey):
        return None
    strong, stronger = (3072, 4096) if isinstance(key, rsa.RSAPrivateKey) else (257, 385)
    if key.key_size >= stronger:
        return hashes.SHA512()
    if key.key_size >= strong:
        return hashes.SHA384()
    return hashes.SHA256()


def public_key_digest(key: PublicKey) -> str:
    """SHA-256 of the public key: equal for a key and its certificate."""
    spki = key.public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    return hashlib.sha256(spki).hexdigest()
