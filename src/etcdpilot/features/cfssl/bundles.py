"""`bundle`: a certificate with what lies between it and a trusted root, in cfssl's JSON."""

import json
from typing import Any

from cryptography import x509

from etcdpilot.features.cfssl.certinfo import certificates_in, go_time, signature_name
from etcdpilot.features.cfssl.errors import KEY_MISMATCH, UNKNOWN_AUTHORITY, CfsslError
from etcdpilot.features.cfssl.issuance import load_private_key
from etcdpilot.model.spec.certificates import DistinguishedName
from etcdpilot.pki.certificate_parser import climb, facts, pem
from etcdpilot.pki.keys import public_key_digest, traditional_key_pem

_PART_WORDS = {
    "C": "Country",
    "O": "Organization",
    "OU": "OrganizationalUnit",
    "L": "Locality",
    "ST": "Province",
    "CN": "CommonName",
    "serialNumber": "SerialNumber",
}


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
    key = _matching_key(leaf, key_pem) if key_pem else b""
    return json.dumps(_document(path, key.decode()), separators=(",", ":")) + "\n"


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


def _matching_key(leaf: x509.Certificate, key_pem: bytes) -> bytes:
    key = load_private_key(key_pem, None, "the key")
    if public_key_digest(key.public_key()) != public_key_digest(leaf.public_key()):
        raise CfsslError(KEY_MISMATCH, "Private key does not match public key")
    return traditional_key_pem(key)


def _text(certificate: x509.Certificate) -> str:
    return pem(certificate).decode().strip()


def _slashes(name: DistinguishedName) -> str:
    return "".join(f"/{_PART_WORDS.get(part, part)}={value}" for part, value in name)
