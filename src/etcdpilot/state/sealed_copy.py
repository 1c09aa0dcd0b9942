"""Copies of the state directory that are encrypted to a public key.

They are stored with each backup. Making one needs no secret, so a timer can do it. Reading one
needs the private key, which is a file, or is derived from a passphrase.

A copy for a key of age or SSH is a plain file of age. Keys from a passphrase, and bare X25519
keys in base64, use HPKE (RFC 9180). The first line of such a copy names the format and the
generation of the machine that made it. It is authenticated.
"""

import base64
import json
import os
from contextlib import suppress

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.hpke import AEAD, KDF, KEM, Suite

from etcdpilot.libs.archives.formats import is_age
from etcdpilot.libs.envelope.signatures import is_signed_by, sign
from etcdpilot.model.advice import mention
from etcdpilot.model.errors import SpecError
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.export import SIGNATURE, derived_key, files_of, payload_of
from etcdpilot.state.records import BACKUP_SIGNING, CONTROLLER

MAGIC = b"etcdpilot state for a key 1 "
PURPOSE = "etcdpilot/state-copy/1"
SALT, KEY = 16, 32
PrivateKeys = tuple[str, ...]
OTHER_KEY = "This key does not belong to the recovery key in the cluster file."


def new_key() -> tuple[str, str]:
    """A private key, and its public key for the cluster file; both as text."""
    from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of

    private = new_identity()
    return private, public_key_of(private)


def is_for_age(public: str) -> bool:
    """The others are base64, of 44 or 64 characters."""
    return public.startswith("ssh-") or (public.startswith("age1") and len(public) == 62)


def key_of_passphrase(passphrase: str, salt: bytes = b"") -> tuple[str, str]:
    """The same, derived from a passphrase. The public key contains the salt."""
    salt = salt or os.urandom(SALT)
    raw = derived_key(passphrase, salt)
    key = X25519PrivateKey.from_private_bytes(raw)
    return text_of(raw), text_of(key.public_key().public_bytes_raw() + salt)


def needs_passphrase(public: str) -> bool:
    return not is_for_age(public) and len(base64.b64decode(public)) == KEY + SALT


def private_key_for(public: str, given: str) -> str:
    """The private key: `given` itself, or derived if it is a passphrase. SpecError if it does not
    belong to the public one, which is no key of age."""
    raw = base64.b64decode(public)
    if needs_passphrase(public):
        private, found = key_of_passphrase(given, raw[KEY:])
        if found != public:
            raise SpecError("This is not the passphrase of the recovery key in the cluster file.")
        return private
    if text_of(loaded(given).public_key().public_bytes_raw()) != public:
        raise SpecError(OTHER_KEY)
    return given


def _age_payload(copy: bytes, private: str) -> bytes | None:
    import pyrage

    from etcdpilot.libs.envelope.age_keys import identities_in

    try:
        return pyrage.decrypt(copy, identities_in(private))
    except pyrage.DecryptError, ValueError, OSError:
        return None


def seal_state(state: StateFolder, public: str) -> bytes:
    """Sign it if the cluster signs its backups. SpecError when there is nothing to copy."""
    document = json.loads(payload_of(state))
    if signer := state.read(BACKUP_SIGNING):
        document[SIGNATURE] = sign(signer.private, PURPOSE, document)
    payload = json.dumps(document).encode()
    if is_for_age(public):
        import pyrage

        from etcdpilot.libs.envelope.age_keys import recipient_of

        return pyrage.encrypt(payload, [recipient_of(public)])
    head = MAGIC + str(state.read(CONTROLLER).generation).encode() + b"\n"
    key = X25519PublicKey.from_public_bytes(base64.b64decode(public)[:KEY])
    return head + suite().encrypt(payload, key, info=head)


def open_copy(copy: bytes, private: str | PrivateKeys, where: str) -> dict[str, bytes]:
    """Names and contents; SpecError if no key opens it, or if it was changed."""
    keys = (private,) if isinstance(private, str) else private
    return files_of(_payload(copy, keys, where), where)


def is_signed_copy(copy: bytes, private: PrivateKeys, signers: tuple[str, ...]) -> bool:
    with suppress(SpecError, ValueError, TypeError, RecursionError):
        document = dict(json.loads(_payload(copy, private, "")))
        signature = document.pop(SIGNATURE, "")
        return any(is_signed_by(key, signature, PURPOSE, document) for key in signers)
    return False


def _payload(copy: bytes, keys: PrivateKeys, where: str) -> bytes:
    head, _, sealed = copy.partition(b"\n")
    for private in keys:
        if is_age(copy) and (payload := _age_payload(copy, private)):
            return payload
        with suppress(InvalidTag, ValueError, SpecError):
            return suite().decrypt(sealed, loaded(private.strip()), info=head + b"\n")
    raise SpecError(
        f"The key does not decrypt {where}.",
        why="It was encrypted for another recovery key, or the file was changed.",
    )


def suite() -> Suite:
    return Suite(KEM.X25519, KDF.HKDF_SHA256, AEAD.AES_256_GCM)


def loaded(private: str) -> X25519PrivateKey:
    try:
        return X25519PrivateKey.from_private_bytes(base64.b64decode(private, validate=True))
    except ValueError:
        raise SpecError(
            "This is not a recovery key.",
            remedy=f"Use the file that {mention('state new-key FILE')} wrote.",
        ) from None


def text_of(raw: bytes) -> str:
    return base64.b64encode(raw).decode()
