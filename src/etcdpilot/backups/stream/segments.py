"""The format of a segment: `<cluster>.stream/<cluster ID>/<number>.seg`.

Line 1 is its head, as JSON. Line 2 has the SHA-256 of line 1, and its signature. The rest is the
body, compressed and encrypted like a snapshot. So the recorder and `backup list` need no key to
decrypt. The head contains the SHA-256 of the body and of the head before it.

The body has the number of leases, the leases, and then the records as etcd's database stores them.
Each record follows the lengths of its name and of its value. A revision is never split.
"""

from __future__ import annotations

import hashlib
import json
import re
import struct
from collections.abc import Iterable, Iterator, Sequence
from compression import zstd
from copy import replace
from datetime import datetime
from functools import cached_property
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.backups.keyring import Authenticity, Keyring, Sealing, authenticity, signature_of
from etcdpilot.backups.plain_snapshot import no_key
from etcdpilot.libs.archives.formats import is_age
from etcdpilot.libs.snapshot.snapshot_values import KeysHash, Signature
from etcdpilot.model.errors import Refused
from etcdpilot.model.json_values import AwareTime, from_json, to_json
from etcdpilot.model.state.generations import Outdatedness

if TYPE_CHECKING:
    from etcdpilot.libs.envelope.age_keys import AgeIdentity

PURPOSE = "etcdpilot stream segment 1"
LARGEST_BODY = 2 << 30  # a revision is never split, and can delete every key

SEGMENT_FORMAT = 1
NAME = re.compile(r"[^/]+\.stream/([0-9a-f]{1,16}(?:-[0-9a-f]{8})?)/([0-9]{12})\.seg")
COUNT, LENGTHS = struct.Struct(">I"), struct.Struct(">BI")
LEASE = struct.Struct(">qqq")
LeaseUse = tuple[int, int, int]  # the first revision that uses it, its ID, and its TTL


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
        from etcdpilot.libs.envelope.sealed_streams import sealed

        recipients = self.sealing.recipients
        return sealed(content, recipients) if recipients else zstd.compress(content)

    def unseal(self, content: bytes, name: str) -> bytes:
        """Refused without the right key."""
        from etcdpilot.libs.envelope.sealed_streams import NotOpened, WrongKey, unsealed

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


class BadSegment(ValueError):
    """Its text completes the sentence "The segment …"."""


class TimeMark(Struct, frozen=True):
    """A linearizable read: at some time between these two, the cluster was at this revision.
    Events have no time, and arrive late while a watch catches up."""

    asked: AwareTime
    answered: AwareTime
    revision: int


class ChainBase(Struct, frozen=True):
    """The snapshot that a segment continues."""

    name: str
    sha256: str
    revision: int
    size: int
    etcd: str
    users: str  # see `change_feed.users_digest`
    recipients: str  # see `protection.recipients_digest`
    needs_from: int  # the first segment that can have later revisions
    named_from: int  # the first segment with this base
    after_gap: str = ""  # why the revisions before it are not complete


class SegmentHead(Struct, frozen=True):
    """It has the revisions above `after`, up to `last`. There may be none."""

    cluster: str
    cluster_id: str  # with the suffix of its lineage, if that has one
    number: int
    previous: str  # the digest of the segment before it
    base: ChainBase
    after: int
    last: int
    marks: tuple[TimeMark, ...]  # they begin with the last one of the segment before
    users: str = ""
    hashes: tuple[KeysHash, ...] = ()  # from etcd, for revisions up to `last`
    open_leases: int = 0  # whose TTLs a later segment will bring
    shape: int = 0  # of the revision `last`: see `change_feed.shape_of`
    bytes_since_base: int = 0
    body_sha256: str = ""
    format: int = SEGMENT_FORMAT

    @property
    def name(self) -> str:
        return segment_name(self.cluster, self.cluster_id, self.number)

    @property
    def until(self) -> datetime:
        return self.marks[-1].answered


class Segment(Struct, frozen=True):
    head: SegmentHead
    digest: str
    body: bytes  # as it is stored
    signature: str = ""
    doubt: str = ""  # why its origin is not proven, although signatures are expected


def folder_of_chains(cluster: str) -> str:
    """Apart from the snapshots, so that listing those stays fast."""
    return f"{cluster}.stream/"


def segment_name(cluster: str, cluster_id: str, number: int) -> str:
    """It depends only on the place in the chain, so that two recorders cannot both write there."""
    return f"{folder_of_chains(cluster)}{cluster_id}/{number:012d}.seg"


def framed(name: bytes, value: bytes) -> bytes:
    return LENGTHS.pack(len(name), len(value)) + name + value


def body_of(leases: Sequence[LeaseUse], records: Iterable[bytes]) -> bytes:
    """`records` are `framed`."""
    return b"".join((COUNT.pack(len(leases)), *(LEASE.pack(*each) for each in leases), *records))


def split_body(body: bytes) -> tuple[list[LeaseUse], bytes]:
    end = COUNT.size + LEASE.size * COUNT.unpack_from(body)[0]
    return list(LEASE.iter_unpack(body[COUNT.size : end])), body[end:]


def records_in(frames: bytes) -> Iterator[tuple[bytes, bytes]]:
    at, lengths = 0, LENGTHS.unpack_from
    while at < len(frames):
        name_length, value_length = lengths(frames, at)
        middle = at + LENGTHS.size + name_length
        at = middle + value_length
        yield frames[middle - name_length : middle], frames[middle:at]


def packed(head: SegmentHead, body: bytes, keys: SegmentKeys) -> tuple[bytes, str]:
    """The content of the file, and its digest."""
    sealed = keys.seal(body)
    head = replace(head, body_sha256=hashlib.sha256(sealed).hexdigest())
    line = json.dumps(to_json(head), separators=(",", ":")).encode()
    digest = hashlib.sha256(line).hexdigest()
    return b"\n".join((line, f"{digest} {keys.sign(digest)}".encode(), sealed)), digest


def parsed(name: str, content: bytes, keys: SegmentKeys) -> Segment:
    """BadSegment unless this is the intact segment of that name."""
    try:
        line, proof, body = content.split(b"\n", 2)
        digest, signature = proof.decode("ascii").split(" ", 1)
    except ValueError:
        raise BadSegment("is damaged: it does not begin with a head and its SHA-256") from None
    if hashlib.sha256(line).hexdigest() != digest:
        raise BadSegment("is damaged: its head does not have the SHA-256 that follows it")
    head = head_of(line)
    trust = keys.judge(digest, signature, head.until)
    if not trust.is_accepted:
        cure = "If that key is yours, add it there. " if trust.unknown_signer else ""
        raise BadSegment(
            f"is not trusted: {trust.doubt}. {cure}To use it anyway, add --without-signature"
        )
    if hashlib.sha256(body).hexdigest() != head.body_sha256:
        raise BadSegment("is damaged: its body does not have the SHA-256 that its head names")
    if head.name != name:
        raise BadSegment(f"is in the wrong place: it was written as {head.name}")
    return Segment(head, digest, body, signature, trust.doubt)


def head_of(line: bytes) -> SegmentHead:
    try:
        document = json.loads(line)
        written_as = document["format"]
        head: SegmentHead | None = (
            from_json(SegmentHead, document) if written_as == SEGMENT_FORMAT else None
        )
    except (ValueError, TypeError, KeyError, RecursionError) as error:
        raise BadSegment(f"has a head that cannot be read: {error}") from None
    if head is None:
        raise BadSegment(f"has format {written_as}, which this version of etcdpilot cannot read")
    if not head.marks or not 0 < head.base.needs_from <= head.base.named_from <= head.number:
        raise BadSegment("has a head that contradicts itself")
    return head
