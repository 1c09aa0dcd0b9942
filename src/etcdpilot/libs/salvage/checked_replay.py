"""Replays entries into the history, and checks each outcome against the records that survived."""

from bisect import bisect_left

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.replay.auth_requests import Buckets
from etcdpilot.libs.replay.key_requests import Doubt, KeyOutcome
from etcdpilot.libs.replay.machine import StateMachine, UnsureTables
from etcdpilot.libs.salvage.database import SalvagedState
from etcdpilot.libs.salvage.revision_history import END, RecordHistory, RecordRow
from etcdpilot.libs.salvage.surviving_records import Certainty, Gap, HistoryView
from etcdpilot.libs.snapshot.event_records import record_value
from etcdpilot.libs.snapshot.key_records import key_value
from etcdpilot.libs.varint import signed
from etcdpilot.libs.wal.entries import RaftEntry

FEW_CORRECTIONS = 20
SETTLED = 3  # revisions that must match after a guess, before it is known where the replay is


class Mismatch(Exception):
    """The replay does not give the records that survived."""


class CheckedReplay:
    """Begins with the keys at `revision`, of which those in `gaps` are missing.

    `known` is what the database has. If the replay began at a state that is beyond doubt, it
    `corrects` single records that differ: the WAL has checksums, and pages have none.
    """

    def __init__(
        self,
        history: RecordHistory,
        known: SalvagedState,
        start: tuple[Buckets, int, int],
        gaps: list[Gap],
        unsure: UnsureTables | None = None,
        *,
        corrects: bool = False,
    ) -> None:
        """`start`: the tables, the revision and the compaction."""
        tables, self._began, compacted = start
        self._history, self._known, self._corrects = history, known, corrects
        self._mark, self._gap_ends = history.mark(), [each.end for each in known.gaps]
        self.guesses = known.guesses.copy()
        self.view = HistoryView(history, Certainty(gaps, known.finished, self.guesses), self._began)
        self.machine = StateMachine(tables, self.view, compacted, unsure)
        self.matched = self.corrected = 0  # revisions; records
        self.since_gap = 0  # revisions that have matched since the last one that had not survived
        self.is_shifted = False  # its revisions may have had other numbers
        self.has_shifted = self._is_unsettled = False
        self.contradicted = 0  # loose records that an exact outcome has not given

    def undo(self) -> None:
        self._history.undo(self._mark, self._began)

    def apply(self, entry: RaftEntry) -> None:
        """Raises Mismatch and UnknownRequest."""
        self.machine.unsure.revisions = self.is_shifted
        outcome = self.machine.apply(entry)
        if outcome is None or (outcome.is_exact and not outcome.changes):
            return
        revision = self.view.revision + 1
        is_stored = entry.number <= self._known.index
        rows = list(self._history.between((revision, 0), (revision + 1, 0)))
        has_survived = is_stored and self.has_survived(revision)
        if has_survived and not outcome.is_exact and not any(row.doubt for row in rows):
            self._follow(rows, outcome)
            return
        self.is_shifted |= outcome.may_shift
        self.has_shifted |= outcome.may_shift
        self._is_unsettled |= outcome.may_shift
        if outcome.changes:
            if has_survived and len(rows) != len(outcome.changes):
                raise Mismatch
            self._store(revision, outcome, {row.sub: row for row in rows}, has_survived)
            self._advance(has_survived)
        if outcome.is_guess:
            self._doubt(outcome)

    def has_survived(self, revision: int) -> bool:
        """Whether the database has all records of the revision, if it has one."""
        gaps = self._known.gaps
        place = bisect_left(self._gap_ends, (revision, 1))
        is_in_gap = place < len(gaps) and gaps[place].first[0] <= revision
        return revision > self._known.scheduled and not is_in_gap

    def _follow(self, rows: list[RecordRow], outcome: KeyOutcome) -> None:
        """The records tell what the request did."""
        if rows and all(outcome.can_make(self._change_in(row)) for row in rows):
            self._advance(has_survived=True)
        elif not outcome.may_shift:
            raise Mismatch
        elif self._is_unsettled:
            self._doubt(outcome)  # a wrong guess may have used up the revision that it had

    def _change_in(self, row: RecordRow) -> KeyValue:
        found = key_value(self._history.content(row))
        return KeyValue(
            row.key, found.value, row.created, row.main, row.version, signed(found.lease)
        )

    def _advance(self, has_survived: bool) -> None:
        self.view.revision += 1
        self.matched += has_survived
        self.since_gap = self.since_gap + 1 if has_survived else 0
        self.is_shifted &= not has_survived
        self._is_unsettled &= self.since_gap < SETTLED

    def _store(
        self, revision: int, outcome: KeyOutcome, rows: dict[int, RecordRow], has_survived: bool
    ) -> None:
        for place, change in enumerate(outcome.changes):
            row = rows.pop(place, None)
            is_kept = row is not None and row.doubt != Doubt.ALL
            if row is not None and is_kept and self._agrees(row, change, outcome):
                continue
            is_exact = outcome.is_exact and not self.is_shifted
            self.contradicted += bool(row and not is_kept and is_exact and row.key != change.key)
            is_vague = change.key in outcome.vague or (self.is_shifted and not has_survived)
            self._history.put(
                (revision, place), change, Doubt.NUMBERS if is_vague else Doubt.NONE, row
            )
        for row in rows.values():
            if row.doubt != Doubt.ALL:
                raise Mismatch
            self._history.remove(row)

    def _agrees(self, row: RecordRow, change: KeyValue, outcome: KeyOutcome) -> bool:
        """False if the record is damaged. Mismatch if it is another one."""
        stored, replayed = self._history.content(row), record_value(change)
        if stored == replayed:
            return True
        is_same_key = (row.key, row.is_deletion) == (change.key, not change.version)
        if not outcome.is_exact and is_same_key:
            return True
        is_damaged = len(stored) == len(replayed) and (is_same_key or change.value in stored)
        self.corrected += 1
        if (
            not (self._corrects and is_damaged)
            or self.corrected > FEW_CORRECTIONS + self.matched // 10
        ):
            raise Mismatch
        return False

    def _doubt(self, outcome: KeyOutcome) -> None:
        self.guesses.count += 1
        if self.view.certainty.horizon != END:  # else every key is doubtful already
            puts = [(each.key, each.key + b"\0") for each in outcome.puts]
            self.guesses.add([*puts, *outcome.deletes], self.view.revision)
