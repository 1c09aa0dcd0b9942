"""Signatures with Ed25519. Public keys are written as those of SSH."""

import base64
import json
from collections.abc import Mapping
from typing import Any

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

KIND = "ssh-ed25519"
HEADER = b"\0\0\0\x0bssh-ed25519\0\0\0\x20"  # RFC 8709: the type, and the length of the key


def new_signing_key() -> tuple[str, str]:
    """The private and the public key."""
    key = Ed25519PrivateKey.generate()
    public = _text(HEADER + key.public_key().public_bytes_raw())
    return _text(key.private_bytes_raw()), f"{KIND} {public}"


def plain_signer(text: str) -> str:
    """Without a comment. ValueError if it is not such a key."""
    plain = " ".join(text.split()[:2])
    _public_key(plain)
    return plain


def sign(private: str, purpose: str, document: Mapping[str, Any]) -> str:
    """`purpose` keeps the signature of one kind of document from being valid for another."""
    key = Ed25519PrivateKey.from_private_bytes(base64.b64decode(private))
    return _text(key.sign(_message(purpose, document)))


def is_signed_by(public: str, signature: str, purpose: str, document: Mapping[str, Any]) -> bool:
    try:
        raw = base64.b64decode(signature, validate=True)
        _public_key(public).verify(raw, _message(purpose, document))
    except InvalidSignature, UnsupportedAlgorithm, ValueError:
        return False
    return True


def _message(purpose: str, document: Mapping[str, Any]) -> bytes:
    return f"{purpose}\n{json.dumps(document, sort_keys=True, separators=(',', ':'))}".encode()


def _public_key(text: str) -> Ed25519PublicKey:
    kind, _, encoded = text.partition(" ")
    try:
        raw = base64.b64decode(encoded, validate=True)
    except ValueError:
        raw = b""
    if kind != KIND or not raw.startswith(HEADER) or len(raw) != len(HEADER) + 32:
        raise ValueError(f"this is not the public key of a signer, which begins with {KIND} AAAA")
    return Ed25519PublicKey.from_public_bytes(raw[len(HEADER) :])


def _text(raw: bytes) -> str:
    return base64.b64encode(raw).decode()
