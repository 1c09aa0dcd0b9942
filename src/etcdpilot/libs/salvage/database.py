"""Reads what is left of a database."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.libs.replay.auth import ROLES, USERS, Buckets
from etcdpilot.libs.replay.keys import Doubt
from etcdpilot.libs.replay.machine import ALARMS, LEASES
from etcdpilot.libs.salvage.gaps import Gap, Guesses
from etcdpilot.libs.salvage.history import END, RecordHistory, RecordRow
from etcdpilot.libs.salvage.pages import DamagedFile
from etcdpilot.libs.salvage.records import RecordReader
from etcdpilot.libs.salvage.results import DamageKind, DataDamage
from etcdpilot.libs.salvage.roots import (
    INDEX,
    TERM,
    RootState,
    loose_roots,
    read_tables_of,
    root_at,
)
from etcdpilot.libs.snapshot.bbolt import NO_FREELIST
from etcdpilot.libs.snapshot.mvcc import FINISHED, KEYS
from etcdpilot.libs.snapshot.writer import FREELIST

TABLE_NAMES = {USERS: "users", ROLES: "roles", LEASES: "leases", ALARMS: "alarms"}
NAMED_PAGES = 5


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
