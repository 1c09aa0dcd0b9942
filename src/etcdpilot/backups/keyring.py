"""The keys with which the backups of one cluster are encrypted, signed, checked and decrypted.

Public keys are in the cluster file. The state directory has the signing key and, unless the cluster
file forbids it, a key that decrypts, so that timers can test restores. Both are made when they are
first needed.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import nullcontext, suppress
from contextvars import ContextVar
from copy import replace
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec
from msgspec import Struct

from etcdpilot.files.user_files import read_text
from etcdpilot.libs.snapshot.snapshot_values import Manifest, Signature
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import DECRYPTION_KEY
from etcdpilot.model.spec.backup_settings import BackupKeys
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.generations import Outdatedness, Settings
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.lock import locked
from etcdpilot.state.records import BACKUP_KEY, BACKUP_SIGNING, SigningKey, damaged

if TYPE_CHECKING:
    from etcdpilot.libs.envelope.age_keys import AgeIdentity

# From the command line. They hold for every backup that the command reads, wherever it finds one.
KEY_FILES: ContextVar[tuple[str, ...]] = ContextVar("key_files", default=())
WITHOUT_SIGNATURE: ContextVar[bool] = ContextVar("without_signature", default=False)
ENCRYPT_TO, LOCAL_KEY = "backup.encrypt-to", "backup.local-key"
_read_once = cache(read_text)  # a pipe is empty afterwards

SIGNING_PURPOSE = "etcdpilot/manifest/1"
Document = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Sealing:
    """What a new backup gets. Without `recipients`, it stays plain."""

    recipients: tuple[str, ...] = ()
    signer: SigningKey | None = field(default=None, repr=False)


class Keyring(Struct, frozen=True):
    """`state`: None without a cluster file."""

    settings: BackupKeys = msgspec.field(default_factory=BackupKeys)
    state: StateFolder | None = None
    recovery_key: str = ""

    @classmethod
    def of(cls, wanted: ClusterSpec, state: StateFolder) -> Keyring:
        backup = wanted.backup
        return cls(backup.keys, state, backup.recovery_key) if backup else cls(state=state)

    def without_removed_keys(self, outdated: Outdatedness | None) -> Keyring:
        """Return the keys for new backups. An outdated machine drops those that the applied cluster
        file lacks, and uses the key of its state if none is left.

        It adds no key of that file, because the hosts tell it, and they may not name a reader.
        """
        applied = applied_recipients(outdated.applied) if outdated else ()
        if outdated is None or not applied or self.state is None:
            return self
        staying = tuple(each for each in self.settings.encrypt_to if each in applied)
        if not staying:
            self._complete(self.state, has_local_key=True)
            staying = (self._local_recipient(),)
        is_off = outdated.applied.get(LOCAL_KEY, "").lower() in ("false", "no", "off")
        local_key = self.settings.local_key and not is_off
        settings = replace(self.settings, encrypt_to=staying, local_key=local_key)
        return replace(self, settings=settings)

    def signing_key(self) -> SigningKey | None:
        return self.state.read(BACKUP_SIGNING) if self.state else None

    def sealing(self) -> Sealing:
        """Makes the keys that are missing, which takes the lock for a moment."""
        settings = self.settings
        has_local_key = bool(settings.encrypt_to) and settings.local_key
        if self.state is not None and settings.wants_signatures:
            self._complete(self.state, has_local_key=has_local_key)
        own = (self._local_recipient(),) if has_local_key and self.state else ()
        return Sealing(tuple(dict.fromkeys((*settings.encrypt_to, *own))), self.signing_key())

    def identities(self) -> list[AgeIdentity]:
        """Those of --decrypt-with, and that of the state directory. SpecError for a wrong file."""
        found = read_identities(KEY_FILES.get())
        if self.state is not None and (own := self.state.read(BACKUP_KEY)):
            name = self.state.places.of(BACKUP_KEY.name)
            with suppress(SpecError) if found else nullcontext():
                found += _parse_identities(name, own.decode(errors="replace"))
        return found

    def _local_recipient(self) -> str:
        from etcdpilot.libs.envelope.age_keys import public_key_of

        assert self.state is not None
        try:
            return public_key_of((self.state.read(BACKUP_KEY) or b"").decode())
        except ValueError as error:
            raise damaged(self.state.places.of(BACKUP_KEY.name), str(error)) from None

    @staticmethod
    def _complete(state: StateFolder, *, has_local_key: bool) -> None:
        from etcdpilot.libs.envelope.age_keys import new_identity
        from etcdpilot.libs.envelope.signatures import new_signing_key

        if state.read(BACKUP_SIGNING) and (not has_local_key or state.read(BACKUP_KEY)):
            return
        now = datetime.now(UTC)
        is_held = isinstance(state, LockedState)
        with nullcontext(state) if is_held else locked(state, "backup save", now) as held:
            assert isinstance(held, LockedState)
            if has_local_key and not held.read(BACKUP_KEY):
                held.write(BACKUP_KEY, new_identity().encode())
            if not held.read(BACKUP_SIGNING):
                held.write(BACKUP_SIGNING, SigningKey(*new_signing_key(), now))


def applied_recipients(settings: Settings) -> set[str]:
    """Return the public keys of `backup.encrypt-to`, which is a list or a text with several."""
    from etcdpilot.libs.envelope.age_keys import plain_recipient, split_public_keys

    start = f"{ENCRYPT_TO}["
    texts = [key[len(start) : -1] for key in settings if key.startswith(start)]
    recipients = set()
    for text in (*texts, settings.get(ENCRYPT_TO, "")):
        for key in split_public_keys(text):
            with suppress(ValueError):
                recipients.add(plain_recipient(key))
    return recipients


def read_identities(files: tuple[str, ...]) -> list[AgeIdentity]:
    return [key for each in files for key in _parse_identities(each, key_text(Path(each)))]


def key_text(path: Path) -> str:
    read = read_text if os.path.isfile(path) else _read_once  # noqa: PTH113
    return read(path, DECRYPTION_KEY)


def _parse_identities(name: str, text: str) -> list[AgeIdentity]:
    from etcdpilot.libs.envelope.age_keys import identities_in

    try:
        return identities_in(text)
    except ValueError as error:
        raise SpecError(f"{name} cannot be used as a key.", why=str(error)) from None


# Signs manifests and other documents in a store, and decides whether to believe one. A manifest has
# the digests of all files of its backup, so its signature covers them.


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
    return replace(
        manifest, signature=signature_of(manifest.signed_fields(), SIGNING_PURPOSE, sealing)
    )


def authenticity_of(manifest: Manifest, keyring: Keyring, *, is_named: bool = True) -> Authenticity:
    """One without a signature never counts as `latest`, which is not `is_named`: a forger can give
    it an old date, and delete the newer ones."""
    if manifest.signature is None and manifest.encryption is not None:
        return Authenticity("the signature of its manifest was removed", WITHOUT_SIGNATURE.get())
    written_at = manifest.taken_at if is_named else None
    return authenticity(
        manifest.signature, manifest.signed_fields(), SIGNING_PURPOSE, keyring, written_at
    )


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
