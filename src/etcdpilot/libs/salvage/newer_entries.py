"""Applies the entries that are newer than the database, and completes its tables."""

from etcdpilot.libs.replay.auth_requests import AUTH, ROLES, USERS
from etcdpilot.libs.replay.machine import UnknownRequest, known_requests
from etcdpilot.libs.salvage.anchors import unsure_tables
from etcdpilot.libs.salvage.checked_replay import CheckedReplay
from etcdpilot.libs.salvage.database import SalvagedState, joined
from etcdpilot.libs.salvage.revision_history import END, Position, RecordHistory
from etcdpilot.libs.salvage.surviving_records import Certainty, Gap, RecordReader
from etcdpilot.libs.wal.entries import RaftEntry, WalEntries


class WalEnding:
    """Brings the state to the end of the WAL.

    A missing entry may have changed any key, lease or user. So every key is doubtful after it. The
    later entries are still applied, because they have the newest values.
    """

    def __init__(
        self,
        history: RecordHistory,
        state: SalvagedState,
        wal: WalEntries | None,
        *,
        is_expected: bool,
    ) -> None:
        self._history, self._state, self._wal, self._is_expected = history, state, wal, is_expected
        self.finished = state.finished
        self.unapplied = 0
        self.notes: list[str] = []
        self.shortfall = ""  # follows the name of the WAL
        self.open_from: Position = END  # gaps that end here or later had an unknown length
        self.is_consistent = self.has_caught_up = True

    def apply(self, loose: RecordReader | None, *, uncommitted: bool) -> None:
        """`loose` has the records of a later state whose root is lost. They check the replay."""
        state, wal = self._state, self._wal
        self.is_consistent = state.is_whole
        last = 0 if wal is None else wal.last if uncommitted else min(wal.last, wal.committed)
        self._end_last_gap()
        if loose and wal and not (state.is_newest or state.is_open or state.is_shifted):
            self._history.add(loose.loose([Gap((state.revision + 1, 0), END)]))
        self._doubt_older_pages()
        replay = CheckedReplay(
            self._history,
            SalvagedState(guesses=state.guesses, finished=state.finished),
            (state.tables, state.revision, state.scheduled),
            state.gaps,
            unsure_tables(state),
        )
        replay.is_shifted = replay.has_shifted = state.is_shifted
        began = state.revision
        for entry in wal.between(state.index, last) if wal is not None else ():
            self._apply(replay, entry)
        state.revision, state.scheduled = replay.view.revision, replay.machine.compacted
        state.guesses = replay.guesses
        self._judge_loose_records(replay)
        self.is_consistent &= not state.guesses.count and not replay.has_shifted
        self._judge_end()
        self._add_notes(replay, began, last)

    def _apply(self, replay: CheckedReplay, entry: RaftEntry) -> None:
        state = self._state
        if entry.number > state.index + 1:
            self.unapplied += entry.number - state.index - 1
            self.shortfall = (
                self.shortfall or f"lacks the entries {state.index + 1} to {entry.number - 1}"
            )
            self._lose(replay)
        try:
            replay.apply(entry)
        except UnknownRequest:
            self.unapplied += 1
            self.shortfall = self.shortfall or f"has an entry of an unknown kind ({entry.number})"
            self._lose(replay)
        state.index, state.term = entry.number, entry.term

    def _lose(self, replay: CheckedReplay) -> None:
        state = self._state
        state.gaps = joined([*state.gaps, Gap((replay.view.revision + 1, 0), END)])
        replay.view.certainty = Certainty(state.gaps, state.finished, replay.guesses)
        replay.machine.unsure.all_leases = True
        replay.machine.unsure.auth = replay.machine.auth.is_enabled
        replay.is_shifted = replay.has_shifted = True
        self.is_consistent = self.has_caught_up = False

    def _doubt_older_pages(self) -> None:
        """If a later state had compacted, it may have put fewer records into a page of this one."""
        state, wal = self._state, self._wal
        if not state.may_be_overwritten or wal is None or not state.finished:
            return
        reached = max(self._history.last, state.revision)
        later = known_requests(wal.between(state.index, wal.last))
        if any(kind == "compaction" and 0 < each.revision <= reached for _, kind, each, _ in later):
            state.gaps = joined([*state.gaps, Gap((0, 0), (state.finished + 1, 0))])
            self.is_consistent = False

    def _judge_loose_records(self, replay: CheckedReplay) -> None:
        """Those that the replay has not reached show that the WAL ends too early."""
        state, later = self._state, (self._state.revision + 1, 0)
        if replay.contradicted:
            self.shortfall = self.shortfall or "does not give the records that the database has"
        elif replay.has_shifted:
            self._history.drop_doubtful(later, END)
            return
        elif self._history.last > state.revision:
            self.shortfall = self.shortfall or "ends before the newest records in the database"
        else:
            return
        self._lose(replay)
        state.revision = max(state.revision, self._history.last)

    def _end_last_gap(self) -> None:
        """If the index after it is known, later entries count again, but with other revisions."""
        state = self._state
        if state.has_end:
            return
        first = state.gaps[-1].first
        state.revision = max(state.revision, self._history.last)
        state.is_shifted = True
        if state.has_root and not state.is_open:
            self.open_from = max(first, (state.revision + 1, 0))
            state.gaps[-1] = Gap(first, self.open_from)

    def _judge_end(self) -> None:
        """Whether the member may have had later writes."""
        state, wal = self._state, self._wal
        if wal is None:
            is_cut = self._is_expected or not state.is_newest
            self.has_caught_up &= state.is_newest
        else:
            known = max(wal.reaches, state.index)
            is_short = wal.reaches < state.index or wal.reaches > max(wal.last, state.index)
            if is_short and not self.shortfall:
                self.shortfall = f"ends at entry {wal.last}, but the member had reached {known}"
            self.unapplied += max(0, wal.reaches - max(wal.last, state.index))
            is_cut = is_short or not wal.is_end_certain
            self.has_caught_up &= state.is_newest or not is_cut
        if is_cut:
            state.gaps = joined([*state.gaps, Gap((state.revision + 1, 0), END)])

    def _add_notes(self, replay: CheckedReplay, began: int, last: int) -> None:
        wal = self._wal
        if wal is None and not self._is_expected:
            self.notes.append(
                "No WAL was read. Writes that were newer than the file are not in the result."
            )
        if wal is not None and wal.is_torn:
            self.notes.append(
                "The last record of the WAL is incomplete, as after a crash. Such a write was never acknowledged."
            )
        if wal is not None and (left := wal.count(max(last, self._state.index), wal.last)):
            self.notes.append(
                f"Entries without a commit mark were left out: {left}. They may have been acknowledged."
            )
        if replay.has_shifted and self._state.revision > began:
            self.notes.append(
                "The newest changes may have other revision numbers than they had in the cluster."
            )
        state = self._state
        if not state.has_root:
            self.notes.append(
                "Users, roles and whether authentication was on are lost, except for changes in the WAL. "
                "Check them after the restore."
            )
        elif replay.machine.unsure.auth or {AUTH, USERS, ROLES}.intersection(state.damaged_tables):
            self.notes.append(
                "Users or roles may be lost or outdated. Check them after the restore."
            )
        if replay.machine.v2_writes:
            self.notes.append("The WAL has writes to v2 keys. A snapshot cannot contain those.")
