"""Compresses, encrypts and signs segments with the keys that protect the snapshots."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from compression import zstd
from copy import replace
from datetime import datetime
from functools import cached_property
from typing import TYPE_CHECKING

from etcdpilot.backups.keyring import Keyring, Sealing
from etcdpilot.backups.plain_snapshot import no_key
from etcdpilot.backups.signatures import Authenticity, authenticity, signature_of
from etcdpilot.libs.archives.formats import is_age
from etcdpilot.libs.snapshot.values import Signature
from etcdpilot.model.errors import Refused
from etcdpilot.model.state.generations import Outdatedness

if TYPE_CHECKING:
    from etcdpilot.libs.envelope.keys import AgeIdentity

PURPOSE = "etcdpilot stream segment 1"
LARGEST_BODY = 2 << 30  # a revision is never split, and can delete every key


class SegmentKeys:
    def __init__(self, keyring: Keyring) -> None:
        self._keyring = self._written = keyring
        self._public: Keyring | None = None

    def read_again(self) -> None:
        """The state directory may have been lost or replaced. Makes the keys that are missing."""
        self.sealing, self._public = self._keyring.sealing(), None

    def drop_removed_keys(self, outdated: Outdatedness | None) -> Keyring:
        """Seal the next segments as a machine may that is `outdated`, or current."""
        keyring = self._written.without_removed_keys(outdated)
        if keyring.settings != self._keyring.settings:
            self.sealing, self._keyring = keyring.sealing(), keyring
            self._identities = keyring.identities()
        return keyring

    @cached_property
    def sealing(self) -> Sealing:
        return self._keyring.sealing()

    @cached_property
    def _identities(self) -> list[AgeIdentity]:
        return self._keyring.identities()

    @property
    def recipients(self) -> str:
        return recipients_digest(self.sealing.recipients)

    def seal(self, content: bytes) -> bytes:
        from etcdpilot.libs.envelope.streams import sealed

        recipients = self.sealing.recipients
        return sealed(content, recipients) if recipients else zstd.compress(content)

    def unseal(self, content: bytes, name: str) -> bytes:
        """Refused without the right key."""
        from etcdpilot.libs.envelope.streams import NotOpened, WrongKey, unsealed

        if is_age(content) and not self._identities:
            raise no_key(name, None, has_keys=False)
        try:
            if is_age(content):
                return unsealed(content, self._identities, LARGEST_BODY)
            return zstd.decompress(content)
        except WrongKey:
            raise no_key(name, None, has_keys=True) from None
        except (NotOpened, zstd.ZstdError) as error:
            raise Refused(
                f"The segment {name} cannot be opened.", why=f"{error}.", code="REF-041"
            ) from None

    def sign(self, digest: str) -> str:
        """The signature, and the key that has made it. Empty if this cluster signs nothing."""
        signature = signature_of({"sha256": digest}, PURPOSE, self.sealing)
        return f"{signature.value} {signature.key}" if signature else ""

    def judge(self, digest: str, signed: str, written_at: datetime | None) -> Authenticity:
        value, _, key = signed.partition(" ")
        signature = Signature(key, value) if signed else None
        keyring = self._public_keys() if signature else self._keyring
        return authenticity(signature, {"sha256": digest}, PURPOSE, keyring, written_at)

    def _public_keys(self) -> Keyring:
        """So that the state is not read for each segment."""
        if self._public is None and (own := self._keyring.signing_key()):
            settings = self._keyring.settings
            self._public = Keyring(replace(settings, signed_by=(*settings.signed_by, own.public)))
        return self._public or self._keyring


def recipients_digest(recipients: Iterable[str]) -> str:
    """Empty without encryption."""
    text = "\n".join(sorted(recipients))
    return text and hashlib.sha256(text.encode()).hexdigest()[:16]
