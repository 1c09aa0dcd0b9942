"""Turns the data of one member into a verified snapshot, from its files or from its process."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.backups.directory import DirectoryStore
from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.plain_snapshot import BackupInput, damage_in, within
from etcdpilot.backups.save import save_to_store
from etcdpilot.drivers.interface import Driver
from etcdpilot.files.atomic_writes import writing
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.hosts.data_directory.local_copy import is_unchanged
from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.hosts.data_directory.wal_extent import log_end
from etcdpilot.libs.salvage.places import find_places
from etcdpilot.libs.salvage.results import Salvage, Unsalvageable
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.samples import (
    newest_writes,
)
from etcdpilot.libs.snapshot.tables import read_progress, read_tables
from etcdpilot.model.errors import ClusterFailed, EtcdpilotError, HostFailed
from etcdpilot.model.etcd.revisions import RevisionFloor
from etcdpilot.model.reports.copies import DataCopy, Process, Salvaged
from etcdpilot.model.reports.progress import metering
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.state.old_logs import LogEnd
from etcdpilot.model.state.restore_record import RestoreSource
from etcdpilot.observing import restore_source
from etcdpilot.observing.starts.data_copies import (
    copy_of_data,
    read_at_rest,
    report_of_copy,
    v2_keys_of_copy,
    wal_of_copy,
)
from etcdpilot.observing.starts.failed_starts import damage_of
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.restores import recovery_folder
from etcdpilot.workflows.backup.member_reading import MemberReading
from etcdpilot.workflows.backup.survivor_evidence import OldCluster, lost_revisions
from etcdpilot.workflows.context.cluster_context import ClusterContext

TERMS = restore_source.Terms(of_another=True)  # it comes from the member itself


@dataclass
class MemberSalvage:
    """Reads the `running` and `stopped` members, and notes in `readings` what their files show.

    The data of the members in `left_out` must not be used.
    """

    running: tuple[str, ...]
    stopped: tuple[str, ...]
    driver: Callable[[str], Driver | MemberData]
    state: StateFolder
    floor: RevisionFloor
    left_out: tuple[str, ...] = ()
    old: OldCluster = field(default_factory=OldCluster)
    context: ClusterContext | None = None  # for snapshots of the running members
    readings: dict[str, MemberReading] = field(init=False)  # of the running and the stopped

    def __post_init__(self) -> None:
        """Begin an empty record for each member."""
        self.readings = {name: MemberReading() for name in (*self.running, *self.stopped)}

    @property
    def damaged(self) -> set[str]:
        """Name the members that cannot start with their data."""
        return {name for name, each in self.readings.items() if each.damage}

    def snapshot_path(self, name: str) -> Path:
        """Return the path in the recovery folder for the snapshot salvaged from this member."""
        return (recovery_folder(self.state) / f"{name}.db").absolute()

    async def download_snapshot(self, name: str) -> Path:
        """Download a snapshot from a running member, and return its path."""
        context = self.context
        assert context is not None
        # It is plain. So where backups are encrypted, it must not outlast the recovery.
        encrypts = Keyring.of(context.wanted, self.state).settings.encrypt_to
        folder = recovery_folder(self.state) / ".snapshots" if encrypts else self.state.backups
        store = DirectoryStore(folder)
        saved = await save_to_store(
            context.connection, name, context.wanted.name, store, context.clock
        )
        return folder / saved.manifest.snapshot_name

    async def from_snapshot(self, name: str) -> DataCopy:
        """Take and verify a snapshot of a running member, and return it as a survivor."""
        path = await self.download_snapshot(name)
        with BoltFile.open(path) as database:
            progress, writes = read_progress(database), newest_writes(database)
        note = "Its files could not be used completely, so this is its snapshot."
        source = await self.verify(name, path)
        data = Salvaged(source, progress.term, progress.consistent_index, note, writes=writes)
        # The SHA-256 of this snapshot is of pages that may have been damaged before.
        return self.with_evidence(name, replace(data, are_values_checked=False))

    @asynccontextmanager
    async def fetching(self) -> AsyncIterator[None]:
        """Check and fetch the data of all members at once, and delete the copies afterwards.

        They are salvaged one after the other, which limits the memory.
        """
        async with AsyncExitStack() as folders:
            tasks: list[asyncio.Task[object]] = []
            for name, reading in self.readings.items():
                reading.examination = asyncio.create_task(self.damage_in_place(name))
                reading.fetch = asyncio.create_task(self.fetch(name, folders))
                tasks += (reading.fetch, reading.examination)
            try:
                yield
            finally:
                await cancel_all(*tasks)

    async def fetch(self, name: str, folders: AsyncExitStack) -> Path:
        """Copy a member's data directory to this machine, for as long as `folders` is open."""
        folder = recovery_folder(self.state) / name
        return await folders.enter_async_context(copy_of_data(self.driver(name), folder))

    async def from_copy(self, name: str) -> DataCopy:
        """Copy a member's data directory, salvage the copy, and return the result as a survivor.

        Raise an EtcdpilotError if that fails. The damage seen on its host is noted in any case.
        """
        reading = self.readings[name]
        assert reading.fetch is not None
        try:
            data = await reading.fetch
            return await read_at_rest(data, lambda: self.read_copy(name, data))
        except EtcdpilotError:
            await reading.finish_examination()
            raise
        except OSError as error:  # large local files are read from the member's own disk
            reading.is_incomplete = False
            await reading.finish_examination()
            what = f"The data of {name} cannot be read."
            raise HostFailed(name, what, why=f"{error.strerror}.") from error

    async def read_copy(self, name: str, data: Path) -> DataCopy:
        """Salvage the copied data directory of a member, and note its log, v2 keys and damage."""
        reading = self.readings[name]
        log = reading.log = await asyncio.to_thread(log_end, data / "member" / "wal")
        reading.folder, reading.is_incomplete = data, True
        reading.report = await asyncio.to_thread(report_of_copy, data)
        reading.wal = await asyncio.to_thread(wal_of_copy, data)
        reading.v2_keys = await asyncio.to_thread(v2_keys_of_copy, data, reading.wal)
        try:
            result, survivor = await self.salvaged(name, self.snapshot_path(name), None)
        except ClusterFailed as error:
            self.note_damage(name, (error.why.removesuffix("."),))
            raise
        self.note_damage(name, damage_in(data, result))
        if log.index < result.database_index or (result.wal and not result.wal.is_end_certain):
            reading.log = replace(log, is_certain=False)
        return survivor

    async def damage_in_place(self, name: str) -> tuple[str, ...]:
        """Check a member on its own host, and return the damage that keeps it from starting."""
        driver = self.driver(name)
        return await damage_of(driver.run_script, driver.member_location())

    def note_damage(self, name: str, of_copy: tuple[str, ...]) -> None:
        """Note the damage found in a copy, unless its member runs or has damage noted already.

        One that runs may have written while it was copied. It may even be part of a quorum that
        cannot be seen from here, so only its log can show that it is damaged.
        """
        if name not in self.running and name not in self.damaged:
            self.readings[name].damage = of_copy

    async def salvaged(
        self, name: str, out: Path, base: BackupInput | None
    ) -> tuple[Salvage, DataCopy]:
        """Salvage a member's copied data into the snapshot `out`; return report and survivor.

        A `base` fills the gaps. Raise ClusterFailed if the data gives nothing, or is not of this
        cluster.
        """
        from etcdpilot.libs.salvage.pipeline import salvage

        reading = self.readings[name]
        data, report = reading.folder, reading.report
        assert data is not None and report is not None
        out.unlink(missing_ok=True)
        try:
            with writing(out), metering(f"a copy of the data of {name}") as meter:
                result = await asyncio.to_thread(
                    salvage,
                    find_places(data),
                    out,
                    base=base.path if base else None,
                    wal=reading.wal,
                    passes=meter.begin,
                )
        except Unsalvageable as why:
            raise ClusterFailed("Nothing can be salvaged.", why=within(data, f"{why}.")) from None
        except OSError as error:
            what = f"The copy of the data of {name} cannot be read."
            raise HostFailed("this machine", what, why=f"{error.strerror}.") from error
        if not is_unchanged(data):
            raise HostFailed(name, f"The data of {name} has changed while it was read.")
        if not self.old.may_own(result):
            reading.log, reading.is_incomplete = LogEnd(), False
            raise ClusterFailed("It is not used.", why="It is the data of another cluster.")
        salvaged = Salvaged(
            await self.verify(name, out),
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
        )
        await reading.finish_examination()
        # Only committed writes count: those of a deposed leader were replaced by others.
        writes = () if reading.damage else report.writes
        if salvaged.is_exact and not salvaged.uncommitted:
            with BoltFile.open(out) as database:
                writes = newest_writes(database)
        return result, self.with_evidence(name, replace(salvaged, writes=writes))

    def with_evidence(self, name: str, salvaged: Salvaged) -> DataCopy:
        """Return the survivor with the IDs, log and revision by which copies are compared.

        These come from the member's files, but a salvage may reach further than etcd can read them.
        """
        reading = self.readings[name]
        report = reading.report or DataReport()
        log = replace(report.log, last=max(report.log.last, salvaged.index))
        log = replace(log, term=max(log.term, salvaged.term))
        report = replace(report, log=log, revision=salvaged.revision, unapplied=0)
        report = replace(report, has_v2_keys=bool(reading.v2_keys))
        if report.has_no_write:  # the salvage also has what was only in the WAL
            with BoltFile.open(Path(salvaged.source.path)) as database:
                tables = read_tables(database)
            report = replace(report, has_keyless_writes=tables.has_keyless_writes)
        copy = DataCopy(name, report.cluster_id or self.old.id).with_files(report)
        return replace(copy, process=Process(runs=name in self.running), snapshot=salvaged)

    async def verify(self, name: str, path: Path) -> RestoreSource:
        """Verify the snapshot of a member's data, and return it as the source of a restore."""
        return await asyncio.to_thread(self.verified, name, path)

    def verified(self, name: str, path: Path) -> RestoreSource:
        """Do that in this thread."""
        return restore_source.verify_source_blocking(path, f"the data of {name}", TERMS, self.floor)
