"""Collects snapshots from the surviving members of a cluster without a quorum.

The data of each member is copied and salvaged: its WAL is applied, and damage is repaired where
that is possible. If every result lacks something, the WAL of a damaged member is also applied to
the result of another one, and to a backup. The backup with the highest revision is always compared
with the members: it may go further than all of them, or have another history.

Members that run are not stopped. They could also give a snapshot, but that lacks the last
acknowledged writes: without a majority, a member does not learn that they are committed. It is only
used if the copy is not complete.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, nullcontext, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from etcdpilot.backups.catalogue import manifest_path
from etcdpilot.backups.directory import DirectoryStore
from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.plain_snapshot import BackupInput, damage_in, require_sqlite, within
from etcdpilot.backups.save import save_to_store
from etcdpilot.backups.sealed_copies import keep_snapshot
from etcdpilot.drivers.interface import Driver
from etcdpilot.files.atomic_writes import writing
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.hosts.local_copy import is_unchanged
from etcdpilot.hosts.member_data import MemberData
from etcdpilot.hosts.wal_extent import log_end
from etcdpilot.libs.durable_files import rename_durably
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.salvage.places import find_places
from etcdpilot.libs.salvage.results import Salvage, Unsalvageable
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.samples import (
    counterparts_in,
    has_last_change,
    have_diverged,
    newest_writes,
)
from etcdpilot.libs.snapshot.tables import read_progress, read_tables
from etcdpilot.libs.wal.entries import WalEntries
from etcdpilot.model.errors import ClusterFailed, EtcdpilotError, HostFailed, VolumeIsEmpty
from etcdpilot.model.etcd.commits import may_delay_commits
from etcdpilot.model.etcd.revisions import RevisionFloor
from etcdpilot.model.losses import LossReport
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.reports.copies import CopyKind, DataCopy
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.sources import best_source
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.reports.survivors import Survivor, loses_least, losses, may_be_base
from etcdpilot.model.state.old_logs import LogEnd, OldLogs
from etcdpilot.model.state.restore_record import RestoreSource
from etcdpilot.observing import restore_source
from etcdpilot.observing.starts.data_copies import (
    copy_of_data,
    end_of_log,
    entries_of_copy,
    read_at_rest,
    report_of_copy,
    v2_keys_of_copy,
    wal_of_copy,
)
from etcdpilot.observing.starts.failed_starts import damage_of
from etcdpilot.planning.repair.source import SourceCandidates, SourceDecision
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.places import RECOVERY
from etcdpilot.state.restores import keep_fetched, recovery_folder
from etcdpilot.state.store_patience import store_patience
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.stored_copies import StoredCopies

TERMS = restore_source.Terms(of_another=True)  # it comes from the member itself
MOST_OPENED = 4  # stored copies, if the first ones do not help


@dataclass(frozen=True, slots=True)
class OldCluster:
    """The IDs are in hex. `voters`: names."""

    id: str = ""
    member_ids: frozenset[str] = frozenset()
    voters: frozenset[str] = frozenset()

    def may_own(self, result: Salvage) -> bool:
        """Without the beginning of its WAL, only the member list tells whose data it is."""
        if result.cluster_id and self.id:
            return as_hex(result.cluster_id) == self.id
        listed = {as_hex(each.id) for each in result.members}
        return not (listed and self.member_ids) or bool(listed & self.member_ids)


@dataclass
class SurvivorCollector:
    """`running` and `stopped`: names of members. `gather` yields progress; the result is in
    `found`, and in `logs` how far the log of each member goes, also if it cannot be used.

    `left_out`: members whose data must not be used. Their logs are in `logs_left_out`. `damage`:
    why members cannot start with their data. `base` is tried before the `stored` copies.
    `named`: the member that the user has chosen.
    """

    running: tuple[str, ...]
    stopped: tuple[str, ...]
    driver: Callable[[str], Driver | MemberData]
    state: StateFolder
    floor: RevisionFloor
    left_out: tuple[str, ...] = ()
    old: OldCluster = OldCluster()
    context: ClusterContext | None = None  # for snapshots of the running members
    base: BackupInput | None = None
    named: str | None = None
    find_stored: Callable[[], Awaitable[StoredCopies]] | None = None
    stored: StoredCopies = field(default_factory=StoredCopies)
    backups: list[Survivor] = field(default_factory=list)  # the stored copies that were read
    found: list[Survivor] = field(default_factory=list)
    failed: dict[str, str] = field(default_factory=dict)
    uncopied: dict[str, HostFailed] = field(default_factory=dict)  # also if it gave a snapshot
    damage: dict[str, tuple[str, ...]] = field(default_factory=dict)
    logs: dict[str, LogEnd] = field(default_factory=dict)
    logs_left_out: dict[str, LogEnd] = field(default_factory=dict)
    incomplete: dict[str, Path] = field(default_factory=dict)  # the copies that a base may help
    reports: dict[str, tuple[Path, DataReport]] = field(default_factory=dict)  # of the copies
    wals: dict[Path, WalEntries | None] = field(default_factory=dict)  # by the copies
    v2_keys: dict[str, int] = field(default_factory=dict)
    given_up: dict[Path, Survivor] = field(default_factory=dict)  # by where each will be saved
    loss: LossReport | None = None  # of the decision that is shown
    examinations: dict[str, asyncio.Task[tuple[str, ...]]] = field(default_factory=dict)
    fetches: dict[str, asyncio.Task[Path]] = field(default_factory=dict)
    copies: AsyncExitStack = field(default_factory=AsyncExitStack)

    async def gather(self) -> AsyncIterator[str]:
        require_sqlite()
        async with self.copies:
            for name in (*self.running, *self.stopped):
                async for doing in self.examine(name):
                    yield doing
            async for doing in self.fill_gaps():
                yield doing
            async for doing in self.read_stored():
                yield doing
            await asyncio.to_thread(self.compare_logs)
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
        yield f"copying the data of {name} and applying its log to the copy"
        self.logs[name] = LogEnd()
        try:
            self.found.append(survivor := await self.from_copy(name))
            is_complete = not any(losses(survivor, {name: self.logs[name]}))
        except VolumeIsEmpty as error:  # like a host without data, it has no writes to lose
            del self.logs[name]
            self.failed[name], is_complete = error.what, False
        except EtcdpilotError as error:
            self.failed[name], is_complete = f"{error.what} {error.why}".strip(), False
            self.uncopied |= {name: error} if isinstance(error, HostFailed) else {}
            yield f"the copied data of {name} cannot be used: {error.what}"
        if is_complete and name in self.incomplete:
            await asyncio.to_thread(shutil.rmtree, self.incomplete.pop(name) / "member/snap", True)
        is_running = name in self.running and name in self.logs
        if is_running and (not is_complete or self.may_have_unsaved_writes(name)):
            yield f"taking a snapshot of {name}, which is running"
            try:
                self.offer(await self.from_snapshot(name))
            except EtcdpilotError as error:
                yield f"no snapshot from {name}: {error.what}"

    def may_have_unsaved_writes(self, name: str) -> bool:
        """Tell whether its process may have more than its files, although these look complete.

        A rebuild in place has no `context`, and reads the files again after a clean stop.
        """
        if self.context is None:
            return False
        members = (*self.context.wanted.members, *self.context.wanted.former)
        return any(may_delay_commits(dict(x.options)) for x in members if x.name == name)

    def offer(self, new: Survivor) -> bool:
        """It takes the place of the earlier result of its member if it loses less."""
        earlier = [each for each in self.found if each.name == new.name]
        if loses_least((*earlier, new)) is not new:
            return False
        self.found = [*(each for each in self.found if each.name != new.name), new]
        self.failed.pop(new.name, None)
        return True

    @property
    def has_gaps(self) -> bool:
        """Whether the best result lacks something that a base could give."""
        best = best_source(self.found, self.backups)
        is_lacking = best is None or any(losses(best, self.logs, self.old.voters))
        return is_lacking and bool(self.incomplete)

    async def fill_gaps(self) -> AsyncIterator[str]:
        for other in sorted(self.found, key=lambda each: -each.index):
            base = BackupInput(Path(other.source.path), f"the data of {other.name}")
            names = (
                x for x in self.incomplete if x != other.name and may_be_base(other, self.logs[x])
            )
            async for doing in self.try_base(base, tuple(names)):
                yield doing

    async def read_stored(self) -> AsyncIterator[str]:
        """Read the stored copies of the members' lineage, until one fits and no gap is left."""
        if self.find_stored is not None:
            yield "looking for backups"
            with store_patience(waits=not self.found or self.has_gaps):
                self.stored = await self.find_stored()
        if (base := self.base) is not None:
            await self.stored.add_file(base.name, lambda: nullcontext(base))
            async for doing in self.try_base(base, tuple(self.incomplete)):
                yield doing
        member = best_source([x for x in self.found if x.name == self.named] or self.found, ())
        ranked = self.stored.ranked(member.copy.cluster_id if member else self.old.id)
        sound = member.source.revision if member and not self.has_gaps else 0
        useful = (x for x in ranked if x.kind is CopyKind.BACKUP or (x.revision or 0) > sound)
        for copy in [each for each in useful if each.name in self.stored.openers][:MOST_OPENED]:
            yield f"reading {copy.name}"
            with self.stored.examining(copy.name):
                backup = await self.opened(copy, member)
                fits = member is None or search(backup, member) is not Relation.DIFFERS
                if copy.kind is CopyKind.BACKUP:
                    file = BackupInput(Path(backup.source.path), copy.name)
                    async for doing in self.try_base(file, tuple(self.incomplete)):
                        yield doing
                self.backups.append(backup)
                if (fits or backup.source.revision <= sound) and not self.has_gaps:
                    return

    async def opened(self, copy: DataCopy, member: Survivor | None) -> Survivor:
        """Verify a stored copy, and keep it beside those of the members."""
        async with self.stored.openers[copy.name]() as file:
            terms = replace(TERMS, manifest=file.manifest, without_checksum=not file.manifest)
            source = await restore_source.judged_source(file.path, copy.name, terms, self.floor)
            recovery_folder(self.state)
            name = f"{RECOVERY}/{source.sha256}.stored"
            path = await asyncio.to_thread(keep_fetched, self.state, file.path, name)
        with BoltFile.open(path) as database:
            progress, writes = read_progress(database), newest_writes(database)
        term, index = progress.term, progress.consistent_index
        if copy.kind is CopyKind.RECORDING and member:  # each revision has taken an entry
            term, index = member.term, member.index + source.revision - member.source.revision
        source, copy = replace(source, path=str(path)), replace(copy, revision=source.revision)
        note = " ".join(file.notes)
        return Survivor(copy.name, False, term, index, source, note, copy=copy, writes=writes)

    async def try_base(self, base: BackupInput, names: tuple[str, ...]) -> AsyncIterator[str]:
        """The longest log first."""
        for name in sorted(names, key=lambda x: (-self.logs[x].term, -self.logs[x].index)):
            if not self.has_gaps:
                return
            yield f"applying the log of {name} to {base.name}"
            trial = self.incomplete[name].with_name("trial.db")
            try:
                _, survivor = await self.salvaged(name, trial, base)
            except EtcdpilotError as error:
                yield f"{base.name} does not help: {error.why or error.what}"
                continue
            place = self.place_of(name)
            if self.offer(replace(survivor, source=replace(survivor.source, path=str(place)))):
                rename_durably(trial, place)

    def compare_logs(self) -> None:
        """Look up the last committed entries of each member in the WALs of the others."""
        anchors = {at for each in self.found for at in each.copy.log.anchors}
        for at, each in enumerate(self.found):
            if each.name in self.reports and (wanted := anchors - each.copy.log.marks.keys()):
                try:
                    older = entries_of_copy(self.reports[each.name][0], each.copy.member_id, wanted)
                except OSError:  # as without that file, the keys decide
                    continue
                log = replace(each.copy.log, marks={**older.marks, **each.copy.log.marks})
                self.found[at] = replace(each, copy=replace(each.copy, log=log))

    def compare_keys(self) -> None:
        """Look for the newest writes of each copy in the others."""
        everyone = (*self.found, *self.backups)

        def with_samples(own: Survivor) -> Survivor:
            samples = {each.name: search(each, own) for each in everyone if each is not own}
            return replace(own, copy=replace(own.copy, samples=samples))

        self.found = list(map(with_samples, self.found))
        self.backups = list(map(with_samples, self.backups))

    def include(self, earlier: RestoreSource) -> None:
        """When a recovery begins again: the logs that were ahead count even if they cannot be read
        any more, and the earlier data remains a choice if its member has none now."""
        logs = earlier.old_logs
        assert logs is not None
        for name, log in logs.ahead:
            if name in self.logs and log.goes_beyond(self.logs[name]):
                self.logs[name] = log
        if logs.member not in (*self.logs, *self.stored.copies) and Path(earlier.path).exists():
            self.found.append(
                Survivor(logs.member, False, logs.used.term, logs.used.index, earlier)
            )

    def candidates(self) -> SourceCandidates:
        voters = {name: self.voters_by(name) for name in ("", *(x.name for x in self.found))}
        return SourceCandidates(
            self.found,
            self.written_logs(),
            self.backups,
            self.stored.ranked(""),
            self.logs_left_out,
            voters,
            self.v2_keys,
        )

    def voters_by(self, name: str) -> frozenset[str]:
        """Name the voters of the old cluster, as far as this member knows them."""
        return self.old.voters

    def keep_only(self, decision: SourceDecision) -> None:
        """Forget the logs of the other histories, and note where their data will be saved."""
        for each in decision.given_up:
            file = f"{each.name}-{each.source.sha256[:8]}.db".replace(" ", "-")
            self.given_up[self.state.root / "set-aside" / file] = each
        if decision.history:
            self.logs = {name: log for name, log in self.logs.items() if name in decision.history}

    def written_logs(self) -> dict[str, LogEnd]:
        """Leave out the members without a write, whose terms mean nothing."""
        empty = {each.name for each in self.found if each.copy.has_no_write}
        return {name: log for name, log in self.logs.items() if name not in empty}

    def save_given_up(self, keyring: Keyring, cluster: str) -> None:
        for path, survivor in self.given_up.items():
            if not path.exists():
                plain = Path(survivor.source.path)
                keep_snapshot(plain, path, keyring.sealing(), cluster, plain_name(survivor.name))

    def old_logs(self, cluster_id: str, chosen: Survivor) -> OldLogs:
        seen = ((name, log) for name, log in (self.logs | self.logs_left_out).items() if log.index)
        return OldLogs(cluster_id, chosen.name, LogEnd(chosen.term, chosen.index), tuple(seen))

    def discard(self) -> None:
        """Delete the copies. The data of the members is not changed."""
        for each in self.found:
            copy = Path(each.source.path)
            copy.unlink(missing_ok=True)
            manifest_path(copy).unlink(missing_ok=True)
            with suppress(OSError):  # other backups are there
                copy.parent.rmdir()
        shutil.rmtree(
            recovery_folder(self.state), ignore_errors=True
        )  # also copies that could not be used

    def place_of(self, name: str) -> Path:
        return (recovery_folder(self.state) / f"{name}.db").absolute()

    async def snapshot_of(self, name: str) -> Path:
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

    async def from_snapshot(self, name: str) -> Survivor:
        path = await self.snapshot_of(name)
        with BoltFile.open(path) as database:
            progress, writes = read_progress(database), newest_writes(database)
        note = "Its files could not be used completely, so this is its snapshot."
        source = await self.source_of(name, path)
        survivor = Survivor(name, True, progress.term, progress.consistent_index, source, note)
        return self.described(replace(survivor, writes=writes))

    async def fetched(self, name: str) -> Path:
        """Return the copy of a member's data. The first call begins to fetch those of all.

        They are salvaged one after the other, which limits the memory.
        """
        if not self.fetches:
            folders = await self.copies.enter_async_context(AsyncExitStack())
            for member in (*self.running, *self.stopped):
                self.examinations[member] = asyncio.create_task(self.damage_in_place(member))
                self.fetches[member] = asyncio.create_task(self.fetch(member, folders))
            self.copies.callback(self.fetches.clear)
            self.copies.push_async_callback(
                cancel_all, *self.fetches.values(), *self.examinations.values()
            )
        return await self.fetches[name]

    async def fetch(self, name: str, folders: AsyncExitStack) -> Path:
        folder = recovery_folder(self.state) / name
        return await folders.enter_async_context(copy_of_data(self.driver(name), folder))

    async def from_copy(self, name: str) -> Survivor:
        try:
            data = await self.fetched(name)
            return await read_at_rest(data, lambda: self.read_copy(name, data))
        except EtcdpilotError:
            await self.finish_examination(name)
            raise
        except OSError as error:  # large local files are read from the member's own disk
            self.incomplete.pop(name, None)
            await self.finish_examination(name)
            what = f"The data of {name} cannot be read."
            raise HostFailed(name, what, why=f"{error.strerror}.") from error

    async def finish_examination(self, name: str) -> None:
        """Note the damage that shows on the member's host, which is examined during the salvage."""
        if damage := await self.examinations[name]:
            self.damage[name] = damage

    async def read_copy(self, name: str, data: Path) -> Survivor:
        log = self.logs[name] = await asyncio.to_thread(log_end, data / "member" / "wal")
        self.incomplete[name] = data
        self.reports[name] = data, await asyncio.to_thread(report_of_copy, data)
        wal = self.wals[data] = await asyncio.to_thread(wal_of_copy, data)
        self.v2_keys[name] = await asyncio.to_thread(v2_keys_of_copy, data, wal)
        try:
            result, survivor = await self.salvaged(name, self.place_of(name), None)
        except ClusterFailed as error:
            self.note_damage(name, (error.why.removesuffix("."),))
            raise
        self.note_damage(name, damage_in(data, result))
        if log.index < result.database_index or (result.wal and not result.wal.is_end_certain):
            self.logs[name] = replace(log, is_certain=False)
        return survivor

    async def damage_in_place(self, name: str) -> tuple[str, ...]:
        driver = self.driver(name)
        return await damage_of(driver.run_script, driver.start_question())

    def note_damage(self, name: str, of_copy: tuple[str, ...]) -> None:
        """A member that runs may have written while it was copied. It may even be part of a quorum
        that cannot be seen from here, so only its log can show that it is damaged."""
        if of_copy and name not in self.running:
            self.damage.setdefault(name, of_copy)

    async def salvaged(
        self, name: str, out: Path, base: BackupInput | None
    ) -> tuple[Salvage, Survivor]:
        """ClusterFailed if its data gives nothing, or is not of this cluster."""
        from etcdpilot.libs.salvage.pipeline import salvage

        data = self.incomplete[name]
        out.unlink(missing_ok=True)
        try:
            with writing(out):
                result = await asyncio.to_thread(
                    salvage,
                    find_places(data),
                    out,
                    base=base.path if base else None,
                    wal=self.wals.get(data),
                )
        except Unsalvageable as why:
            raise ClusterFailed("Nothing can be salvaged.", why=within(data, f"{why}.")) from None
        except OSError as error:
            what = f"The copy of the data of {name} cannot be read."
            raise HostFailed("this machine", what, why=f"{error.strerror}.") from error
        if not is_unchanged(data):
            raise HostFailed(name, f"The data of {name} has changed while it was read.")
        if not self.old.may_own(result):
            self.logs[name] = LogEnd()
            del self.incomplete[name]
            raise ClusterFailed("It is not used.", why="It is the data of another cluster.")
        ends = (
            (each.first, min(each.last or result.revision, result.revision))
            for each in result.lost
            if each.first <= result.revision  # later ones show in the comparison with the logs
        )
        survivor = Survivor(
            name,
            name in self.running,
            result.term,
            result.consistent_index,
            await self.source_of(name, out),
            " ".join(result.notes),
            is_exact=result.is_consistent,
            certain=result.certain,
            doubtful=result.doubtful,
            lost=tuple(ends),
            base=base.name if base else "",
            are_values_checked=result.are_values_checked,
            is_committed=not result.uncommitted,
        )
        await self.finish_examination(name)
        # Only committed writes count: those of a deposed leader were replaced by others.
        writes = self.reports[name][1].writes if name not in self.damage else ()
        if survivor.is_exact and survivor.is_committed:
            with BoltFile.open(out) as database:
                writes = newest_writes(database)
        return result, self.described(replace(survivor, writes=writes))

    def described(self, survivor: Survivor) -> Survivor:
        """Add what its files show. A salvage may reach further than etcd can read them."""
        name, revision = survivor.name, survivor.source.revision
        report = self.reports[name][1] if name in self.reports else DataReport()
        log = replace(report.log, last=max(report.log.last, survivor.index))
        log = replace(log, term=max(log.term, survivor.term))
        report = replace(report, log=log, revision=revision, unapplied=0)
        report = replace(report, has_v2_keys=bool(self.v2_keys.get(name)))
        if report.has_no_write:  # the salvage also has what was only in the WAL
            with BoltFile.open(Path(survivor.source.path)) as database:
                tables = read_tables(database)
            report = replace(report, has_keyless_writes=tables.has_keyless_writes)
        copy = DataCopy(name, report.cluster_id or self.old.id).with_files(report)
        return replace(survivor, copy=copy)

    async def source_of(self, name: str, path: Path) -> RestoreSource:
        return await asyncio.to_thread(
            restore_source.judge, path, f"the data of {name}", TERMS, self.floor
        )


def search(kept: Survivor, other: Survivor) -> Relation:
    """Look for the newest writes of `other`. Data with gaps cannot show that one is missing.

    Users and roles have no revision of the keys, and recorded changes may lack their last edits.
    """
    is_stored, has_last = not kept.copy.kind.has_log, None
    if not ((other.writes or is_stored) and kept.is_exact) or kept.lost:
        return Relation.UNKNOWN
    with (
        BoltFile.open(Path(kept.source.path)) as database,
        BoltFile.open(Path(other.source.path)) as own,
    ):
        pairs = counterparts_in(database, other.writes, reads_all=is_stored)
        is_found = bool(pairs) and pairs[0][1] == other.writes[0]
        if other.is_exact and other.is_committed:
            has_last = has_last_change(database, own)
            is_found = has_last is True
        users, own_users = (max(1, read_tables(x).auth_revision) for x in (database, own))
    lacks_users = users < own_users and (is_stored or other.copy.kind is CopyKind.BACKUP)
    if have_diverged(pairs) or has_last is False or lacks_users:
        return Relation.DIFFERS
    return Relation.CONTAINS if is_found else Relation.UNKNOWN
