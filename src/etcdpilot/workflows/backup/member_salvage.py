"""Turns the data of one member into a verified snapshot, from its files or from its process."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path

from msgspec import Struct

from etcdpilot.backups.plain_snapshot import BackupInput, damage_in, within
from etcdpilot.drivers.driver_interface import Driver
from etcdpilot.files.atomic_writes import writing
from etcdpilot.hosts.data_directory.data_mirror import DataMirror
from etcdpilot.hosts.data_directory.local_copy import is_unchanged
from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.hosts.data_directory.wal_extent import log_end
from etcdpilot.hosts.scripts.file_stamps import are_same
from etcdpilot.libs.durable_files import rename_durably
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.salvage.places import find_places
from etcdpilot.libs.salvage.results import Salvage, Unsalvageable
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.samples import newest_writes
from etcdpilot.libs.snapshot.tables import read_progress, read_tables
from etcdpilot.libs.wal.entries import WalEntries
from etcdpilot.model.errors import ClusterFailed, EtcdpilotError, HostFailed, VolumeIsEmpty
from etcdpilot.model.etcd.revisions import RevisionFloor
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.copies import CopyProcess, DataCopy, Salvaged
from etcdpilot.model.reports.progress import metering
from etcdpilot.model.reports.salvaged_copies import loses_least, losses
from etcdpilot.model.reports.starts import DataReport, ListedFile, StartEvidence
from etcdpilot.model.state.restore_record import LogEnd, RestoreSource
from etcdpilot.observing import restore_source
from etcdpilot.observing.starts.data_copies import (
    copy_of_data,
    entries_of_copy,
    read_at_rest,
    report_of_copy,
    v2_keys_of_copy,
    wal_of_copy,
)
from etcdpilot.observing.starts.failed_starts import damage_of, examine, start_damage
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.restores import recovery_folder

TERMS = restore_source.Terms(of_another=True)  # it comes from the member itself

type Tell = Callable[[str], None]  # takes a line of progress


class OldCluster(Struct, frozen=True):
    """Identifies the cluster that is recovered, by its IDs in hex and the names of its voters."""

    id: str = ""
    member_ids: frozenset[str] = frozenset()
    voters: frozenset[str] = frozenset()

    def may_own(self, result: Salvage) -> bool:
        """Tell whether salvaged data may be of this cluster. In doubt, it may.

        Without the beginning of its WAL, only the member list tells whose data it is.
        """
        if result.cluster_id and self.id:
            return as_hex(result.cluster_id) == self.id
        listed = {as_hex(each.id) for each in result.members}
        return not (listed and self.member_ids) or bool(listed & self.member_ids)


@dataclass(frozen=True)
class SalvageTerms:
    """Says where the snapshots of one salvage go, and of which cluster its data must be."""

    state: StateFolder
    floor: RevisionFloor = RevisionFloor()
    old: OldCluster = OldCluster()

    def verified(self, name: str, path: Path) -> RestoreSource:
        """Verify the snapshot of a member's data in this thread, and return it as a source."""
        return restore_source.verify_source_blocking(path, f"the data of {name}", TERMS, self.floor)


@dataclass
class MemberSalvage:
    """Reads one member once. Its `best` snapshot is the result, beside what its files show."""

    name: str
    place: Driver | MemberData
    terms: SalvageTerms
    take_snapshot: Callable[[str], Awaitable[Path]] | None = None  # only if it serves
    runs: bool = False  # as far as the caller knows
    delays_commits: bool = False  # its process may have more writes than files that look complete
    # Only a rebuild in place has this. It reads twice, and knows nothing else about its members.
    earlier: EarlierReading | None = None

    best: DataCopy | None = None
    examination: asyncio.Task[tuple[str, ...]] = field(init=False)  # for damage, on its own host
    fetched: asyncio.Task[Path] = field(init=False)

    # What its files show.
    folder: Path | None = None  # their copy on this machine
    log: LogEnd | None = None  # also of unusable data; None without data
    report: DataReport | None = None
    wal: WalEntries | None = None
    v2_keys: int | None = None  # None if they were not counted
    member_id: int = 0

    # What is wrong with them.
    damage: tuple[str, ...] = ()  # why the member cannot start with its data
    is_incomplete: bool = False  # another snapshot may help, as a base for its WAL
    failure: str = ""  # why it gave no snapshot
    copy_error: HostFailed | None = None  # also if its process gave a snapshot

    @property
    def snapshot_path(self) -> Path:
        """Return the path in the recovery folder for the snapshot that its files give."""
        return (recovery_folder(self.terms.state) / f"{self.name}.db").absolute()

    def begin(self, folders: AsyncExitStack) -> tuple[asyncio.Task[object], ...]:
        """Check its data on its host and fetch it, and return the tasks that do both."""
        self.examination = asyncio.create_task(self.damage_in_place())
        self.fetched = asyncio.create_task(self.fetch(folders))
        return self.fetched, self.examination

    async def damage_in_place(self) -> tuple[str, ...]:
        """Return the damage that keeps it from starting. Unchanged files are checked once."""
        if self.earlier:
            self.earlier.forget_changed((await self.place.look()).listed)
            if self.earlier.evidence:
                return start_damage(self.earlier.evidence)
        return await damage_of(self.place.run_script, self.place.member_location())

    async def finish_examination(self) -> None:
        """Wait for the check on its host, which runs during the salvage, and note the damage."""
        self.damage = await self.examination or self.damage

    async def fetch(self, folders: AsyncExitStack) -> Path:
        """Copy its data directory to this machine, for as long as `folders` is open."""
        if self.earlier:  # the check decides whether that still holds
            await self.finish_examination()
        folder = recovery_folder(self.terms.state) / self.name
        return await folders.enter_async_context(copy_of_data(self.place, folder))

    async def read(self, tell: Tell) -> None:
        """Make a snapshot from the copy of its files, or note why that fails.

        A member that serves is also asked for a snapshot if the copy may lack writes.
        """
        name = self.name
        tell(f"copying the data of {name} and applying its log to the copy")
        self.log, is_complete = LogEnd(), False
        try:
            self.best = await self.from_copy()
            is_complete = not any(losses(self.best, {name: self.log}))
        except VolumeIsEmpty as error:  # like a host without data, it has no writes to lose
            self.log, self.failure = None, error.what
        except EtcdpilotError as error:
            self.failure = f"{error.what} {error.why}".strip()
            if isinstance(error, HostFailed):
                self.copy_error = error
            tell(f"the copied data of {name} cannot be used: {error.what}")
        if is_complete and self.folder:
            self.is_incomplete = False
            await asyncio.to_thread(shutil.rmtree, self.folder / "member/snap", ignore_errors=True)
        may_lack_writes = self.log is not None and (self.delays_commits or not is_complete)
        if self.take_snapshot and may_lack_writes:
            tell(f"taking a snapshot of {name}, which is running")
            try:
                self.keep_if_better(await self.from_snapshot(await self.take_snapshot(name)))
            except EtcdpilotError as error:
                tell(f"no snapshot from {name}: {error.what}")
        if self.earlier and self.failure and self.is_incomplete:
            self.note_if_lost()

    def note_if_lost(self) -> None:
        """Count data that gives nothing and has no WAL as a lost disk, and not as a damaged one."""
        if self.folder and not (self.folder / "member/wal").exists():
            self.log, self.is_incomplete, self.damage = None, False, ()
            if not (self.folder / "member").exists():
                self.failure = f"{self.place.member_location().data} has no data."

    def keep_if_better(self, new: DataCopy) -> bool:
        """Replace its snapshot by `new` if that loses less, and tell whether it did."""
        if self.best is not None and loses_least((self.best, new)) is not new:
            return False
        self.best, self.failure = new, ""
        return True

    def note_damage(self, of_copy: tuple[str, ...]) -> None:
        """Note the damage found in a copy, unless the member serves or has damage noted already.

        One that serves may have written while it was copied. It may even be part of a quorum that
        cannot be seen from here, so only its log can show that it is damaged.
        """
        if not (self.take_snapshot or self.damage):
            self.damage = of_copy

    async def from_snapshot(self, path: Path) -> DataCopy:
        """Verify the snapshot that its process has given."""
        with BoltFile.open(path) as database:
            progress, writes = read_progress(database), newest_writes(database)
            members = read_tables(database).members
        note = "Its files could not be used completely, so this is its snapshot."
        source = await asyncio.to_thread(self.terms.verified, self.name, path)
        data = Salvaged(source, progress.term, progress.consistent_index, note, writes=writes)
        # The SHA-256 of this snapshot is of pages that may have been damaged before.
        return self.as_copy(replace(data, are_values_checked=False, members=members), runs=True)

    async def from_copy(self) -> DataCopy:
        """Salvage the copy of its files, or raise an EtcdpilotError.

        The damage seen on its host is noted in any case.
        """
        try:
            data = await self.fetched
            return await read_at_rest(data, lambda: self.read_copy(data))
        except EtcdpilotError:
            await self.finish_examination()
            raise
        except OSError as error:  # large local files are read from the member's own disk
            self.is_incomplete = False
            await self.finish_examination()
            what = f"The data of {self.name} cannot be read."
            raise HostFailed(self.name, what, why=f"{error.strerror}.") from error

    async def read_copy(self, data: Path) -> DataCopy:
        """Salvage the copied data directory, and note its log, v2 keys and damage.

        An earlier salvage of the same files is reused.
        """
        log = self.log = await asyncio.to_thread(log_end, data / "member" / "wal")
        self.folder, self.is_incomplete = data, True
        self.report = await asyncio.to_thread(report_of_copy, data)
        self.wal = await asyncio.to_thread(wal_of_copy, data)
        self.v2_keys = await asyncio.to_thread(v2_keys_of_copy, data, self.wal)
        known = self.earlier.salvage if self.earlier else None
        try:
            result, salvaged = known or await self.salvage(self.snapshot_path, None)
        except ClusterFailed as error:
            self.note_damage((error.why.removesuffix("."),))
            raise
        if self.earlier:
            self.earlier.salvage = result, salvaged
        self.member_id = result.member_id
        self.note_damage(damage_in(data, result))
        if log.index < result.database_index or (result.wal and not result.wal.is_end_certain):
            self.log = replace(log, is_certain=False)
        return self.as_copy(salvaged, runs=await self.is_running())

    async def apply_log_to(self, base: BackupInput) -> None:
        """Apply its WAL to the snapshot `base`, and keep the result if it loses less."""
        assert self.folder is not None
        if self.earlier:
            self.earlier.salvage = None  # the new snapshot may take the place of that one
        trial = self.folder.with_name("trial.db")
        result, salvaged = await self.salvage(trial, base)
        self.member_id = result.member_id
        copy = self.as_copy(salvaged, runs=await self.is_running())
        source = replace(salvaged.source, path=str(self.snapshot_path))
        if self.keep_if_better(copy.with_snapshot(source=source)):
            rename_durably(trial, self.snapshot_path)

    async def is_running(self) -> bool:
        """Tell whether its etcd runs. For a rebuild in place, its host is asked too."""
        if self.runs or self.earlier is None:
            return self.runs
        if self.earlier.evidence:
            return bool(self.earlier.evidence.runs)
        place = self.place.member_location()
        return bool((await examine(self.place.run_script, place, with_data=False)).runs)

    async def salvage(self, out: Path, base: BackupInput | None) -> tuple[Salvage, Salvaged]:
        """Salvage its copied data into the snapshot `out`. A `base` fills the gaps.

        Raise ClusterFailed if the data gives nothing, or is not of this cluster.
        """
        from etcdpilot.libs.salvage.pipeline import salvage

        name, data, report = self.name, self.folder, self.report
        assert data is not None and report is not None
        out.unlink(missing_ok=True)
        try:
            with writing(out), metering(f"a copy of the data of {name}") as meter:
                result = await asyncio.to_thread(
                    salvage,
                    find_places(data),
                    out,
                    base=base.path if base else None,
                    wal=self.wal,
                    passes=meter.begin,
                )
        except Unsalvageable as why:
            raise ClusterFailed("Nothing can be salvaged.", why=within(data, f"{why}.")) from None
        except OSError as error:
            what = f"The copy of the data of {name} cannot be read."
            raise HostFailed("this machine", what, why=f"{error.strerror}.") from error
        if not is_unchanged(data):
            raise HostFailed(name, f"The data of {name} has changed while it was read.")
        if not self.terms.old.may_own(result):
            self.log, self.is_incomplete = LogEnd(), False
            raise ClusterFailed("It is not used.", why="It is the data of another cluster.")
        salvaged = Salvaged(
            await asyncio.to_thread(self.terms.verified, name, out),
            result.term,
            result.consistent_index,
            " ".join(result.notes),
            is_exact=result.is_consistent,
            certain=result.certain,
            doubtful=result.doubtful,
            lost=lost_revisions(result),
            base=base.name if base else "",
            are_values_checked=result.are_values_checked and not (base and base.unchecked),
            uncommitted=result.uncommitted,
            members=result.members,
        )
        await self.finish_examination()
        # Only committed writes count: those of a deposed leader were replaced by others.
        writes = () if self.damage else report.writes
        if salvaged.is_exact and not salvaged.uncommitted:
            with BoltFile.open(out) as database:
                writes = newest_writes(database)
        return result, replace(salvaged, writes=writes)

    def as_copy(self, salvaged: Salvaged, *, runs: bool) -> DataCopy:
        """Return its data with this snapshot, and the IDs, log and revision that compare it.

        These come from the member's files, but a salvage may reach further than etcd can read them.
        """
        report = self.report or DataReport()
        log = replace(report.log, last=max(report.log.last, salvaged.index))
        log = replace(log, term=max(log.term, salvaged.term))
        report = replace(report, log=log, revision=salvaged.revision, unapplied=0)
        report = replace(report, has_v2_keys=bool(self.v2_keys))
        if report.has_no_write:  # the salvage also has what was only in the WAL
            with BoltFile.open(Path(salvaged.source.path)) as database:
                tables = read_tables(database)
            report = replace(report, has_keyless_writes=tables.has_keyless_writes)
        member_id = report.member_id or (as_hex(self.member_id) if self.member_id else "")
        copy = DataCopy(self.name, report.cluster_id or self.terms.old.id, member_id)
        return replace(copy.with_files(report), process=CopyProcess(runs), snapshot=salvaged)

    def look_up(self, indexes: set[int]) -> None:
        """Add the entries at these indexes of its WAL to the log of its copy."""
        copy = self.best
        missing = indexes - copy.log.marks.keys() if copy else set()
        if not (copy and self.folder and self.report and missing):
            return
        try:
            older = entries_of_copy(self.folder, copy.member_id, missing)
        except OSError:  # as without that file, the keys decide
            return
        self.best = replace(copy, log=replace(copy.log, marks={**older.marks, **copy.log.marks}))


def lost_revisions(result: Salvage) -> tuple[tuple[int, int], ...]:
    """Return the ranges of revisions that salvaged data lacks, up to its own last revision.

    Later losses show in the comparison with the logs.
    """
    ranges = []
    for gap in result.lost:
        if gap.first <= result.revision:
            ranges.append((gap.first, min(gap.last or result.revision, result.revision)))
    return tuple(ranges)


@dataclass
class EarlierReading:
    """Caches what a repair has read from one member's data, while its files are unchanged."""

    mirror: DataMirror  # its files on this machine
    evidence: StartEvidence | None = None  # of the diagnosis
    salvage: tuple[Salvage, Salvaged] | None = None
    salvaged_files: tuple[ListedFile, ...] = ()
    snapshot: Path | None = None  # the last one that its process gave

    def forget_changed(self, files: tuple[ListedFile, ...]) -> None:
        """Drop the cached results unless they were read from exactly these files.

        The next salvage is then taken to be of these files.
        """
        evidence = self.evidence
        if evidence and not (isinstance(evidence.data, Known) and are_same(evidence.files, files)):
            self.evidence = None
        has_snapshot = self.salvage and Path(self.salvage[1].source.path).exists()
        if not (has_snapshot and are_same(self.salvaged_files, files)):
            self.salvage = None
        self.salvaged_files = files

    def forget_process(self) -> None:
        """Drop the evidence if it was gathered while the member may have run.

        Once it has stopped, more counts as damage.
        """
        if self.evidence and self.evidence.runs is not False:
            self.evidence = None
