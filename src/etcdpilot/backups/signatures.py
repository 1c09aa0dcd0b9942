"""Signs manifests and other documents in a store, and decides whether to believe one. A manifest
has the digests of all files of its backup, so its signature covers them."""

from collections.abc import Mapping
from copy import replace
from datetime import datetime
from typing import Any

from msgspec import Struct

from etcdpilot.backups.keyring import WITHOUT_SIGNATURE, Keyring, Sealing
from etcdpilot.libs.snapshot.values import Manifest, Signature

PURPOSE = "etcdpilot/manifest/1"
Document = Mapping[str, Any]


class Authenticity(Struct, frozen=True):
    """`doubt`: why the signature proves nothing, as a clause; empty if it does, or if none is
    expected. `unknown_signer`: its key, if the signature itself is right."""

    doubt: str = ""
    is_accepted: bool = True
    is_proven: bool = False
    unknown_signer: str = ""


def signature_of(document: Document, purpose: str, sealing: Sealing) -> Signature | None:
    """None if this cluster signs nothing."""
    if sealing.signer is None:
        return None
    from etcdpilot.libs.envelope.signatures import sign

    return Signature(sealing.signer.public, sign(sealing.signer.private, purpose, document))


def signed(manifest: Manifest, sealing: Sealing) -> Manifest:
    return replace(manifest, signature=signature_of(manifest.signed_fields(), PURPOSE, sealing))


def authenticity_of(manifest: Manifest, keyring: Keyring, *, is_named: bool = True) -> Authenticity:
    """One without a signature never counts as `latest`, which is not `is_named`: a forger can give
    it an old date, and delete the newer ones."""
    if manifest.signature is None and manifest.encryption is not None:
        return Authenticity("the signature of its manifest was removed", WITHOUT_SIGNATURE.get())
    written_at = manifest.taken_at if is_named else None
    return authenticity(manifest.signature, manifest.signed_fields(), PURPOSE, keyring, written_at)


def authenticity(
    signature: Signature | None,
    document: Document,
    purpose: str,
    keyring: Keyring,
    written_at: datetime | None = None,
) -> Authenticity:
    """Whoever can write to the store can also leave out the signature. So once a cluster signs, a
    document without one counts only if it was `written_at` a time before the signing key."""
    own, is_waived = keyring.signing_key(), WITHOUT_SIGNATURE.get()
    trusted = (*keyring.settings.signed_by, *((own.public,) if own else ()))
    if signature is None:
        if not trusted:
            return Authenticity("it is not signed" if keyring.settings.wants_signatures else "")
        if own is not None and written_at is not None and written_at < own.made_at:
            return Authenticity("it is from before backups were signed")
        return Authenticity("it is not signed, although this cluster signs its backups", is_waived)
    from etcdpilot.libs.envelope.signatures import is_signed_by

    if not is_signed_by(signature.key, signature.value, purpose, document):
        return Authenticity("it was changed after it was signed", is_waived)
    if signature.key in trusted:
        return Authenticity(is_proven=True)
    doubt = f"it is signed by a key that is not in `backup.signed-by`: {signature.key}"
    is_expected = bool(trusted) or keyring.settings.wants_signatures
    return Authenticity(doubt, is_waived or not is_expected, unknown_signer=signature.key)
