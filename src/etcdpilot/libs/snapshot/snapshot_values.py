"""Values about snapshots and backups: content, manifest, the result of the verification, and how
long to keep them.

A snapshot is a file as etcd streams it. A backup is a snapshot with a manifest. The manifest is
written last, so a snapshot without one is incomplete and not a backup."""

from collections.abc import Mapping
from copy import replace
from datetime import UTC, datetime, timedelta
from enum import Enum
from typing import Any

from msgspec import Struct, field
from msgspec.structs import asdict

from etcdpilot.libs.snapshot.origins import StateLabel, TimelineEnd

MANIFEST_FORMAT = 1
ENCRYPTED_FORMAT = 2  # earlier releases must not take such a backup for a plain one
SEALED = ".zst.age"


class Snapshot(Struct, frozen=True):
    """Facts about a snapshot file; `hash`, `revision`, `total_size` are those of `snapshot
    status`."""

    revision: int  # main revision of the newest record
    hash: int  # CRC-32C over every bucket: what etcdutl prints
    records: int  # every record of every bucket: `totalKey` of etcdutl before 3.6
    total_size: int  # bytes of the database, without the trailer
    compact_revision: int = -1  # revisions up to here are compacted; -1: never compacted
    consistent_index: int = 0
    term: int = 0
    storage_version: str = ""  # 3.6 and later write it
    cluster_version: str = ""

    @property
    def current_revision(self) -> int:
        """The revision from which etcd continues. It can be newer than all records, if the last
        ones were deletions that were compacted."""
        return max(1, self.revision, self.compact_revision)

    @property
    def hash_text(self) -> str:
        """The hash as etcdutl prints it in its table."""
        return f"{self.hash:x}"


class KeysHash(Struct, frozen=True):
    """The server's hash of keys (`endpoint hashkv`): two can be compared only for the same revision
    and compaction."""

    hash: int
    revision: int
    compact_revision: int

    def comparable_with(self, other: KeysHash) -> bool:
        return (self.revision, self.compact_revision) == (other.revision, other.compact_revision)


class V2Copy(Struct, frozen=True):
    """The export of the v2 store that is kept beside a snapshot, which has none of its keys.

    `has_hidden`: with the keys that begin with `_`. `is_current`: its member had a quorum.
    """

    keys: int
    size: int
    sha256: str
    has_hidden: bool
    is_current: bool

    def to_json(self) -> dict[str, Any]:
        return asdict(self)

    @classmethod
    def from_json(cls, fields: Any) -> V2Copy:
        flags = (fields["has_hidden"] is True, fields["is_current"] is True)
        return cls(_whole(fields["keys"]), _whole(fields["size"]), _text(fields["sha256"]), *flags)


class Encryption(Struct, frozen=True):
    """The stored file of a backup that was compressed with zstd, and then encrypted with age."""

    size: int
    sha256: str
    recipients: tuple[str, ...]

    def to_json(self) -> dict[str, Any]:
        stored = {"size": self.size, "sha256": self.sha256, "recipients": list(self.recipients)}
        return {"format": "age", "compression": "zstd", **stored}

    @classmethod
    def from_json(cls, fields: Any) -> Encryption:
        if (fields["format"], fields["compression"]) != ("age", "zstd"):
            raise ValueError("this version of etcdpilot does not know its encryption")
        recipients = tuple(map(_text, fields["recipients"]))
        return cls(_whole(fields["size"]), _text(fields["sha256"]), recipients)


class Signature(Struct, frozen=True):
    """`key`: the public key of the signer. It proves nothing unless the reader knows that key."""

    key: str
    value: str


V2_ENDING = ".v2.jsonl"
UNUSED = (("change_log", None),)  # in every manifest


class Manifest(Struct, frozen=True):
    """The file that describes a snapshot. Unknown fields of a later format are kept, never
    dropped."""

    cluster: str
    member: str
    revision: int
    hash: int
    keys: int  # live keys
    size: int  # bytes of the file, trailer included
    sha256: str  # of the whole file, hex
    taken_at: datetime
    cluster_id: int | None = None
    hash_of_keys: KeysHash | None = None
    etcd_version: str = ""
    duration: timedelta = timedelta(0)
    endpoint: str = ""
    format: int = MANIFEST_FORMAT
    proved_at: datetime | None = None  # when a drill last restored it
    scheduled: bool = False  # taken by a timer or cron, so that `keep` may delete it
    more: Mapping[str, Any] = field(default_factory=dict)
    v2: V2Copy | None = None  # if the cluster served the v2 API
    encryption: Encryption | None = None
    signature: Signature | None = None
    lineage: str = ""  # the same before and after restores; earlier releases name none
    restored_from: tuple[TimelineEnd, ...] = ()  # the earlier timelines, the oldest first
    state: StateLabel | None = None
    for_recorder: bool = False  # segments are going to name it as their base

    @property
    def stored_size(self) -> int:
        return self.encryption.size if self.encryption else self.size

    @property
    def stored_sha256(self) -> str:
        return self.encryption.sha256 if self.encryption else self.sha256

    @property
    def name(self) -> str:
        """`<cluster>/<taken-at>-<revision>-<eight digits of the SHA-256>`, without ending.

        With these digits, two snapshots of the same second have different names, unless their
        stored content is equal.
        """
        return f"{self.cluster}/{stamp(self.taken_at)}-{self.revision}-{self.stored_sha256[:8]}"

    @property
    def snapshot_name(self) -> str:
        return f"{self.name}.db{SEALED if self.encryption else ''}"

    @property
    def manifest_name(self) -> str:
        return f"{self.name}.json"

    @property
    def state_name(self) -> str:
        """The encrypted copy of the state directory, if there is one."""
        return f"{self.name}.state"

    @property
    def v2_name(self) -> str:
        return self.name + V2_ENDING + (SEALED if self.encryption else "")

    @property
    def is_collected(self) -> bool:
        """Whether a timer on the host has taken it: then `endpoint` is a path there."""
        return self.endpoint.startswith("/")

    def proved(self, at: datetime) -> Manifest:
        return replace(self, proved_at=at)

    def to_json(self) -> dict[str, Any]:
        """One flat document; identities in hex, times in UTC, durations in seconds."""
        keys, signed = self.hash_of_keys, self.signature
        ends = [asdict(x) | {"at": x.at.astimezone(UTC).isoformat()} for x in self.restored_from]
        return {
            "encryption": self.encryption and self.encryption.to_json(),
            "change_log": None,  # no changes are stored after it
            **self.more,
            "format": self.format,
            "cluster": self.cluster,
            "cluster_id": None if self.cluster_id is None else f"{self.cluster_id:x}",
            "member": self.member,
            "endpoint": self.endpoint,
            "etcd_version": self.etcd_version,
            "taken_at": self.taken_at.astimezone(UTC).isoformat(),
            "duration": self.duration.total_seconds(),
            "revision": self.revision,
            "keys": self.keys,
            "hash": self.hash,
            "hash_of_keys": keys
            and {"hash": keys.hash, "revision": keys.revision, "compacted": keys.compact_revision},
            "size": self.size,
            "sha256": self.sha256,
            "proved_at": self.proved_at and self.proved_at.astimezone(UTC).isoformat(),
            "scheduled": self.scheduled,
            **({"for_recorder": True} if self.for_recorder else {}),
            **({"lineage": self.lineage} if self.lineage else {}),
            **({"restored_from": ends} if ends else {}),
            **({"state": asdict(self.state)} if self.state else {}),
            **({"v2": self.v2.to_json()} if self.v2 else {}),
            **({"signature": {"key": signed.key, "value": signed.value}} if signed else {}),
        }

    def signed_fields(self) -> dict[str, Any]:
        """All but the time of the last drill, which a machine without the key may write. A field
        that is added to `to_json` must be left out while it is unused, or old signatures break."""
        return {x: y for x, y in self.to_json().items() if x not in ("signature", "proved_at")}

    @classmethod
    def from_json(cls, document: Any) -> Manifest:
        """The manifest in `document`; ValueError says which field is missing or is not what it
        should be."""
        if not isinstance(document, dict):
            raise ValueError("a manifest is a JSON object")
        try:
            return cls._from_fields(dict(document))
        except KeyError as missing:
            raise ValueError(f"the manifest has no field {missing}") from None
        except (TypeError, AttributeError) as wrong:
            raise ValueError(f"a field of the manifest is not what it should be: {wrong}") from None

    @classmethod
    def _from_fields(cls, fields: dict[str, Any]) -> Manifest:
        keys, identity, proved = (
            fields.pop("hash_of_keys"),
            fields.pop("cluster_id"),
            fields.pop("proved_at", None),
        )
        sealed, signed = fields.pop("encryption", None), fields.pop("signature", None)
        return cls(
            encryption=None if sealed is None else Encryption.from_json(sealed),
            signature=None
            if signed is None
            else Signature(_text(signed["key"]), _text(signed["value"])),
            cluster=_text(fields.pop("cluster")),
            member=_text(fields.pop("member")),
            revision=_whole(fields.pop("revision")),
            hash=_whole(fields.pop("hash")),
            keys=_whole(fields.pop("keys")),
            size=_whole(fields.pop("size")),
            sha256=_text(fields.pop("sha256")),
            taken_at=moment(fields.pop("taken_at")),
            cluster_id=None if identity is None else int(identity, 16),
            hash_of_keys=keys
            and KeysHash(_whole(keys["hash"]), _whole(keys["revision"]), _whole(keys["compacted"])),
            etcd_version=_text(fields.pop("etcd_version", "")),
            duration=timedelta(seconds=float(fields.pop("duration", 0))),
            endpoint=_text(fields.pop("endpoint", "")),
            format=_whole(fields.pop("format")),
            proved_at=proved and moment(proved),
            # earlier releases do not say it; their `keep` applied to every backup
            scheduled=bool(fields.pop("scheduled", True)),
            for_recorder=bool(fields.pop("for_recorder", False)),
            v2=V2Copy.from_json(fields.pop("v2")) if "v2" in fields else None,
            lineage=_text(fields.pop("lineage", "")),
            restored_from=tuple(map(_timeline_end, fields.pop("restored_from", ()))),
            state=_state_label(fields.pop("state")) if "state" in fields else None,
            more={name: value for name, value in fields.items() if (name, value) not in UNUSED},
        )


class FaultKind(Enum):
    """What may be wrong with a file that should be a snapshot."""

    UNREADABLE = "unreadable"  # it could not be opened or read
    ARCHIVED = "archived"  # in a tier of its store that is offline
    NOT_A_SNAPSHOT = "not a snapshot"  # no database page in it
    NO_CHECKSUM = "no checksum"  # a copied member/snap/db, or a snapshot whose trailer was cut off
    MISSING = "missing"  # from a store that should have it
    TRUNCATED = "truncated"
    CHANGED = "changed"  # the SHA-256 at its end is not that of its content
    BROKEN = "broken"  # the checksum fits, but the database inside does not hang together
    NOT_AS_SAVED = (
        "differs from its manifest"  # it is whole, but not the file its manifest speaks of
    )
    WRONG_CLUSTER = "wrong cluster"
    OLDER = "older"  # its revision is below what was asked for
    KEYS_DIFFER = "keys differ"  # its keys are not those of the cluster at that revision
    V2_KEYS = "v2 keys"  # their file beside the snapshot is missing or was changed
    NO_KEY = "no key"  # it is encrypted, and no given key opens it
    NOT_AUTHENTIC = "not authentic"  # its signature is missing, wrong, or of an unknown key


class Fault(Struct, frozen=True):
    """One thing wrong with a file, as a sentence."""

    kind: FaultKind
    what: str

    def __str__(self) -> str:
        return f"{self.kind.value}: {self.what}"


class Expected(Struct, frozen=True):
    """What a file is compared with; a field of None is not compared."""

    cluster_id: int | None = None
    at_least: int | None = None  # revision
    manifest: Manifest | None = None
    hash_of_keys: KeysHash | None = None  # as the live cluster gave it


class KeysCompared(Enum):
    """How the keys of a file were compared with those of a member."""

    NOT = "not"
    HASH = "hash"  # etcd's hash of keys, which includes old revisions
    PRESENT = "present keys"
    SAMPLE = "sample"


class Verdict(Struct, frozen=True):
    """Whether a file is a good snapshot, and everything that is wrong with it; `snapshot` is None
    if it could not be read."""

    faults: tuple[Fault, ...]
    size: int = 0
    sha256: str = ""
    snapshot: Snapshot | None = None
    hash_of_keys: KeysHash | None = None
    same_cluster: bool | None = None  # None: not asked, or the file does not show it
    notes: tuple[str, ...] = ()  # what could not be compared, and why
    keys_compared: KeysCompared = KeysCompared.NOT
    was_read: bool = True  # False: it is missing, or of an unknown format, and so may be intact
    v2_keys: int | None = (
        None  # in the file beside it, if its manifest names one and that is intact
    )

    @property
    def sound(self) -> bool:
        return not self.faults

    @property
    def intact(self) -> bool:
        """Whether the file is good, even if it is from another cluster or revision than
        expected."""
        wanted = {
            FaultKind.WRONG_CLUSTER,
            FaultKind.OLDER,
            FaultKind.NOT_AS_SAVED,
        }
        return all(fault.kind in wanted for fault in self.faults)


class RetentionPolicy(Struct, frozen=True):
    """How many backups to keep: the newest `last`, and the newest of each of so many hours, days,
    weeks and months."""

    last: int = 0
    hourly: int = 0
    daily: int = 0
    weekly: int = 0
    monthly: int = 0

    def __post_init__(self) -> None:
        counts = (self.last, self.hourly, self.daily, self.weekly, self.monthly)
        if min(counts) < 0:
            raise ValueError("a retention policy counts from 0")
        if not any(counts):
            raise ValueError(
                "a retention policy that keeps nothing would delete every backup; keep at least one"
            )


def stamp(at: datetime) -> str:
    """A time as backups are named by: `20260131T235959Z`; it sorts as it reads."""
    return at.astimezone(UTC).strftime("%Y%m%dT%H%M%SZ")


def moment(text: object) -> datetime:
    """An ISO 8601 time with its zone, in UTC; ValueError without one."""
    at = datetime.fromisoformat(_text(text))
    if at.tzinfo is None:
        raise ValueError(f"the time {text!r} does not say its zone")
    try:
        return at.astimezone(UTC)
    except OverflowError as error:
        raise ValueError(f"the time {text!r} is out of range") from error


def _timeline_end(fields: Any) -> TimelineEnd:
    timeline, revision = _text(fields["timeline"]), _whole(fields["revision"])
    flags = (fields[name] is not False for name in ("may_run", "partly_seen"))
    return TimelineEnd(timeline, moment(fields["at"]), revision, *flags)


def _state_label(fields: Any) -> StateLabel:
    version = _whole(fields["generation"]), _whole(fields["rotation"])
    digests = _text(fields["cas"]), _text(fields["recovery_key"])
    return StateLabel(
        _text(fields["timeline"]), *version, *digests, _text(fields.get("follows", ""))
    )


def _whole(value: object) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        raise ValueError(f"{value!r} is not a whole number")
    return value


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise ValueError(f"{value!r} is not a text")
    return value
