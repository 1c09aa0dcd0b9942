"""Reads what is left of a database."""

import json
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from google.protobuf.message import DecodeError

from etcdpilot.libs.etcd_messages import MESSAGES
from etcdpilot.libs.replay.auth_requests import AUTH, ROLES, USERS, Buckets
from etcdpilot.libs.replay.key_requests import Doubt
from etcdpilot.libs.replay.machine import ALARMS, LEASES, lease_key
from etcdpilot.libs.replay.member_requests import MEMBERS, REMOVED
from etcdpilot.libs.salvage.pages import BadPage, DamagedFile, PlacedLeaf
from etcdpilot.libs.salvage.results import DamageKind, DataDamage
from etcdpilot.libs.salvage.revision_history import END, RecordHistory, RecordRow
from etcdpilot.libs.salvage.surviving_records import Gap, Guesses, RecordReader
from etcdpilot.libs.snapshot.bbolt import (
    BRANCH,
    BUCKET_FLAG,
    NO_FREELIST,
    Bucket,
    Corrupt,
    bucket_of,
)
from etcdpilot.libs.snapshot.key_records import revision_of
from etcdpilot.libs.snapshot.mvcc import FINISHED, KEYS, META, SCHEDULED
from etcdpilot.libs.snapshot.writer import FREELIST

TABLE_NAMES = {USERS: "users", ROLES: "roles", LEASES: "leases", ALARMS: "alarms"}
NAMED_PAGES = 5

INDEX, TERM = b"consistent_index", b"term"
EVERY_ROOT_HAS = {ALARMS, AUTH, KEYS, LEASES, META}  # if a root is a branch, no leaf has them all


@dataclass(slots=True)
class SalvagedState:
    """The data after the entry `index`, as far as it is known. Its records are in the history."""

    tables: Buckets = field(default_factory=dict)
    index: int = 0
    term: int = 0
    revision: int = 1  # only the least that it can be, if the last gap has no end
    scheduled: int = 0  # of compactions
    finished: int = 0
    gaps: list[Gap] = field(default_factory=list)
    zeroed: list[RecordRow] = field(default_factory=list)  # their values look damaged
    damaged_tables: list[bytes] = field(default_factory=list)
    guesses: Guesses = field(default_factory=Guesses)
    is_shifted: bool = False  # the revisions of its last records may have had other numbers
    has_root: bool = False  # without one, only loose records are known
    is_newest: bool = True  # False: the file had a later state, or may have had one
    may_be_overwritten: bool = False  # later states may have used its pages again
    is_open: bool = False  # its last records are loose ones of such a later state

    @property
    def is_whole(self) -> bool:
        return self.has_root and not (self.gaps or self.zeroed or self.damaged_tables)

    @property
    def has_end(self) -> bool:
        return not self.gaps or self.gaps[-1].end != END


def state_of(root: RootState, reader: RecordReader) -> SalvagedState:
    """After the reader has read the tree."""
    finished, scheduled = root.number(FINISHED), root.compacted
    return SalvagedState(
        tables=root.tables,
        index=root.number(INDEX),
        term=root.number(TERM),
        revision=max(reader.last[0], scheduled),
        scheduled=scheduled,
        finished=finished,
        gaps=list(reader.gaps),
        damaged_tables=root.damaged,
        has_root=True,
    )


class DatabaseRemains:
    """Adds the records in the tree to `history`."""

    def __init__(self, path: Path, file: DamagedFile, history: RecordHistory) -> None:
        self.damage: list[DataDamage] = []
        self.reader = RecordReader(file, history)
        self._path, self._file, self._history = path, file, history
        self._is_root_named = self._has_lost_root = False
        root = self._newest_root()
        if root is None:
            self.state = SalvagedState(gaps=[Gap((0, 0), END)], is_newest=False)
            return
        read_tables_of(file, root)
        history.add(self.reader.tree(root.buckets[KEYS], root.compacted))
        self.state = state_of(root, self.reader)
        self._report_pages(root)
        if not self._is_root_named:
            self._judge_unnamed_root(root)

    def doubt_zeroed_values(self) -> None:
        self.state.zeroed = [
            RecordRow._make(row)._replace(doubt=Doubt.ALL) for row in self.reader.zeroed
        ]
        for row in self.state.zeroed:
            self._history.remove(row)
        self._history.add(self.state.zeroed)

    def _newest_root(self) -> RootState | None:
        """The one that the newer meta page names. Without it, the newest that is left."""
        file, metas = self._file, self._file.metas
        roots = [root_at(file, each.root) for each in metas]
        self._report_metas()
        if metas and roots[0] is None:
            self._has_lost_root = True
            self._report(DamageKind.ROOT_PAGE, f"has lost its newest root page ({metas[0].root})")
        elif len(metas) == 2:
            self._is_root_named = True
            return roots[0]
        found = [*filter(None, roots), *loose_roots(file)]
        return max(found, key=lambda each: each.age, default=None)

    def _judge_unnamed_root(self, root: RootState) -> None:
        """A later state leaves newer records in loose pages, unless more is damaged. If it had
        compacted, it may have put fewer records into pages of the older state."""
        state, (main, sub) = self.state, self.reader.last
        has_later = state.has_end and any(self.reader.loose([Gap((main, sub + 1), END)]))
        is_more_damaged = not state.is_whole or not self._file.kind_of(2)
        state.is_newest = not (has_later or is_more_damaged or self._has_lost_root)
        # A commit does not touch the pages of the state before it.
        is_named = any(each.root == root.page for each in self._file.metas)
        state.may_be_overwritten = not (state.is_newest or is_named)
        if state.may_be_overwritten and state.finished < state.scheduled:
            state.gaps = joined([*state.gaps, Gap((0, 0), (state.scheduled + 1, 0))])

    def _report_metas(self) -> None:
        file = self._file
        if not file.metas:
            self._report(DamageKind.META_PAGE, "has no valid meta page")
            return
        newest, *older = file.metas
        if not older:
            self._report(DamageKind.META_PAGE, "has a damaged meta page")
        if newest.size > file.size:
            self._report(DamageKind.CUT, f"is cut off: it has {file.size} of {newest.size} bytes")
        elif newest.freelist != NO_FREELIST and file.kind_of(newest.freelist) != FREELIST:
            self._report(DamageKind.FREELIST, f"has a damaged freelist (page {newest.freelist})")

    def _report_pages(self, root: RootState) -> None:
        if pages := sorted(set(self.reader.bad_pages)):
            named = ", ".join(map(str, pages[:NAMED_PAGES])) + (
                ", …" if pages[NAMED_PAGES:] else ""
            )
            what = "a bad page" if len(pages) == 1 else f"{len(pages)} bad pages"
            self._report(DamageKind.KEY_PAGES, f"has {what} in the tree of keys ({named})")
        for name in root.damaged:
            table = TABLE_NAMES.get(name) or name.decode("latin-1")
            self._report(DamageKind.TABLE, f"has a damaged table of {table}")

    def _report(self, kind: DamageKind, text: str) -> None:
        self.damage.append(DataDamage(kind, str(self._path), text))


def joined(gaps: Iterable[Gap]) -> list[Gap]:
    """In order, and none overlaps another."""
    found: list[Gap] = []
    for gap in sorted(gaps):
        if found and gap.first <= found[-1].end:
            found[-1] = Gap(found[-1].first, max(found[-1].end, gap.end))
        else:
            found.append(gap)
    return found


def is_role(key: bytes, value: bytes) -> bool:
    role = MESSAGES["Role"].FromString(value)
    return bool(role.name == key and all(0 <= each.kind <= 2 for each in role.permissions))


def is_member(key: bytes, value: bytes) -> bool:
    member = json.loads(value)
    return bool(member["id"] == int(key, 16) and all(map(len, member.get("peerURLs") or ())))


# Whether an item is what etcd writes there. They may raise errors too.
CHECKS: dict[bytes, Callable[[bytes, bytes], bool]] = {
    LEASES: lambda key, value: lease_key(MESSAGES["Lease"].FromString(value).id) == key,
    USERS: lambda key, value: bool(MESSAGES["User"].FromString(value).name == key),
    ROLES: is_role,
    MEMBERS: is_member,
    REMOVED: lambda key, value: int(key, 16) > 0 and value == b"removed",
    ALARMS: lambda key, value: not value and bool(MESSAGES["AlarmMember"].FromString(key).alarm),
    META: lambda key, value: key not in (FINISHED, SCHEDULED) or bool(revision_of(value)),
}


@dataclass(slots=True)
class RootState:
    """One committed state of the database."""

    page: int
    buckets: dict[bytes, Bucket]
    tables: Buckets = field(default_factory=dict)
    damaged: list[bytes] = field(default_factory=list)  # tables that may lack items

    def number(self, name: bytes) -> int:
        return int.from_bytes(self.tables[META].get(name, b"")[:8], "big")

    @property
    def compacted(self) -> int:
        return max(self.number(SCHEDULED), self.number(FINISHED))

    @property
    def age(self) -> tuple[int, int, int]:
        """A compaction commits without a new index."""
        return self.number(INDEX), self.number(SCHEDULED), self.number(FINISHED)


def root_at(file: DamagedFile, page: int) -> RootState | None:
    """With the bucket `meta` alone. None if the page, or one below it, is damaged."""
    buckets: dict[bytes, Bucket] = {}
    for each in file.walk(page):
        if isinstance(each, BadPage) or each.flags - {BUCKET_FLAG}:
            return None
        for name, value in each.items():
            if not name.decode("latin-1").isidentifier() or len(value) < 16:
                return None
            buckets[name] = bucket_of(name, value)
    root = RootState(page, buckets)
    if KEYS not in buckets or META not in buckets:
        return None
    read_table(file, root, META)
    return None if root.damaged else root


def loose_roots(file: DamagedFile) -> Iterator[RootState]:
    """Each commit writes a new root. The old one stays until its page is used again."""
    for number, kind, has_bucket in file.heads():
        is_root = file.first_key_below(number) == ALARMS if kind == BRANCH else has_bucket
        if is_root and (root := root_at(file, number)) and root.buckets.keys() >= EVERY_ROOT_HAS:
            yield root


def read_tables_of(file: DamagedFile, root: RootState) -> None:
    for name in root.buckets.keys() - {KEYS, META}:
        read_table(file, root, name)
    root.damaged.sort()


def read_table(file: DamagedFile, root: RootState, name: bytes) -> None:
    table = root.tables[name] = {}
    is_whole = True
    for each in file.bucket_leaves(root.buckets[name]):
        items = sound_items(each, name) if isinstance(each, PlacedLeaf) else None
        is_whole &= items is not None
        table.update(items or ())
    if not is_whole:
        root.damaged.append(name)


def sound_items(placed: PlacedLeaf, name: bytes) -> list[tuple[bytes, bytes]] | None:
    items, check = placed.items(), CHECKS.get(name)
    keys = [key for key, _ in items]
    if any(placed.flags) or keys != sorted(set(keys)) or not all(map(any, keys)):
        return None
    try:
        return items if check is None or all(check(*each) for each in items) else None
    except DecodeError, Corrupt, ValueError, TypeError, KeyError, AttributeError, RecursionError:
        return None
