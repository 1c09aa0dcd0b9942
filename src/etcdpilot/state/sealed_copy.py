"""Copies of the state directory that are encrypted to a public key (HPKE, RFC 9180).

They are stored with each backup. Making one needs no secret, so a timer can do it. Reading one
needs the private key, which is a file, or is derived from a passphrase.

The first line of a copy names the format and the generation of the machine that made it, so that
copies of a machine that was replaced are recognised. It is authenticated.
"""

from __future__ import annotations

import base64
import json
import os
import re
from typing import TYPE_CHECKING

from etcdpilot.model.advice import mention
from etcdpilot.model.errors import SpecError
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.export import BLOCKS, ROUNDS, files_of, payload_of
from etcdpilot.state.records import CONTROLLER

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
    from cryptography.hazmat.primitives.hpke import Suite

MAGIC = b"etcdpilot state for a key 1 "
HEAD = re.compile(rb"%b([0-9]{1,12})\n" % MAGIC)
SALT, KEY = 16, 32


def new_key() -> tuple[str, str]:
    """A private key, and its public key for the cluster file; both as text."""
    from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

    key = X25519PrivateKey.generate()
    return text_of(key.private_bytes_raw()), text_of(key.public_key().public_bytes_raw())


def key_of_passphrase(passphrase: str, salt: bytes = b"") -> tuple[str, str]:
    """The same, derived from a passphrase. The public key contains the salt."""
    from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
    from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

    salt = salt or os.urandom(SALT)
    raw = Scrypt(salt=salt, length=KEY, n=ROUNDS, r=BLOCKS, p=1).derive(passphrase.encode())
    key = X25519PrivateKey.from_private_bytes(raw)
    return text_of(raw), text_of(key.public_key().public_bytes_raw() + salt)


def needs_passphrase(public: str) -> bool:
    return len(base64.b64decode(public)) == KEY + SALT


def private_key_for(public: str, given: str) -> str:
    """The private key: `given` itself, or derived if it is a passphrase. SpecError if it does not
    belong to the public one."""
    raw = base64.b64decode(public)
    if needs_passphrase(public):
        private, found = key_of_passphrase(given, raw[KEY:])
        if found != public:
            raise SpecError("This is not the passphrase of the recovery key in the cluster file.")
        return private
    if text_of(loaded(given).public_key().public_bytes_raw()) != public:
        raise SpecError("This key does not belong to the recovery key in the cluster file.")
    return given


def seal_state(state: StateFolder, public: str) -> bytes:
    """SpecError when there is nothing to copy."""
    from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PublicKey

    head = MAGIC + str(state.read(CONTROLLER).generation).encode() + b"\n"
    key = X25519PublicKey.from_public_bytes(base64.b64decode(public)[:KEY])
    return head + suite().encrypt(payload_of(state), key, info=head)


def generation_of(copy: bytes) -> int:
    """Of the machine that made the copy; -1 for another file."""
    head = HEAD.match(copy)
    return int(head[1]) if head else -1


def open_copy(copy: bytes, private: str, where: str) -> dict[str, bytes]:
    """Names and contents; SpecError if the key does not open it, or if it was changed."""
    from cryptography.exceptions import InvalidTag

    head, _, sealed = copy.partition(b"\n")
    try:
        payload = json.loads(suite().decrypt(sealed, loaded(private), info=head + b"\n"))
    except (InvalidTag, ValueError):
        raise SpecError(
            f"The key does not decrypt {where}.",
            why="It was encrypted for another recovery key, or the file was changed.",
        ) from None
    return files_of(payload, where)


def suite() -> Suite:
    from cryptography.hazmat.primitives.hpke import AEAD, KDF, KEM, Suite

    return Suite(KEM.X25519, KDF.HKDF_SHA256, AEAD.AES_256_GCM)


def loaded(private: str) -> X25519PrivateKey:
    from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

    try:
        return X25519PrivateKey.from_private_bytes(base64.b64decode(private, validate=True))
    except ValueError:
        raise SpecError(
            "This is not a recovery key.",
            remedy=f"Use the file that {mention('state new-key FILE')} wrote.",
        ) from None


def text_of(raw: bytes) -> str:
    return base64.b64encode(raw).decode()
