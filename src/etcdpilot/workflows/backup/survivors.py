"""Collects snapshots from the surviving members of a cluster without a quorum.

The data of each member is copied and salvaged: its WAL is applied, and damage is repaired where
that is possible. If every result lacks something, the WAL of a damaged member is also applied to
the result of another one, and to a backup. The backup with the highest revision is always compared
with the members: it may go further than all of them, or have another history. In the end,
`cross_check.py` compares all these copies in every record.

Members that run are not stopped. They could also give a snapshot, but that lacks the last
acknowledged writes: without a majority, a member does not learn that they are committed. It is only
used if the copy is not complete.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import nullcontext, suppress
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.backups.catalogue import BACKUP_NAME, manifest_path
from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.plain_snapshot import BackupInput, require_sqlite
from etcdpilot.backups.sealed_copies import keep_snapshot
from etcdpilot.libs.durable_files import rename_durably
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.samples import (
    newest_writes,
)
from etcdpilot.libs.snapshot.tables import read_progress
from etcdpilot.model.errors import EtcdpilotError, HostFailed, VolumeIsEmpty
from etcdpilot.model.etcd.commits import may_delay_commits
from etcdpilot.model.losses import LossReport
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.record_conflicts import RecordConflict
from etcdpilot.model.reports.copies import (
    Content,
    Copies,
    CopyKey,
    CopyKind,
    DataCopy,
    Relations,
    Salvaged,
    Storage,
)
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.sources import best_source
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.reports.survivors import loses_least, losses, may_be_base
from etcdpilot.model.state.old_logs import LogEnd, OldLogs
from etcdpilot.model.state.restore_record import RestoreSource
from etcdpilot.observing import restore_source
from etcdpilot.observing.starts.data_copies import (
    end_of_log,
    entries_of_copy,
)
from etcdpilot.planning.repair.source import SourceCandidates, SourceDecision
from etcdpilot.state.places import RECOVERY
from etcdpilot.state.restores import keep_fetched, last_restore, recovery_folder
from etcdpilot.state.store_patience import store_patience
from etcdpilot.workflows.backup.cross_check import CrossCheck
from etcdpilot.workflows.backup.member_salvage import TERMS, MemberSalvage
from etcdpilot.workflows.backup.survivor_evidence import compare_writes
from etcdpilot.workflows.context.inventory import Inventory
from etcdpilot.workflows.context.stored_copies import add_file

MOST_OPENED = 4  # stored copies, if the first ones do not help


@dataclass
class SurvivorCollector(MemberSalvage):
    """Turns the data of the `running` and `stopped` members into snapshots, and compares them.

    `gather` does the work. The snapshots are then in `usable`, and all else that is known of each
    member is in `readings`.

    The data of the members in `left_out` must not be used; their logs are in `logs_left_out`. The
    backup `base` is tried before the `stored` copies. `named` is the member that the user has
    chosen.
    """

    base: BackupInput | None = None
    named: str | None = None
    find_stored: Callable[[], Awaitable[Inventory]] | None = None
    stored: Inventory = field(default_factory=Inventory)
    backups: list[DataCopy] = field(default_factory=list)  # the stored copies that were read
    usable: list[DataCopy] = field(default_factory=list)  # the best snapshot of each member
    only_compared: list[DataCopy] = field(default_factory=list)  # stored copies that are no source
    relations: dict[CopyKey, Relations] = field(default_factory=dict)
    conflicts: list[RecordConflict] = field(default_factory=list)
    logs_left_out: dict[str, LogEnd] = field(default_factory=dict)
    given_up: dict[Path, DataCopy] = field(default_factory=dict)  # by where each will be saved
    loss: LossReport | None = None  # of the decision that is shown

    @property
    def members(self) -> Copies:
        return Copies(tuple(self.usable), self.relations)

    @property
    def logs(self) -> dict[str, LogEnd]:
        """Return how far the log of each member with data goes, also if that cannot be used."""
        return {name: each.log for name, each in self.readings.items() if each.log}

    @property
    def incomplete(self) -> list[str]:
        """Name the members whose WAL may give more if it is applied to another snapshot."""
        return [name for name, each in self.readings.items() if each.is_incomplete]

    @property
    def reports(self) -> list[DataReport]:
        """Return what the files of the members show, as far as they were read."""
        return [each.report for each in self.readings.values() if each.report]

    @property
    def has_v2_keys(self) -> bool:
        """Tell whether the data of any member has keys of the v2 API."""
        return any(each.v2_keys for each in self.readings.values())

    @property
    def failures(self) -> list[str]:
        """Return a line for each member that gave no snapshot, with the reason."""
        return [f"{name}: {each.failure}" for name, each in self.readings.items() if each.failure]

    async def gather(self) -> AsyncIterator[str]:
        """Copy and salvage each member's data, fill its gaps, read backups, and compare them all.

        This yields lines of progress. At the end, it reads the logs of the members that are left
        out.
        """
        require_sqlite()
        async with self.fetching():
            for name in self.readings:
                async for activity in self.examine(name):
                    yield activity
            async for activity in self.fill_gaps():
                yield activity
            async for activity in self.read_stored():
                yield activity
            await asyncio.to_thread(self.compare_logs)
            async for activity in self.cross_check():
                yield activity
            await asyncio.to_thread(self.compare_keys)
        for name in self.left_out:
            yield f"reading the log of {name}, which is left out"
            try:
                self.logs_left_out[name] = await end_of_log(
                    self.driver(name), recovery_folder(self.state) / name
                )
            except EtcdpilotError as error:
                yield f"the log of {name} cannot be read: {error.what}"

    async def examine(self, name: str) -> AsyncIterator[str]:
        """Make a snapshot of one member from a copy of its files, or note why that fails.

        A running member is also asked for a snapshot if the copy may lack writes. This yields lines
        of progress.
        """
        yield f"copying the data of {name} and applying its log to the copy"
        reading = self.readings[name]
        reading.log, is_complete = LogEnd(), False
        try:
            survivor = await self.from_copy(name)
            self.usable.append(survivor)
            is_complete = not any(losses(survivor, {name: reading.log}))
        except VolumeIsEmpty as error:  # like a host without data, it has no writes to lose
            reading.log, reading.failure = None, error.what
        except EtcdpilotError as error:
            reading.failure = f"{error.what} {error.why}".strip()
            if isinstance(error, HostFailed):
                reading.copy_error = error
            yield f"the copied data of {name} cannot be used: {error.what}"
        if is_complete and reading.folder:
            reading.is_incomplete = False
            databases = reading.folder / "member/snap"
            await asyncio.to_thread(shutil.rmtree, databases, ignore_errors=True)
        is_running = name in self.running and reading.log is not None
        if is_running and (not is_complete or self.may_have_unsaved_writes(name)):
            yield f"taking a snapshot of {name}, which is running"
            try:
                self.keep_if_better(await self.from_snapshot(name))
            except EtcdpilotError as error:
                yield f"no snapshot from {name}: {error.what}"

    def may_have_unsaved_writes(self, name: str) -> bool:
        """Tell whether a member's process may have more writes than its files, which look complete.

        That is so if its options delay commits. A rebuild in place has no `context`, and reads the
        files again after a clean stop.
        """
        if self.context is None:
            return False
        members = (*self.context.wanted.members, *self.context.wanted.former)
        options = (dict(member.options) for member in members if member.name == name)
        return any(map(may_delay_commits, options))

    def keep_if_better(self, new: DataCopy) -> bool:
        """Replace a member's snapshot by `new` if that loses less, and tell whether it did."""
        earlier = [survivor for survivor in self.usable if survivor.name == new.name]
        if loses_least((*earlier, new)) is not new:
            return False
        others = [survivor for survivor in self.usable if survivor.name != new.name]
        self.usable = [*others, new]
        self.readings[new.name].failure = ""
        return True

    @property
    def has_gaps(self) -> bool:
        """Tell whether the best snapshot lacks writes, or none exists, and a WAL may add some."""
        best = best_source(self.members, self.backups)
        is_lacking = best is None or any(losses(best, self.logs, self.old.voters))
        return is_lacking and bool(self.incomplete)

    async def fill_gaps(self) -> AsyncIterator[str]:
        """Apply the WAL of each member with incomplete data to the others' snapshots it continues.

        This ends once no gap is left, and yields lines of progress.
        """
        for other in sorted(self.usable, key=lambda each: -each.salvaged.index):
            base = as_base(other, f"the data of {other.name}")
            names = []
            for name in self.incomplete:
                if name != other.name and may_be_base(other.salvaged, self.logs[name]):
                    names.append(name)
            async for activity in self.try_base(base, names):
                yield activity

    async def read_stored(self) -> AsyncIterator[str]:
        """Read this cluster's backups, until one fits the best member's history and no gap is left.

        The WALs of members with incomplete data are applied to them. This yields lines of progress.
        """
        if self.find_stored is not None:
            yield "looking for backups"
            with store_patience(waits=not self.usable or self.has_gaps):
                self.stored = await self.find_stored()
        base = self.base
        if base is not None:
            await add_file(self.stored, base.name, lambda: nullcontext(base))
            async for activity in self.try_base(base, self.incomplete):
                yield activity
        named = [survivor for survivor in self.usable if survivor.name == self.named]
        member = best_source(self.members.only(named or self.usable))
        ranked = self.stored.ranked(member.cluster_id if member else self.old.id)
        complete_to = member.salvaged.revision if member and not self.has_gaps else 0
        for copy in self.worth_opening(ranked, complete_to):
            yield f"reading {copy.name}"
            with self.stored.examining(copy.name):
                backup = await self.open_stored(copy, member)
                fits = member is None or compare_writes(backup, member) is not Relation.DIFFERS
                if copy.kind is CopyKind.BACKUP:
                    async for activity in self.try_base(
                        as_base(backup, copy.name), self.incomplete
                    ):
                        yield activity
                self.backups.append(backup)
                if (fits or backup.salvaged.revision <= complete_to) and not self.has_gaps:
                    return

    def worth_opening(self, ranked: Iterable[DataCopy], complete_to: int) -> list[DataCopy]:
        """Return the first `MOST_OPENED` stored copies that can be opened and may help.

        Any backup may. Other copies must go beyond `complete_to`, the revision that a member has.
        """
        useful = []
        for copy in ranked:
            may_help = copy.kind is CopyKind.BACKUP or (copy.revision or 0) > complete_to
            if may_help and copy.name in self.stored.openers:
                useful.append(copy)
        return useful[:MOST_OPENED]

    async def open_stored(self, copy: DataCopy, member: DataCopy | None) -> DataCopy:
        """Fetch, verify and keep a stored copy, and return it as a survivor.

        Recorded changes have no raft position, so theirs is derived from that of `member`.
        """
        async with self.stored.openers[copy.name]() as file:
            terms = replace(TERMS, manifest=file.manifest, without_checksum=not file.manifest)
            terms = replace(terms, unchecked=file.unchecked)
            source = await restore_source.verify_source(file.path, copy.name, terms, self.floor)
            recovery_folder(self.state)
            name = f"{RECOVERY}/{source.sha256}.stored"
            path = await asyncio.to_thread(keep_fetched, self.state, file.path, name)
        with BoltFile.open(path) as database:
            progress, writes = read_progress(database), newest_writes(database)
        term, index = progress.term, progress.consistent_index
        if copy.kind is CopyKind.RECORDING and member:  # each revision has taken an entry
            term, index = (
                member.salvaged.term,
                member.salvaged.index + source.revision - member.salvaged.revision,
            )
        data = Salvaged(replace(source, path=str(path)), term, index, " ".join(file.notes))
        is_checked = source.has_checksum and not source.unchecked
        data = replace(data, writes=writes, are_values_checked=is_checked)
        return replace(copy.with_content(revision=source.revision), snapshot=data)

    async def try_base(self, base: BackupInput, names: Iterable[str]) -> AsyncIterator[str]:
        """Apply the WAL of each named member to the snapshot `base`, until no gap is left.

        The longest log comes first, and a result is kept if it loses less. This yields lines of
        progress.
        """
        for name in sorted(names, key=lambda name: (-self.logs[name].term, -self.logs[name].index)):
            if not self.has_gaps:
                return
            yield f"applying the log of {name} to {base.name}"
            folder = self.readings[name].folder
            assert folder is not None
            trial = folder.with_name("trial.db")
            try:
                _, survivor = await self.salvaged(name, trial, base)
            except EtcdpilotError as error:
                yield f"{base.name} does not help: {error.why or error.what}"
                continue
            place = self.snapshot_path(name)
            if self.keep_if_better(
                survivor.with_snapshot(source=replace(survivor.salvaged.source, path=str(place)))
            ):
                rename_durably(trial, place)

    def compare_logs(self) -> None:
        """Look up the last committed entries of each member in the WALs of the others.

        The results become part of each survivor's evidence, and show whether they share a history.
        """
        anchors: set[int] = set()
        for survivor in self.usable:
            anchors.update(survivor.log.anchors)
        for position, survivor in enumerate(self.usable):
            copy, reading = survivor, self.readings[survivor.name]
            missing = anchors - copy.log.marks.keys()
            if not (reading.folder and reading.report and missing):
                continue
            try:
                older = entries_of_copy(reading.folder, copy.member_id, missing)
            except OSError:  # as without that file, the keys decide
                continue
            log = replace(copy.log, marks={**older.marks, **copy.log.marks})
            self.usable[position] = replace(survivor, log=log)

    async def cross_check(self) -> AsyncIterator[str]:
        """Compare all copies in every record, and correct the members' damaged ones.

        This yields lines of progress.
        """
        for copy in self.further_evidence():
            yield f"reading {copy.name}"
            with self.stored.examining(copy.name):
                self.only_compared.append(await self.open_stored(copy, None))
        stored = (*self.backups, *self.only_compared)
        if self.usable and len(self.usable) + len(stored) > 1:
            yield "comparing the copies in all records"
        members = {survivor.name: survivor for survivor in self.usable}
        wals = {name: reading.wal for name, reading in self.readings.items()}
        check = CrossCheck(members, stored, wals, recovery_folder(self.state), self.verified)
        if restore := last_restore(self.state):
            check.origin = restore.source.sha256
        try:
            await asyncio.to_thread(check.run)
        except OSError as error:
            what = "The copies of the data cannot be compared."
            raise HostFailed("this machine", what, why=f"{error.strerror}.") from error
        self.usable, self.conflicts = list(check.members.values()), check.conflicts
        for conflict in self.conflicts:
            if conflict.is_corrected:
                self.note_damage(conflict.member, (f"it has other records than {conflict.other}",))

    def further_evidence(self) -> list[DataCopy]:
        """Return the stored copies that were not read as a source, but can show damaged values.

        These are the user's file and, without a later backup, the one that the cluster was restored
        from: a restore keeps the revision of each key.
        """
        is_unchecked = not all(survivor.salvaged.are_values_checked for survivor in self.usable)
        names = {self.base.name} if self.base and (is_unchecked or self.base.unchecked) else set()
        if is_unchecked and not self.backups and (restore := last_restore(self.state)):
            names.add(restore.source.name)
        names -= {backup.name for backup in self.backups}
        return [self.stored.copies[name] for name in sorted(names & self.stored.openers.keys())]

    def compare_keys(self) -> None:
        """Note for each snapshot which of the others contain its newest writes.

        Two exact members whose records contradict each other count as separate histories, so that a
        person chooses between them.
        """
        everyone = (*self.usable, *self.backups)
        exact = {survivor.name for survivor in self.usable if survivor.salvaged.is_exact}
        unsettled = ({each.member, each.other} for each in self.conflicts if not each.is_corrected)
        contradicting = [names for names in unsettled if names <= exact]

        for own in everyone:
            samples = {}
            for other in everyone:
                if {own.name, other.name} in contradicting:
                    samples[other.name] = Relation.DIFFERS
                elif other is not own:
                    samples[other.name] = compare_writes(other, own)
            self.relations[own.key] = Relations(samples)

    def require_copies(self) -> None:
        """Raise the HostFailed of the first member whose files could not be copied, if any."""
        for reading in self.readings.values():
            if reading.copy_error:
                raise reading.copy_error

    def include(self, earlier: RestoreSource) -> None:
        """Add what an earlier attempt of this recovery has found.

        The logs that were ahead count even if they cannot be read any more, and the earlier data
        remains a choice if its member has none now.
        """
        logs = earlier.old_logs
        assert logs is not None
        for name, log in logs.ahead:
            if name in self.logs and log.goes_beyond(self.logs[name]):
                self.readings[name].log = log
        if logs.member not in (*self.logs, *self.stored.copies) and Path(earlier.path).exists():
            self.usable.append(
                DataCopy(
                    logs.member, "", snapshot=Salvaged(earlier, logs.used.term, logs.used.index)
                )
            )

    def candidates(self) -> SourceCandidates:
        """Return all snapshots, backups and logs that were read, for the choice of a source."""
        names = [survivor.name for survivor in self.usable]
        voters = {name: self.voters_by(name) for name in ("", *names)}
        return SourceCandidates(
            self.members,
            self.written_logs(),
            self.backups,
            self.stored.ranked(""),
            self.logs_left_out,
            voters,
            {name: x.v2_keys for name, x in self.readings.items() if x.v2_keys is not None},
            conflicts=self.conflicts,
            unread=self.unread_copies(),
        )

    def unread_copies(self) -> list[DataCopy]:
        """Return the stores and backups that could not even be listed with their revisions.

        The name of a damaged backup still tells its revision.
        """
        unread = []
        for name, why in self.stored.unexamined.items():
            if name not in self.stored.copies and name not in self.stored.no_snapshots:
                parts = BACKUP_NAME.fullmatch(name)
                revision = int(parts[2]) if parts else None
                unread.append(
                    DataCopy(name, "", content=Content(revision), storage=Storage(problem=why))
                )
        return unread

    def voters_by(self, name: str) -> frozenset[str]:
        """Name the voters of the old cluster. Only a subclass reads them from `name`'s data."""
        return self.old.voters

    def keep_only(self, decision: SourceDecision) -> None:
        """Forget the logs of the given-up histories, and note where to save their data."""
        for survivor in decision.given_up:
            file = f"{survivor.name}-{survivor.salvaged.source.sha256[:8]}.db".replace(" ", "-")
            self.given_up[self.state.root / "set-aside" / file] = survivor
        if decision.history:
            for name in self.readings.keys() - set(decision.history):
                self.readings[name].log = None

    def written_logs(self) -> dict[str, LogEnd]:
        """Return the end of each member's log, except of members that have stored no write.

        The term of such a log means nothing.
        """
        empty = {survivor.name for survivor in self.usable if survivor.has_no_write}
        return {name: log for name, log in self.logs.items() if name not in empty}

    def save_given_up(self, keyring: Keyring, cluster: str) -> None:
        """Save the snapshots of the histories that are given up, encrypted like the backups."""
        for path, survivor in self.given_up.items():
            if not path.exists():
                plain = Path(survivor.salvaged.source.path)
                keep_snapshot(plain, path, keyring.sealing(), cluster, plain_name(survivor.name))

    def old_logs(self, cluster_id: str, source: DataCopy) -> OldLogs:
        """Return a record of how far `source` and each readable log go, to notice later writes."""
        readable = (
            (name, log) for name, log in (self.logs | self.logs_left_out).items() if log.index
        )
        return OldLogs(
            cluster_id,
            source.name,
            LogEnd(source.salvaged.term, source.salvaged.index),
            tuple(readable),
        )

    def discard(self) -> None:
        """Delete all copies that were made. The members' own data is not changed."""
        for survivor in self.usable:
            copy = Path(survivor.salvaged.source.path)
            copy.unlink(missing_ok=True)
            manifest_path(copy).unlink(missing_ok=True)
            with suppress(OSError):  # other backups are there
                copy.parent.rmdir()
        # This also deletes the copies that could not be used.
        shutil.rmtree(recovery_folder(self.state), ignore_errors=True)


def as_base(copy: DataCopy, name: str) -> BackupInput:
    """Return the snapshot of a copy as the base for the WAL of a member."""
    unchecked = (
        "" if copy.salvaged.are_values_checked else f"The values in {name} have no checksum."
    )
    return BackupInput(Path(copy.salvaged.source.path), name, unchecked=unchecked)
