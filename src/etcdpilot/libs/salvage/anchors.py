"""Fills gaps from a WAL that does not go back to a complete state.

Entries have no revisions. So a replay begins at an anchor: a put shortly before the gap that is in
both the database and the WAL. It counts only if it also gives the records that survived around the
gap. The tables at the anchor follow from those of the database and from the entries between.
"""

from array import array
from bisect import bisect_right
from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from etcdpilot.libs.etcd_messages import Parsed
from etcdpilot.libs.replay.auth_requests import AUTH, ROLES, ROOT, USERS, AuthTables, Buckets
from etcdpilot.libs.replay.key_requests import Doubt
from etcdpilot.libs.replay.machine import (
    ALARMS,
    AUTH_CHANGES,
    AUTH_SWITCHES,
    KEY_REQUESTS,
    LEASES,
    UnknownRequest,
    UnsureTables,
    known_requests,
    lease_key,
    lease_record,
    parts_of,
    request_in,
)
from etcdpilot.libs.salvage.checked_replay import CheckedReplay, Mismatch
from etcdpilot.libs.salvage.database import SalvagedState, joined
from etcdpilot.libs.salvage.revision_history import END, RecordHistory
from etcdpilot.libs.salvage.surviving_records import Gap, fingerprint
from etcdpilot.libs.snapshot.key_records import key_value
from etcdpilot.libs.wal.entries import RaftEntry, WalEntries

SEARCHED = 40  # revisions before a gap
LEAD = 8  # revisions that should match before the gap
LEAST, ENOUGH, PLENTY = 3, 20, 2000  # revisions that have matched
TRIED = 3  # anchors of each sort for one gap
MOST_FAILURES = 200


class Anchor(NamedTuple):
    revision: int
    entry: int
    is_unique: bool


class TableChange(NamedTuple):
    entry: int
    kind: str
    request: Parsed
    signed: int  # the revision of users and roles when it was sent; 0 without a user
    user: bytes


def unsure_tables(state: SalvagedState) -> UnsureTables:
    damaged = set(state.damaged_tables)
    is_off = AUTH not in damaged and not AuthTables(state.tables).is_enabled
    return UnsureTables(
        all_leases=LEASES in damaged or not state.has_root,
        auth=not is_off and not damaged.isdisjoint((AUTH, USERS, ROLES)),
    )


class GapFiller:
    def __init__(self, history: RecordHistory, state: SalvagedState, wal: WalEntries) -> None:
        self._history, self._state, self._wal = history, state, wal
        self._entries: dict[int, list[int]] = {}  # by the fingerprint of a put
        self._writes = array("Q")  # entries that can make a revision
        self._changes: list[TableChange] = []
        self._failures = 0

    def fill(self) -> None:
        """Takes the gaps and the zeroed values that it has repaired out of the state."""
        state = self._state
        zeroed = (Gap(row.position, (row.main, row.sub + 1)) for row in state.zeroed)
        targets = [x for x in joined([*state.gaps, *zeroed]) if x.first[0] > state.scheduled]
        puts = {gap: self._puts_before(gap) for gap in targets}
        self._entries = {mark: [] for each in puts.values() for _, mark in each}
        if not self._entries:
            return
        self._read_wal(0)
        reached = 0
        for gap in targets:
            anchors = self._anchors(gap, puts[gap]) if gap.first[0] > reached else ()
            reached = next(filter(None, (self._try(each, gap) for each in anchors)), reached)

    def extend(self) -> bool:
        """Add the records of entries that the database claims to have, but lacks. If the write of
        its last leaf was lost, that page can have an older, valid version of itself."""
        state = self._state
        gap = Gap((state.revision + 1, 0), END)
        puts = self._puts_before(gap)
        self._entries = {mark: [] for _, mark in puts}
        self._read_wal(state.index - PLENTY)
        state.gaps.append(gap)
        is_extended = any(
            self._try(each, gap, must_be_exact=True) for each in self._anchors(gap, puts)
        )
        state.gaps = [each for each in state.gaps if each != gap]
        return is_extended

    def _puts_before(self, gap: Gap) -> list[tuple[int, int]]:
        """Revision and fingerprint, the newest first. No other gap lies between."""
        earlier = (each.end[0] + 1 for each in self._state.gaps if each.end <= gap.first)
        first = max(gap.first[0] - SEARCHED, self._state.scheduled, *earlier)
        rows = self._history.between((first, 0), (gap.first[0], 0))
        newest = {row.main: row for row in rows if row.version and row.doubt == Doubt.NONE}
        return [
            (main, hash((row.key, fingerprint(key_value(self._history.content(row)).value))))
            for main, row in reversed(newest.items())
        ]

    def _read_wal(self, after: int) -> None:
        entries = self._wal.between(after, self._state.index)
        for entry, kind, request, header in known_requests(entries):
            if kind in (*KEY_REQUESTS, "lease_revoke"):
                self._writes.append(entry)
            if kind in KEY_REQUESTS:
                marks = {
                    hash((x.key, fingerprint(x.value)))
                    for _, name, x in parts_of(kind, request)
                    if name == "put"
                }
                for mark in marks & self._entries.keys():
                    self._entries[mark].append(entry)
            elif kind in ("lease_grant", "lease_revoke", "alarm", "compaction", *AUTH_CHANGES):
                self._changes.append(
                    TableChange(entry, kind, request, header.auth_revision, header.user)
                )

    def _anchors(self, gap: Gap, puts: list[tuple[int, int]]) -> Iterator[Anchor]:
        unique = [
            Anchor(revision, self._entries[mark][0], True)
            for revision, mark in puts
            if len(self._entries[mark]) == 1
        ]
        yield from [each for each in unique if each.revision + LEAD < gap.first[0]][:TRIED]
        yield from [each for each in unique if each.revision + LEAD >= gap.first[0]][::-1][:TRIED]
        # Of repeated puts, those after which enough entries follow for the later revisions.
        for revision, mark in puts[:1] if self._state.has_end and not unique else ():
            needed, writes = self._state.revision - revision, self._writes
            fitting = (
                entry
                for entry in reversed(self._entries[mark])
                if len(writes) - bisect_right(writes, entry) >= needed
            )
            yield from (Anchor(revision, entry, False) for entry in islice(fitting, TRIED))

    def _try(self, anchor: Anchor, gap: Gap, *, must_be_exact: bool = False) -> int:
        """The revision up to which everything is repaired; 0 if the anchor does not fit."""
        state = self._state
        if self._failures >= MOST_FAILURES or not self._wal.has_all(anchor.entry - 1, anchor.entry):
            return 0
        tables, unsure = self._tables_at(anchor)
        before = [each for each in state.gaps if each.first[0] <= anchor.revision]
        start = (tables, anchor.revision, state.scheduled)
        replay = CheckedReplay(self._history, state, start, before, unsure)
        try:
            is_at_end = self._run(replay, anchor, gap)
            if must_be_exact and (replay.has_shifted or not is_at_end):
                raise Mismatch
        except Mismatch, UnknownRequest:
            replay.undo()
            self._failures += 1
            return 0
        reached = replay.view.revision
        end = END if is_at_end else (reached + 1, 0)
        if is_at_end and replay.is_shifted:
            state.is_shifted = True
        self._history.drop_doubtful((anchor.revision + 1, 0), end)
        state.gaps = [x for x in state.gaps if x.first[0] <= anchor.revision or x.end > end]
        state.zeroed = [x for x in state.zeroed if not anchor.revision < x.main <= reached]
        state.guesses, state.revision = replay.guesses, max(state.revision, reached)
        return END[0] if is_at_end else reached

    def _run(self, replay: CheckedReplay, anchor: Anchor, gap: Gap) -> bool:
        """Whether it has gone as far as the database."""
        state, position = self._state, anchor.entry
        auth_changes = {
            x.entry for x in self._changes if x.kind in AUTH_CHANGES and x.entry > position
        }
        for entry in self._wal.between(anchor.entry, state.index):
            if entry.number != position + 1:
                break
            position = entry.number
            if position in auth_changes:
                self._pass_auth_change(replay, entry, is_last=position == max(auth_changes))
            else:
                replay.apply(entry)
            revision = replay.view.revision
            if anchor.is_unique and revision > gap.last_revision and replay.since_gap >= ENOUGH:
                is_before_gap = not replay.has_survived(revision + 1)
                if is_before_gap or revision >= gap.last_revision + PLENTY:
                    return False
        revision = replay.view.revision
        if position < state.index:  # entries are missing
            fits = anchor.is_unique and revision > gap.last_revision and replay.since_gap >= LEAST
        elif state.has_end:
            fits = revision == state.revision
        else:
            fits = (
                revision >= max(state.revision, state.gaps[-1].first[0]) and replay.matched >= LEAST
            )
        if not fits:
            raise Mismatch
        return position == state.index

    def _pass_auth_change(self, replay: CheckedReplay, entry: RaftEntry, *, is_last: bool) -> None:
        """Only the users and roles after the last one are known. Those before are likely."""
        machine, final = replay.machine, self._state.tables
        replay.apply(entry)
        switches = any(each.kind in AUTH_SWITCHES for each in self._changes)
        machine.unsure.auth = AuthTables(final).is_enabled or switches
        if is_last:
            for name in (AUTH, USERS, ROLES):
                machine.buckets[name].clear()
                machine.buckets[name].update(final[name])
            machine.unsure.names.clear()
            machine.unsure.auth = unsure_tables(self._state).auth

    def _tables_at(self, anchor: Anchor) -> tuple[Buckets, UnsureTables]:
        """The anchor is a put that etcd has accepted. So there was no alarm, and it was signed with
        the current revision of users and roles, if authentication was on."""
        tables = {name: dict(table) for name, table in self._state.tables.items()}
        tables[ALARMS] = {}
        unsure, auth = unsure_tables(self._state), AuthTables(tables)
        later = [each for each in self._changes if each.entry > anchor.entry]
        compactions = {each.request.revision for each in later if each.kind == "compaction"}
        unsure.compaction = self._state.scheduled in compactions
        self._leases_at(anchor, later, tables.setdefault(LEASES, {}), unsure)
        if changes := [each for each in later if each.kind in AUTH_CHANGES]:
            header = request_in(next(self._wal.between(anchor.entry - 1, anchor.entry)))[2]
            auth.revision = header.auth_revision
            if not header.user:
                auth.switch(on=False)
                return tables, unsure
            unsure.auth |= any(each.kind in AUTH_SWITCHES for each in changes)
            for each in reversed(self._effective(changes)):
                auth.take_back(each.kind, each.request)
            if auth.is_enabled:
                unsure.names = {x.request.name for x in changes if x.kind != "user_password"}
        return tables, unsure

    def _effective(self, changes: list[TableChange]) -> list[TableChange]:
        """Those that have likely changed something: the next one has a higher revision."""
        following = [*(x.signed for x in changes[1:]), AuthTables(self._state.tables).revision]
        return [x for x, later in zip(changes, following, strict=True) if later != x.signed]

    def _leases_at(
        self,
        anchor: Anchor,
        later: list[TableChange],
        leases: dict[bytes, bytes],
        unsure: UnsureTables,
    ) -> None:
        """A lease that no later entry names is as in the database. Another one existed if a key
        had it. Otherwise the last entry about it decides, unless etcd may have rejected that.
        A later grant shows nothing: a client may ask for an ID that exists."""
        kinds = ("lease_grant", "lease_revoke")
        earlier = self._changes[: len(self._changes) - len(later)]
        last = {x.request.id: x for x in earlier if x.kind in kinds}
        last_alarm = max((x.entry for x in earlier if x.kind == "alarm"), default=0)
        had_auth = AuthTables(self._state.tables).is_enabled
        for lease in {x.request.id for x in later if x.kind in kinds}:
            if (before := last.get(lease)) is None:
                exists = is_sure = False
            elif exists := before.kind == "lease_grant":
                is_sure = before.entry > last_alarm
            else:
                is_sure = before.user in (b"", ROOT) or not had_auth
            leases.pop(lease_key(lease), None)
            if (exists and is_sure) or self._has_keys(lease, anchor.revision):
                leases[lease_key(lease)] = lease_record(lease, 0)
            elif not is_sure:
                unsure.leases.add(lease)

    def _has_keys(self, lease: int, revision: int) -> bool:
        rows = (self._history.newest(key, revision) for key in self._history.keys_of_lease(lease))
        is_whole = not any(
            each.first[0] <= revision and each.last_revision > self._state.finished
            for each in self._state.gaps
        )
        return is_whole and any(row and row.lease == lease and not row.doubt for row in rows)
