"""`info` and `bundle`: describes a certificate, a signer or a chain in cfssl's JSON."""

import json
from datetime import datetime, timedelta
from typing import Any

from cryptography import x509

from etcdpilot.features.cfssl.cfssl_errors import (
    KEY_MISMATCH,
    PARSE_CERTIFICATE,
    PRIVATE_KEY_ENCRYPTED,
    PRIVATE_KEY_UNREADABLE,
    UNKNOWN_AUTHORITY,
    CfsslError,
)
from etcdpilot.features.cfssl.policies import read_policy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.certificates import CertificateFacts, DistinguishedName
from etcdpilot.pki.certificate_parser import (
    climb,
    facts,
    is_key_of,
    load_certificates,
    pem,
    read_certificate,
)
from etcdpilot.pki.private_keys import PrivateKey, load_key, traditional_key_pem

_SUBJECT_WORDS = {
    "CN": "common_name",
    "serialNumber": "serial_number",
    "C": "country",
    "O": "organization",
    "OU": "organizational_unit",
    "L": "locality",
    "ST": "province",
}
_PART_WORDS = {part: word.title().replace("_", "") for part, word in _SUBJECT_WORDS.items()}


def certificates_in(text: bytes) -> list[x509.Certificate]:
    """All certificates of a PEM or DER text. CfsslError 1002 if there is none."""
    try:
        return load_certificates(text)
    except SpecError as error:
        raise CfsslError(PARSE_CERTIFICATE, "Failed to decode certificate", why=error.why) from None


def load_private_key(text: bytes, passphrase: bytes | None, source: str) -> PrivateKey:
    """A private key, or cfssl's two errors for those that cannot be read."""
    try:
        return load_key(text, passphrase, source=source)
    except SpecError as error:
        if b"ENCRYPTED" in text:
            raise CfsslError(
                PRIVATE_KEY_ENCRYPTED, "Private key is encrypted.", why=error.what + error.why
            ) from None
        raise CfsslError(
            PRIVATE_KEY_UNREADABLE, "Failed to parse private key", why=str(error)
        ) from None


def certificate_info(text: bytes) -> str:
    """The first certificate of a PEM or DER text, as `cfssl certinfo -cert` prints it. Key
    identifiers are written with both digits of every byte."""
    try:
        leaf = read_certificate(text)
    except SpecError as error:
        raise CfsslError(PARSE_CERTIFICATE, "Failed to decode certificate", why=error.why) from None
    document = {
        "subject": _name(leaf.subject),
        "issuer": _name(leaf.issuer),
        "serial_number": str(leaf.serial),
        "sans": [*leaf.dns_names, *leaf.ip_addresses, *leaf.other_names],
        "not_before": go_time(leaf.not_before),
        "not_after": go_time(leaf.not_after),
        "sigalg": signature_name(leaf),
        "authority_key_id": _colons(leaf.authority_key_id),
        "subject_key_id": _colons(leaf.subject_key_id),
        "pem": pem(load_certificates(text)[0]).decode(),
    }
    if not document["sans"]:
        del document["sans"]
    return json.dumps(document, indent=2) + "\n"


def signer_info(certificate_pem: bytes, configuration: bytes | str | None, profile: str) -> str:
    """What `cfssl info` prints of a signer: its certificate, and the usages and expiry of a
    profile."""
    chosen = read_policy(configuration).choose(profile)
    certificate = pem(certificates_in(certificate_pem)[0]).decode()
    hours = chosen.expiry / timedelta(hours=1)
    document = {"certificate": certificate, "usages": list(chosen.usages), "expiry": f"{hours:g}h"}
    return json.dumps(document, separators=(",", ":")) + "\n"


def go_time(moment: datetime) -> str:
    return f"{moment:%Y-%m-%dT%H:%M:%SZ}"


def signature_name(leaf: CertificateFacts) -> str:
    """Go's name of a signature algorithm: SHA256WithRSA, ECDSAWithSHA384, …"""
    algorithm, _, digest = leaf.signature.partition("-")
    names = {"rsa": f"{digest.upper()}WithRSA", "ecdsa": f"ECDSAWith{digest.upper()}"}
    return names.get(algorithm, leaf.signature)


def _name(name: DistinguishedName) -> dict[str, Any]:
    """Each part by its long name (the first value, where there are several), and all values in
    order."""
    document: dict[str, Any] = {}
    for part, word in _SUBJECT_WORDS.items():
        if values := [value for key, value in name if key == part]:
            document[word] = values[0]
    if name:
        document["names"] = [value for _, value in name]
    return document


def _colons(identifier: str | None) -> str:
    return bytes.fromhex(identifier or "").hex(":").upper()


def bundle(
    certificate_text: bytes,
    roots: bytes,
    intermediates: bytes = b"",
    *,
    key_pem: bytes = b"",
) -> str:
    """The bundle's JSON; CfsslError 1220 where no signatures lead to a root, 2300 where the key is
    another's."""
    leaf, *brought = certificates_in(certificate_text)
    between = brought + (certificates_in(intermediates) if intermediates else [])
    path = climb(leaf, certificates_in(roots), between)
    if not path:
        why = "It was not signed by one of the roots, directly or through the intermediates."
        raise CfsslError(
            UNKNOWN_AUTHORITY, "x509: certificate signed by unknown authority", why=why
        )
    key = load_private_key(key_pem, None, "the key") if key_pem else None
    if key and not is_key_of(key, leaf):
        raise CfsslError(KEY_MISMATCH, "Private key does not match public key")
    document = _document(path, traditional_key_pem(key).decode() if key else "")
    return json.dumps(document, separators=(",", ":")) + "\n"


def bundle_pem(document: str) -> bytes:
    """The PEM of a bundle: the leaf and every intermediate, without the root."""
    return str(json.loads(document)["bundle"]).encode() + b"\n"


def _document(path: list[x509.Certificate], key: str) -> dict[str, Any]:
    leaf = facts(path[0])
    served = path if len(path) == 1 else path[:-1]
    ends = min(facts(link).not_after for link in path)
    return {
        "bundle": "\n".join(_text(link) for link in served),
        "crt": _text(path[0]),
        "expires": go_time(ends),
        "hostnames": list(
            dict.fromkeys(filter(None, (leaf.common_name, *leaf.dns_names, *leaf.ip_addresses)))
        ),
        "issuer": _slashes(leaf.issuer),
        "key": key.strip(),
        "key_size": leaf.key_size,
        "key_type": f"{leaf.key_size}-bit {leaf.key_algorithm.upper()}",
        "root": _text(path[-1]),
        "signature": signature_name(leaf),
        "subject": _slashes(leaf.subject),
    }


def _text(certificate: x509.Certificate) -> str:
    return pem(certificate).decode().strip()


def _slashes(name: DistinguishedName) -> str:
    return "".join(f"/{_PART_WORDS.get(part, part)}={value}" for part, value in name)
