"""The steps of a salvage.

A record never changes once it is written, so every record that is found is true. What is unknown is
which ones are missing: the gaps. The WAL closes a gap only by a replay that also gives the records
that survived. What stays open decides which keys are doubtful.
"""

import os
import sqlite3
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from copy import replace
from pathlib import Path

from etcdpilot.libs.replay.key_requests import Doubt
from etcdpilot.libs.replay.machine import UnknownRequest
from etcdpilot.libs.replay.member_requests import MEMBERS, REMOVED
from etcdpilot.libs.salvage.anchors import GapFiller
from etcdpilot.libs.salvage.audit import Audit
from etcdpilot.libs.salvage.base import BaseSnapshot
from etcdpilot.libs.salvage.checked_replay import CheckedReplay, Mismatch
from etcdpilot.libs.salvage.database import DatabaseRemains, SalvagedState, joined
from etcdpilot.libs.salvage.newer_entries import WalEnding
from etcdpilot.libs.salvage.other_buckets import finished_tables, restore_leases
from etcdpilot.libs.salvage.pages import DamagedFile
from etcdpilot.libs.salvage.places import DataPlaces
from etcdpilot.libs.salvage.results import DamageKind, DataDamage, Salvage, Unsalvageable, WalExtent
from etcdpilot.libs.salvage.revision_history import END, RecordHistory
from etcdpilot.libs.salvage.surviving_records import Certainty, Gap, lost_revisions
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.cluster_identity import is_id_of
from etcdpilot.libs.snapshot.mvcc import KEYS
from etcdpilot.libs.snapshot.tables import read_progress, read_tables
from etcdpilot.libs.snapshot.trailer import has_room_for_trailer, read_trailer
from etcdpilot.libs.snapshot.writer import ByteCounter, uncounted, write_snapshot
from etcdpilot.libs.wal.entries import WalEntries, entries_in

KeyListener = Callable[[bytes, bool], None]  # a key, and whether it is certain
# Gets a verb, such as "reading", and the size of a pass. Returns what counts its bytes.
Passes = Callable[[str, int], ByteCounter]
# A WAL up to this size is replayed from its origin in any case, because that checks every value.
SHORT_WAL_ENTRIES, SHORT_WAL_BYTES = 20_000, 16 << 20
NAMED_DISCREPANCIES = 5
QUICK_TO_AUDIT = 32 << 20  # bytes; a larger result is audited only if its data was not sound


def salvage(
    places: DataPlaces,
    out: Path,
    *,
    base: Path | None = None,
    uncommitted: bool = True,
    on_key: KeyListener | None = None,
    wal: WalEntries | None = None,
    passes: Passes = lambda _verb, _size: uncounted,
) -> Salvage:
    """Create the snapshot `out`. The input is only read.

    `uncommitted`: also apply the entries after the commit mark. A member writes that mark only some
    time after the client got its answer. `on_key` gets every key of the result, in order.
    `wal`: that of `places`, if it was read already.
    Raises Unsalvageable, FileExistsError and OSError.
    """
    if os.path.lexists(out):
        raise FileExistsError(out)
    wal = wal or entries_in(places.wal)
    try:
        for is_hurried in (True, False):
            with ExitStack() as stack:
                work = SalvageWork(places, RecordHistory(out.parent, stack), stack, passes)
                work.read(wal, base)
                if work.repair(is_hurried=is_hurried):
                    report = work.finish(out, uncommitted)
                    is_plain = report.is_sound and report.is_complete and base is None
                    if not is_plain or out.stat().st_size <= QUICK_TO_AUDIT:
                        report = work.audited(report, out, base, uncommitted)
                    if on_key:
                        for key, is_certain in work.live_keys():
                            on_key(key, is_certain)
                    return report
        raise AssertionError("a repair that is not hurried is final")
    except sqlite3.OperationalError as error:
        raise OSError(f"a temporary file could not be written: {error}") from error


class SalvageWork:
    def __init__(
        self, places: DataPlaces, history: RecordHistory, stack: ExitStack, passes: Passes
    ) -> None:
        self._places, self._history, self._stack = places, history, stack
        self._passes = passes
        self._state = SalvagedState(gaps=[Gap((0, 0), END)])
        self._wal: WalEntries | None = None
        self._remains: DatabaseRemains | None = None
        self._base: BaseSnapshot | None = None
        self._damage: list[DataDamage] = []
        self._notes: list[str] = []
        self._path = places.database
        self._database_index = self._start = 0
        self._are_values_checked = self._is_damage_hidden = False

    def read(self, wal: WalEntries | None, base: Path | None) -> None:
        self._wal = wal
        self._prefer_received()
        if self._path is not None:
            self._read_database(self._path)
        self._database_index = self._start = self._state.index
        self._require_own_wal()
        if base is not None:
            self._base = BaseSnapshot(base, self._history, self._state, self._wal, self._stack)
            self._note_corrections(self._base)
        self._history.index()

    def _note_corrections(self, base: BaseSnapshot) -> None:
        """Name the keys in which the database contradicts the base."""
        if not base.corrected:
            return
        keys = ", ".join(repr(key)[2:-1] for key in dict.fromkeys(base.corrected_keys))
        more = ", …" if base.corrected > len(base.corrected_keys) else ""
        self._report(DamageKind.VALUE, f"has records that differ from the base: {base.corrected}")
        self._notes.append(
            f"These keys differ from the base, whose records are used: {keys}{more}."
        )

    def repair(self, *, is_hurried: bool) -> bool:
        """Close as many gaps as possible. A replay from a far origin takes long, so a hurried
        repair tries without. It returns False if that was not enough: then all must begin again."""
        base, state, wal, origin = self._base, self._state, self._wal, self._origin()
        had_zeroed = bool(state.zeroed)
        if wal and state.has_end and GapFiller(self._history, state, wal).extend():
            self._report(
                DamageKind.KEY_PAGES, "lacks its newest records, although its index includes them"
            )
        is_put_off = bool(
            is_hurried and wal and origin and self._is_far(origin, wal) and self._anchors_may_do()
        )
        if base and (
            not state.has_root
            or (base.state.revision > state.revision and base.state.index > state.index)
        ):
            self._take_base(base)
        elif is_put_off or not (wal and origin and self._replay_from(origin, wal)):
            self._keep_of_base()
            self._add_loose_records()
            if wal is not None and state.has_root:
                GapFiller(self._history, state, wal).fill()
            if is_put_off and (state.guesses.count or not state.is_whole):
                return False
        if had_zeroed:
            self._report(
                DamageKind.VALUE, "has a block of zeros in a value, as a lost write leaves it"
            )
        return True

    def _anchors_may_do(self) -> bool:
        state = self._state
        is_above = all(each.first[0] > state.scheduled for each in state.gaps)
        return state.has_root and is_above and not (state.damaged_tables or self._is_damage_hidden)

    def finish(self, out: Path, uncommitted: bool) -> Salvage:
        state, history, wal = self._state, self._history, self._wal
        is_repaired = state.is_whole and not state.guesses.count and not self._is_damage_hidden
        of_base = self._base.state.tables if self._base else {}
        restore_leases(history, state, wal, of_base)
        ending = WalEnding(history, state, wal, is_expected=self._places.wal is not None)
        ending.apply(self._remains.reader if self._remains else None, uncommitted=uncommitted)
        if not history.last and not state.has_root:
            raise Unsalvageable(self._nothing_found())
        is_repaired &= ending.has_caught_up
        counts = Counter(is_certain for _, is_certain in self.live_keys())
        tables, notes = finished_tables(history, state, of_base)
        write_snapshot(
            out,
            {name: sorted(table.items()) for name, table in tables.items()}
            | {KEYS: history.items()},
            count=self._passes("writing", history.size),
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
            certain=counts[True],
            doubtful=counts[False],
            lost=lost_revisions(state.gaps, ending.finished, ending.open_from),
            damage=(*damage, *self._wal_damage(ending)),
            notes=(*self._notes, *ending.notes, *notes),
            cluster_id=wal.cluster_id if wal is not None else 0,
            member_id=wal.member_id if wal is not None else 0,
            members=members,
            is_consistent=ending.is_consistent and not self._is_damage_hidden,
            are_values_checked=self._are_values_checked,
        )

    def audited(self, report: Salvage, out: Path, base: Path | None, uncommitted: bool) -> Salvage:
        """Take back every assurance of the report if the written file fails its audit."""
        wal, database = self._wal, self._path if self._remains else None
        last = 0 if wal is None else wal.last if uncommitted else min(wal.last, wal.committed)
        audit = Audit(out, report, wal, self._stack, self._passes("checking", self._history.size))
        discrepancies = audit.discrepancies(database, base, last, NAMED_DISCREPANCIES)
        report = replace(report, is_audited=True)
        if not discrepancies:
            return report
        self._is_damage_hidden = True
        note = (
            f"The result does not match the data that it was made from: it {'; it '.join(discrepancies)}. "
            "More may be missing. Keep the original data."
        )
        return replace(
            report,
            discrepancies=discrepancies,
            certain=0,
            doubtful=report.certain + report.doubtful,
            damage=tuple(replace(each, is_repaired=False) for each in report.damage),
            notes=(note, *report.notes),
            is_consistent=False,
            are_values_checked=False,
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
        file.count = self._passes("reading", file.size)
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

    def _require_own_wal(self) -> None:
        """Before 3.5, the members in the database can be outdated after a restore."""
        state, wal, places = self._state, self._wal, self._places
        if (
            wal is None
            or not wal.cluster_id
            or {MEMBERS, REMOVED}.intersection(state.damaged_tables)
        ):
            return
        is_beside = (
            places.snap
            and places.wal
            and places.wal.resolve().parent == places.snap.resolve().parent
        )
        present, removed = (
            [int(x, 16) for x in state.tables.get(name, ())] for name in (MEMBERS, REMOVED)
        )
        if (
            (state.term or not is_beside)
            and wal.member_id not in (*present, *removed)
            and is_id_of(wal.cluster_id, present, removed) is False
        ):
            raise Unsalvageable(
                f"the WAL in {places.wal} is from another cluster than {self._path}. "
                "Name that file to salvage it alone"
            )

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
        if self._wal is not None and not base.is_of_wal:
            raise Unsalvageable(
                "the base is from another cluster than the WAL, or from before a restore"
            )
        self._history.keep_only_base()
        self._state, self._start = (
            replace(base.state, is_newest=False),
            base.state.index,
        )
        self._are_values_checked, self._is_damage_hidden = base.has_checksum, False
        if self._wal is None or not self._wal.term_at(base.state.index + 1):
            self._add_loose_records()

    def _origin(self) -> SalvagedState | None:
        """A complete state after which the WAL has every entry: the base, or the empty cluster."""
        state, wal, base = self._state, self._wal, self._base
        origins = [base.state] if base and base.is_of_wal else []
        origins += [SalvagedState(has_root=True)] if self._has_whole_history() else []
        usable = (
            x
            for x in origins
            if wal and x.index <= state.index and wal.has_all(x.index, state.index)
        )
        return next(usable, None)

    def _is_far(self, origin: SalvagedState, wal: WalEntries) -> bool:
        span = (origin.index, self._state.index)
        return wal.count(*span) > SHORT_WAL_ENTRIES or wal.size(*span) > SHORT_WAL_BYTES

    def _replay_from(self, origin: SalvagedState, wal: WalEntries) -> bool:
        """That gives every record again. False if it does not give those that survived."""
        state, base = self._state, self._base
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
        except Mismatch, UnknownRequest:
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

    def live_keys(self) -> Iterator[tuple[bytes, bool]]:
        """Yield each live key, and whether it is certain."""
        state = self._state
        certainty = Certainty(state.gaps, state.finished, state.guesses)
        for key, position, own in self._history.live():
            is_doubtful = self._is_damage_hidden or certainty.doubt(key, position, own) == Doubt.ALL
            yield key, not is_doubtful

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
    except Corrupt, OSError:
        return None
