"""A shared state as one file: JSON, signed, compressed with zstd, and encrypted with age.

Everybody can encrypt to public keys, so decrypting proves nothing. The state therefore contains the
key that signs it, and the cluster file has the public half. When somebody leaves the team, a new
key is made, and the one before endorses it. So a cluster file with an earlier key accepts the new
state, and one with the new key refuses whatever the earlier key signs.
"""

import base64
import hashlib
import json
from collections.abc import Mapping, Sequence
from copy import replace
from dataclasses import dataclass, field
from itertools import pairwise

from msgspec import Struct

from etcdpilot.libs.envelope.age_keys import AgeIdentity
from etcdpilot.libs.envelope.sealed_streams import NotOpened, sealed, unsealed
from etcdpilot.libs.envelope.signatures import is_signed_by, new_signing_key, sign
from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.model.reports.shared_state_results import StateVersion
from etcdpilot.state.export import is_exported

FORMAT = 1
PURPOSE, ENDORSEMENT = "etcdpilot/state/1", "etcdpilot/state-signer/1"
KEPT = 50  # versions, and the pinned ones
LARGEST_OPENED = 64 << 20


class NewerFormat(NotOpened):
    pass


class WrongSignature(NotOpened):
    pass


class StateSigner(Struct, frozen=True):
    """`endorsement`: the signature of the key before it."""

    public: str
    endorsement: str = ""


@dataclass(frozen=True, slots=True)
class SharedDocument:
    """`signers` and `versions` end with the present one. `exposed`: digests of the secrets that
    a removed key could read, by the names of their records."""

    cluster: str
    recipients: tuple[str, ...]
    signers: tuple[StateSigner, ...] = ()
    signing_key: str = field(default="", repr=False)
    versions: tuple[StateVersion, ...] = ()
    exposed: dict[str, str] = field(default_factory=dict, repr=False)
    contents: dict[str, bytes] = field(default_factory=dict, repr=False, compare=False)

    @property
    def version(self) -> StateVersion:
        return self.versions[-1]

    @property
    def signer(self) -> str:
        return self.signers[-1].public

    def has_had(self, signer: str) -> bool:
        return any(each.public == signer for each in self.signers)

    def follows(self, earlier: SharedDocument) -> bool:
        """Whether it has all changes of `earlier`. That is assumed if it is too old to tell."""
        then = earlier.version
        has_it = any(x.run == then.run and x.writes >= then.writes for x in self.versions)
        is_too_old = then.number <= self.version.number - KEPT
        return self.has_had(earlier.signer) and (has_it or is_too_old)

    def with_new_signer(self) -> SharedDocument:
        private, public = new_signing_key()
        endorsed = sign(self.signing_key, ENDORSEMENT, {"key": public}) if self.signers else ""
        signers = (*self.signers, StateSigner(public, endorsed))
        return replace(self, signers=signers, signing_key=private)

    def with_keys_of(self, other: SharedDocument) -> SharedDocument:
        return replace(
            self, recipients=other.recipients, signers=other.signers, signing_key=other.signing_key
        )

    def changed(self, contents: dict[str, bytes], version: StateVersion) -> SharedDocument:
        """With one more write of this version, which may be the present one."""
        others = [each for each in self.versions if each.run != version.run]
        recent = [x for x in others if x.is_pinned or x.number > version.number - KEPT]
        counted = replace(version, writes=version.writes + 1, digest=digest_of(contents))
        return replace(self, contents=contents, versions=(*recent, counted))


def records_in(contents: Mapping[str, bytes]) -> dict[str, bytes]:
    """Without the notes."""
    return {name: content for name, content in contents.items() if is_exported(name)}


def digest_of(contents: Mapping[str, bytes]) -> str:
    each = {name: hashlib.sha256(x).hexdigest() for name, x in records_in(contents).items()}
    return hashlib.sha256(json.dumps(each, sort_keys=True).encode()).hexdigest()


def seal_document(document: SharedDocument) -> bytes:
    records = {name: base64.b64encode(each).decode() for name, each in document.contents.items()}
    about = to_json(replace(document, contents={}))
    del about["contents"]
    body = {"format": FORMAT, "about": about, "records": records}
    signed = body | {"signature": sign(document.signing_key, PURPOSE, body)}
    return sealed(json.dumps(signed).encode(), document.recipients)


def open_document(content: bytes, identities: Sequence[AgeIdentity]) -> SharedDocument:
    """Raises NotOpened. It is signed by its last signer, and each has endorsed the next. Whether
    one of them is trusted is left to the caller."""
    try:
        body = json.loads(unsealed(content, identities, LARGEST_OPENED))
        if body["format"] != FORMAT:
            raise NewerFormat("its format is unknown")
        signature = body.pop("signature")
        document: SharedDocument = from_json(SharedDocument, body["about"])
        contents = {name: base64.b64decode(text) for name, text in body["records"].items()}
        is_signed = is_signed_by(document.signer, signature, PURPOSE, body) and all(
            is_signed_by(before.public, each.endorsement, ENDORSEMENT, {"key": each.public})
            for before, each in pairwise(document.signers)
        )
        if not document.versions:
            raise ValueError
    except ValueError, TypeError, LookupError, AttributeError, RecursionError:
        raise NotOpened("it does not contain a state") from None
    if not is_signed:
        raise WrongSignature("it was changed after it was signed")
    return replace(document, contents=contents)


def opens(recipient: str, identities: Sequence[AgeIdentity]) -> bool:
    try:
        unsealed(sealed(b"", [recipient]), identities, 0)
    except NotOpened:
        return False
    return True
