"""What etcd replicates. A store never changes: a write makes a new one, so that members and
snapshots can share it."""

from copy import replace
from dataclasses import dataclass, field
from typing import NamedTuple
from zlib import crc32

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.libs.snapshot.key_records import REVISION

EMPTY_BYTES = 20480


def digest_of(writes):
    """Stand for a log entry by the writes up to it. Their `hash` would repeat after 61 writes."""
    return writes and crc32(b"%x" % writes)


class Member(NamedTuple):
    id: int
    peer_urls: tuple[str, ...]
    name: str = ""  # empty until it has run
    client_urls: tuple[str, ...] = ()
    is_learner: bool = False


class Key(NamedTuple):
    key: bytes
    create_revision: int
    mod_revision: int
    version: int
    value: bytes
    lease: int

    @property
    def message(self):
        return pb.KeyValue(**self._asdict())


class User(NamedTuple):
    password: str | None
    roles: frozenset[str] = frozenset()


@dataclass(frozen=True)
class Store:
    members: dict[int, Member]
    removed: frozenset[int] = frozenset()
    term: int = 1
    index: int = 1  # of the last entry of the log. Every entry is committed and applied at once.
    terms: tuple[tuple[int, int], ...] = ((1, 1),)  # the first index of each term, and the term
    digests: tuple[int, ...] = (0,)  # of each entry, from the first on
    line: tuple[int, int] = (3, 0)  # the cluster version
    keys: dict[bytes, Key] = field(default_factory=dict)
    history: tuple[tuple[bytes, bytes], ...] = ()  # as in the bucket `key`
    revision: int = 1
    compacted: int = -1
    old_bytes: int = 0  # of old revisions that `history` stands for, until a compaction
    is_full: bool = False  # the alarm NOSPACE
    leases: dict[int, int] = field(default_factory=dict)  # seconds to live
    has_auth: bool = False
    users: dict[str, User] = field(default_factory=dict)
    roles: dict[str, frozenset[tuple[int, bytes, bytes]]] = field(default_factory=dict)
    auth_revision: int = 1
    auth_index: int = 0  # of the last entry that has changed users or roles
    was_restored: bool = False
    writes: int = 0  # a bit for each write of the client that it contains

    def next(self, **changes):
        """After one more entry of the log. Much quicker than `replace`."""
        new = object.__new__(Store)
        new.__dict__.update(self.__dict__, index=self.index + 1, **changes)
        new.__dict__["digests"] = (*self.digests[: self.index], digest_of(new.writes))
        if "users" in changes or "roles" in changes:
            new.__dict__.update(auth_revision=self.auth_revision + 1, auth_index=new.index)
        if new.term != self.term:
            new.__dict__["terms"] = (*self.terms, (new.index, new.term))
        return new

    def term_at(self, index):
        """Return the term of an entry, also of one that the member's WAL no longer has."""
        return next((term for first, term in reversed(self.terms) if first <= index), 0)

    @property
    def position(self):
        return self.term, self.index

    @property
    def voters(self):
        return [each.id for each in self.members.values() if not each.is_learner]

    @property
    def bytes_in_use(self):
        return EMPTY_BYTES + self.old_bytes

    def keys_at(self, revision):
        if revision in (0, self.revision):
            return self.keys
        return live_keys(each for each in self.history if each[0] < record_name(revision + 1))

    def with_member(self, member):
        return self.next(members=self.members | {member.id: member})

    def without_member(self, member_id):
        return self.next(
            members=without(self.members, member_id), removed=self.removed | {member_id}
        )

    def put(self, key, value, lease=0, **changes):
        revision, before = self.revision + 1, self.keys.get(key)
        created, version = (before.create_revision, before.version) if before else (revision, 0)
        new = Key(key, created, revision, version + 1, value, lease)
        record = (record_name(revision), new.message.SerializeToString())
        return self.next(
            keys=self.keys | {key: new},
            history=(*self.history, record),
            revision=revision,
            **changes,
        )

    def delete(self, keys, **changes):
        if not keys:
            return self.next()
        revision = self.revision + 1
        tombstones = (
            (record_name(revision, place) + b"t", pb.KeyValue(key=key).SerializeToString())
            for place, key in enumerate(keys)
        )
        return self.next(
            keys=without(self.keys, *keys),
            history=(*self.history, *tombstones),
            revision=revision,
            **changes,
        )

    def revoke(self, lease):
        attached = [each.key for each in self.keys.values() if each.lease == lease]
        return replace(self.delete(attached), leases=without(self.leases, lease))

    def compact(self, revision):
        border = record_name(revision + 1)
        old = [each for each in self.history if each[0] < border]
        newest = {pb.KeyValue.FromString(value).key: (name, value) for name, value in old}
        kept = sorted(each for each in newest.values() if not each[0].endswith(b"t"))
        history = (*kept, *self.history[len(old) :])
        return self.next(history=history, compacted=revision, old_bytes=0)

    def restored(self, members, bump):
        """As `etcdutl snapshot restore` leaves it."""
        new = replace(self, members=members, removed=frozenset(), term=1, index=1, terms=((1, 1),))
        new = replace(new, auth_index=0, was_restored=True)
        if not bump:
            return new
        last = REVISION.unpack_from(self.history[-1][0])[0] if self.history else 0
        history = (*self.history, (record_name(last + bump), b""))
        return replace(new, history=history, revision=last + bump).compact(last + bump)


def live_keys(history):
    keys = {}
    for _, value in history:
        if value:
            record = pb.KeyValue.FromString(value)
            keys[record.key] = Key(*(getattr(record, each) for each in Key._fields))
    return {key: each for key, each in keys.items() if each.version}


def record_name(revision, place=0):
    return REVISION.pack(revision, b"_", place)


def without(table, *names):
    return {name: value for name, value in table.items() if name not in names}
