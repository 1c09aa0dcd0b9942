"""An older snapshot of the same cluster, which gives what the database has lost."""

from contextlib import ExitStack
from pathlib import Path

from etcdpilot.libs.replay.machine import KEY_REQUESTS, UnknownRequest, parts_of, request_in
from etcdpilot.libs.replay.member_requests import MEMBERS, REMOVED
from etcdpilot.libs.salvage.database import SalvagedState, read_tables_of, root_at, state_of
from etcdpilot.libs.salvage.pages import DamagedFile
from etcdpilot.libs.salvage.results import Unsalvageable
from etcdpilot.libs.salvage.revision_history import RecordHistory
from etcdpilot.libs.salvage.surviving_records import RecordReader
from etcdpilot.libs.snapshot.key_records import key_value
from etcdpilot.libs.snapshot.mvcc import KEYS
from etcdpilot.libs.snapshot.snapshot_values import Expected, FaultKind
from etcdpilot.libs.snapshot.verify import verify
from etcdpilot.libs.wal.entries import WalEntries

DAMAGED_SHARE = 0.02  # of the records that both have, so many may differ in the same cluster
NAMED_KEYS = 10


class BaseSnapshot:
    """Puts its records into the history. Unsalvageable if it is damaged or from another cluster."""

    def __init__(
        self,
        path: Path,
        history: RecordHistory,
        known: SalvagedState,
        wal: WalEntries | None,
        stack: ExitStack,
    ) -> None:
        verdict = verify(path, Expected(cluster_id=(wal.cluster_id or None) if wal else None))
        harmless = (FaultKind.NO_CHECKSUM, FaultKind.WRONG_CLUSTER)
        faults = [each.what for each in verdict.faults if each.kind not in harmless]
        if faults or verdict.snapshot is None:
            raise Unsalvageable(f"the base {path} is not a sound snapshot: {faults[0]}")
        self.has_checksum = all(each.kind is not FaultKind.NO_CHECKSUM for each in verdict.faults)
        file = DamagedFile(path)
        stack.callback(file.close)
        self.state = read_base(path, file, history)
        self.is_of_wal = (
            wal is not None and verdict.same_cluster is not False and self._fits(history, wal)
        )
        members = members_in(known)
        is_same = (
            self.is_of_wal if wal else not members or not members.isdisjoint(members_in(self.state))
        )
        self.corrected = 0  # records of the database that differ, and were replaced
        self.corrected_keys: list[bytes] = []  # of the first ones
        if not self._agrees(history, is_same=is_same):
            raise Unsalvageable(
                f"the base {path} is from another cluster, or from before a restore"
            )

    def _agrees(self, history: RecordHistory, *, is_same: bool) -> bool:
        """A base with other members can be the snapshot from which the cluster was restored. Then
        it has the same records."""
        common = 0
        for key, is_equal in history.replaced_by_base():
            common += 1
            self.corrected += not is_equal
            if not is_equal and len(self.corrected_keys) < NAMED_KEYS:
                self.corrected_keys.append(key)
        lone = history.count_not_in_base(self.state.scheduled, self.state.revision)
        if is_same:
            return self.corrected + lone <= 1 + DAMAGED_SHARE * (common + lone)
        return common > 0 and not (self.corrected or lone)

    def _fits(self, history: RecordHistory, wal: WalEntries) -> bool:
        """A cluster that is built or restored again can get the same IDs. So the WAL must also have
        the term of the base, and its last put if it goes back that far."""
        state = self.state
        if state.term and wal.term_at(state.index) not in (0, state.term):
            return False
        last = [
            x for x in history.between((state.revision, 0), (state.revision + 1, 0)) if x.version
        ]
        if not last:
            return True
        wanted, has_puts = key_value(history.content(last[0])), False
        for entry in wal.between(0, state.index):
            try:
                kind, request, _ = request_in(entry)
            except UnknownRequest:
                return True
            for _, name, put in parts_of(kind, request) if kind in KEY_REQUESTS else ():
                has_puts |= name == "put"
                if (
                    name == "put"
                    and put.key == wanted.key
                    and (put.ignore_value or put.value == wanted.value)
                ):
                    return True
        is_unbroken = wal.first <= state.index and wal.has_all(wal.first - 1, state.index)
        return not (has_puts and is_unbroken)


def read_base(path: Path, file: DamagedFile, history: RecordHistory) -> SalvagedState:
    root = root_at(file, file.metas[0].root)
    if root is None:
        raise Unsalvageable(f"the base {path} is not a snapshot of etcd")
    read_tables_of(file, root)
    reader = RecordReader(file, history)
    history.overlay(reader.tree(root.buckets[KEYS], root.compacted))
    state = state_of(root, reader)
    if not state.is_whole:
        raise Unsalvageable(f"the base {path} is not a sound snapshot: records are missing")
    return state


def members_in(state: SalvagedState) -> set[bytes]:
    return {*state.tables.get(MEMBERS, ()), *state.tables.get(REMOVED, ())}
