"""The steps of a salvage.

A record never changes once it is written, so every record that is found is true. What is unknown is
which ones are missing: the gaps. The WAL closes a gap only by a replay that also gives the records
that survived. What stays open decides which keys are doubtful.
"""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from etcdpilot.libs.replay.keys import Doubt
from etcdpilot.libs.replay.machine import UnknownRequest
from etcdpilot.libs.salvage.anchors import GapFiller
from etcdpilot.libs.salvage.base import BaseSnapshot
from etcdpilot.libs.salvage.checking import CheckedReplay, Mismatch
from etcdpilot.libs.salvage.database import DatabaseRemains, SalvagedState, joined
from etcdpilot.libs.salvage.ending import WalEnding, finished_tables
from etcdpilot.libs.salvage.gaps import Certainty, Gap, lost_revisions
from etcdpilot.libs.salvage.history import END, RecordHistory
from etcdpilot.libs.salvage.pages import DamagedFile
from etcdpilot.libs.salvage.places import DataPlaces
from etcdpilot.libs.salvage.results import DamageKind, DataDamage, Salvage, Unsalvageable, WalExtent
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.mvcc import KEYS
from etcdpilot.libs.snapshot.tables import read_progress, read_tables
from etcdpilot.libs.snapshot.trailer import has_room_for_trailer, read_trailer
from etcdpilot.libs.snapshot.writing import write_snapshot
from etcdpilot.libs.wal.entries import WalEntries

KeyListener = Callable[[bytes, bool], None]  # a key, and whether it is certain
QUICKLY_CHECKED = 20_000  # entries; a database that looks sound is not compared with a longer WAL


def salvage(
    places: DataPlaces,
    out: Path,
    *,
    base: Path | None = None,
    uncommitted: bool = True,
    on_key: KeyListener | None = None,
) -> Salvage:
    """Create the snapshot `out`. The input is only read.

    `uncommitted`: also apply the entries after the commit mark. A member writes that mark only some
    time after the client got its answer. `on_key` gets every key of the result, in order. Raises
    Unsalvageable, FileExistsError and OSError.
    """
    if os.path.lexists(out):
        raise FileExistsError(out)
    try:
        with ExitStack() as stack:
            work = SalvageWork(places, RecordHistory(out.parent, stack), stack)
            work.read(base)
            work.repair()
            return work.finish(out, uncommitted, on_key)
    except sqlite3.OperationalError as error:
        raise OSError(f"a temporary file could not be written: {error}") from error


class SalvageWork:
    def __init__(self, places: DataPlaces, history: RecordHistory, stack: ExitStack) -> None:
        self._places, self._history, self._stack = places, history, stack
        self._state = SalvagedState(gaps=[Gap((0, 0), END)])
        self._wal: WalEntries | None = None
        self._remains: DatabaseRemains | None = None
        self._base: BaseSnapshot | None = None
        self._damage: list[DataDamage] = []
        self._notes: list[str] = []
        self._path = places.database
        self._database_index = self._start = 0
        self._are_values_checked = self._is_damage_hidden = False

    def read(self, base: Path | None) -> None:
        folder = self._places.wal
        if folder is not None and folder.is_dir() and (wal := WalEntries(folder)).files:
            self._wal = wal
        self._prefer_received()
        if self._path is not None:
            self._read_database(self._path)
        self._database_index = self._start = self._state.index
        if base is not None:
            self._base = BaseSnapshot(base, self._history, self._wal, self._stack)
        self._history.index()

    def repair(self) -> None:
        base, state = self._base, self._state
        is_needed = not state.is_whole
        if base and (
            not state.has_root
            or (base.state.revision > state.revision and base.state.index > state.index)
        ):
            self._take_base(base)
        elif not self._replay_from_origin():
            self._keep_of_base()
            self._add_loose_records()
            if self._wal is not None and state.has_root:
                GapFiller(self._history, state, self._wal).fill()
        if self._state.zeroed:
            self._report(
                DamageKind.VALUE, f"has values with a block of zeros: {len(self._state.zeroed)}"
            )
        elif is_needed and self._remains and self._remains.reader.zeroed and not self._damage:
            self._report(DamageKind.VALUE, "has values with a block of zeros")

    def finish(self, out: Path, uncommitted: bool, on_key: KeyListener | None) -> Salvage:
        state, history, wal = self._state, self._history, self._wal
        is_repaired = state.is_whole and not state.guesses.count and not self._is_damage_hidden
        ending = WalEnding(history, state, wal, is_expected=self._places.wal is not None)
        ending.apply(uncommitted=uncommitted)
        if not history.last and not state.has_root:
            raise Unsalvageable(self._nothing_found())
        is_repaired &= ending.has_caught_up
        certain, doubtful = self._count(on_key)
        tables, notes = finished_tables(
            history, state, self._base.state.tables if self._base else {}
        )
        write_snapshot(
            out,
            {name: sorted(table.items()) for name, table in tables.items()}
            | {KEYS: history.items()},
        )
        with BoltFile.open(out) as written:
            members = read_tables(written).members
        damage = [replace(each, is_repaired=is_repaired) for each in self._damage]
        return Salvage(
            revision=state.revision,
            compact_revision=state.scheduled,
            consistent_index=state.index,
            # Before 3.5, the database does not store it.
            term=state.term or (wal.term_at(state.index) if wal is not None else 0),
            database_index=self._database_index,
            wal=WalExtent(
                wal.first, wal.last, wal.term_at(wal.last), wal.committed, wal.is_end_certain
            )
            if wal is not None
            else None,
            replayed=wal.count(self._start, state.index) if wal is not None else 0,
            uncommitted=wal.count(max(self._start, wal.committed), state.index)
            if wal is not None
            else 0,
            unapplied=ending.unapplied,
            guessed=state.guesses.count,
            certain=certain,
            doubtful=doubtful,
            lost=lost_revisions(state.gaps, ending.finished, ending.open_from),
            damage=(*damage, *self._wal_damage(ending)),
            notes=(*self._notes, *ending.notes, *notes),
            cluster_id=wal.cluster_id if wal is not None else 0,
            member_id=wal.member_id if wal is not None else 0,
            members=members,
            is_consistent=ending.is_consistent and not self._is_damage_hidden,
            are_values_checked=self._are_values_checked,
        )

    def _prefer_received(self) -> None:
        """When etcd starts, it replaces its database with a newer one that the leader has sent.
        Old ones stay there too. If the database does not tell its index, one helps only if the WAL
        continues it."""
        places, wal = self._places, self._wal
        received = max(places.snap.glob("*.snap.db"), default=None) if places.snap else None
        if received is None or places.database is None or not (index := index_in(received)):
            return
        if (own := index_in(places.database)) is not None:
            self._path = received if index > own else places.database
        elif not places.database.is_file() or not places.database.stat().st_size:
            self._path = received
        elif wal is not None and wal.has_all(index, wal.last):
            self._report(DamageKind.DATABASE_MISSING, "cannot be opened")
            self._path = received

    def _read_database(self, path: Path) -> None:
        if not os.path.lexists(path) or (not path.stat().st_size and path.is_file()):
            self._report(DamageKind.DATABASE_MISSING, "is empty" if path.exists() else "is missing")
            return
        file = DamagedFile(path)
        self._stack.callback(file.close)
        with ThreadPoolExecutor(1) as thread:
            is_intact = (
                thread.submit(checksum_fits, path) if has_room_for_trailer(file.size) else None
            )
            remains = self._remains = DatabaseRemains(path, file, self._history)
        self._damage += remains.damage
        if remains.state.has_root and not remains.state.index and not self._history.last:
            self._note_new_database(remains)
        else:
            self._state = remains.state
        if is_intact and is_intact.result():
            self._are_values_checked = True
            return
        remains.doubt_zeroed_values()
        if is_intact and not self._damage:
            self._is_damage_hidden = not remains.state.zeroed
            self._report(DamageKind.CHECKSUM, "does not have the content that its SHA-256 is for")

    def _note_new_database(self, remains: DatabaseRemains) -> None:
        """A failed start replaces a missing database by an empty one. But in etcd 3.4, the index
        stays 0 until the first write."""
        if self._wal is None or self._has_whole_history():
            self._state = remains.state
        else:
            self._report(DamageKind.DATABASE_MISSING, "is new and empty")

    def _has_whole_history(self) -> bool:
        return self._wal is not None and self._wal.first == 1 and not self._wal.is_restored

    def _take_base(self, base: BaseSnapshot) -> None:
        """It is newer than what is left of the database."""
        self._history.drop_others(base.file)
        self._state, self._start = (
            replace(base.state, is_newest=False, is_base=True),
            base.state.index,
        )
        self._are_values_checked, self._is_damage_hidden = base.has_checksum, False
        if self._wal is None or not self._wal.term_at(base.state.index + 1):
            self._add_loose_records()

    def _replay_from_origin(self) -> bool:
        """From the first entry of the cluster, or from the base. That gives everything again."""
        state, wal, base = self._state, self._wal, self._base
        if wal is None:
            return False
        origin = base.state if base and base.is_of_wal else SalvagedState(has_root=True)
        if not (origin.index or self._has_whole_history()) or origin.index > state.index:
            return False
        if not wal.has_all(origin.index, state.index):
            return False
        if (
            state.is_whole
            and not self._is_damage_hidden
            and wal.count(origin.index, state.index) > QUICKLY_CHECKED
        ):
            return False
        tables = {name: dict(table) for name, table in origin.tables.items()}
        start = (tables, origin.revision, origin.scheduled)
        replay = CheckedReplay(self._history, state, start, [], corrects=True)
        if not self._reproduces_database(replay, wal, origin.index):
            replay.undo()
            return False
        self._history.drop_doubtful((0, 0), END)
        if replay.corrected:
            self._report(
                DamageKind.VALUE, f"has records that differ from the WAL: {replay.corrected}"
            )
        kept = {
            name: table for name, table in state.tables.items() if name not in state.damaged_tables
        }
        self._state = replace(
            state,
            tables=tables | kept,
            revision=replay.view.revision,
            gaps=[],
            zeroed=[],
            damaged_tables=[],
            guesses=replay.guesses,
            is_shifted=replay.is_shifted,
            has_root=True,
            is_newest=state.is_newest and state.has_root,
            finished=0,
        )
        self._are_values_checked = not origin.index or bool(base and base.has_checksum)
        self._is_damage_hidden = False
        return True

    def _reproduces_database(self, replay: CheckedReplay, wal: WalEntries, after: int) -> bool:
        state = self._state
        try:
            for entry in wal.between(after, state.index):
                replay.apply(entry)
        except (Mismatch, UnknownRequest):
            return False
        if state.is_whole and replay.guesses.count:
            return False  # the database knows better
        revision = replay.view.revision
        return revision == state.revision or (revision > state.revision and not state.has_end)

    def _keep_of_base(self) -> None:
        """If the database was compacted after the base, a key of the base may have been deleted
        without a trace."""
        state = self._state
        if self._base is None:
            return
        revision = self._base.state.revision
        state.zeroed = [row for row in state.zeroed if row.main > revision]
        if state.scheduled > revision:
            self._history.doubt_extra(state.gaps)
            return
        end = (revision + 1, 0)
        state.gaps = [Gap(max(each.first, end), each.end) for each in state.gaps if each.end > end]
        state.revision, state.finished = max(state.revision, revision), 0

    def _add_loose_records(self) -> None:
        """Those after the last one count only if the WAL does not give them."""
        state, wal = self._state, self._wal
        if self._remains is None:
            return
        later = Gap((state.revision + 1, 0), END)
        wants_later = not state.is_newest and (wal is None or not wal.term_at(state.index + 1))
        if gaps := joined([*state.gaps, *([later] if wants_later else [])]):
            self._history.add(self._remains.reader.loose(gaps))
        if wants_later and self._history.last > state.revision:
            state.gaps, state.is_open = gaps, True

    def _count(self, on_key: KeyListener | None) -> tuple[int, int]:
        state = self._state
        certainty = Certainty(state.gaps, state.finished, state.guesses)
        counts = [0, 0]
        for key, position, own in self._history.live():
            is_doubtful = self._is_damage_hidden or certainty.doubt(key, position, own) == Doubt.ALL
            counts[is_doubtful] += 1
            if on_key:
                on_key(key, not is_doubtful)
        return counts[0], counts[1]

    def _wal_damage(self, ending: WalEnding) -> Iterator[DataDamage]:
        folder, wal = self._places.wal, self._wal
        if folder is None:
            return
        if wal is None:
            yield DataDamage(
                DamageKind.WAL_MISSING,
                str(folder),
                "has no WAL files" if folder.is_dir() else "is missing",
            )
            return
        is_harmless = not self._state.gaps
        for fault in wal.faults:
            yield DataDamage(DamageKind.WAL, str(folder / fault.file), fault.text, is_harmless)
        if ending.shortfall and not wal.faults:
            yield DataDamage(DamageKind.WAL, str(folder), ending.shortfall)

    def _report(self, kind: DamageKind, text: str) -> None:
        self._damage.append(DataDamage(kind, str(self._path), text))

    def _nothing_found(self) -> str:
        what = f"{self._path} has no page of an etcd database"
        if self._remains is None and self._damage:
            what = f"{self._path} {self._damage[0].text}"
        return what + (
            "" if self._places.wal is None else f", and {self._places.wal} has no writes"
        )


def checksum_fits(path: Path) -> bool:
    try:
        return read_trailer(path).fits
    except OSError:
        return False


def index_in(path: Path) -> int | None:
    try:
        with BoltFile.open(path) as database:
            return read_progress(database).consistent_index
    except (Corrupt, OSError):
        return None
