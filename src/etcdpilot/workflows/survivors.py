"""Collects snapshots from the surviving members of a cluster without a quorum.

The data of each member is copied, and its log is applied to the copy. Members that run are not
stopped. They could also give a snapshot, but that lacks the last acknowledged writes: without a
majority, a member does not learn that they are committed. It is only used if the copy cannot be.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.backups.catalogue import manifest_path
from etcdpilot.backups.directory import DirectoryStore
from etcdpilot.backups.saving import save_to_store
from etcdpilot.drivers.choosing import driver_of
from etcdpilot.drivers.interface import Driver
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.hosts.wal_extent import log_end
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.tables import read_progress
from etcdpilot.model.errors import ClusterFailed, EtcdpilotError, SpecError
from etcdpilot.model.etcd.revisions import RevisionFloor
from etcdpilot.model.reports.survivors import Survivor, most_advanced
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.state.old_logs import LogEnd, OldLogs
from etcdpilot.model.state.restoring import RestoreSource
from etcdpilot.observing.clock import Clock
from etcdpilot.observing.data_copies import copy_of_data, end_of_log
from etcdpilot.observing.restoring import Terms, judge
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.restores import recovery_folder
from etcdpilot.workflows.replaying import as_snapshot

TERMS = Terms(of_another=True)  # it comes from the member itself


@dataclass
class SurvivorCollector:
    """`running` and `stopped`: names of members. `gather` yields progress; the result is in
    `found`, and in `logs` how far the log of each member goes, also if it cannot be used.

    `left_out`: members whose data must not be used. Their logs are in `logs_left_out`.
    """

    running: tuple[str, ...]
    stopped: tuple[str, ...]
    wanted: ClusterSpec
    hosts: ClusterHosts
    connection: ClusterConnection
    state: StateFolder
    clock: Clock
    floor: RevisionFloor
    left_out: tuple[str, ...] = ()
    found: list[Survivor] = field(default_factory=list)
    failed: list[str] = field(default_factory=list)
    logs: dict[str, LogEnd] = field(default_factory=dict)
    logs_left_out: dict[str, LogEnd] = field(default_factory=dict)

    async def gather(self) -> AsyncIterator[str]:
        for name in (*self.running, *self.stopped):
            yield f"copying the data of {name} and applying its log to the copy"
            survivor: Survivor | None = None
            self.logs[name] = LogEnd()
            try:
                survivor = await self.from_copy(name)
                missing = survivor.note
            except EtcdpilotError as error:
                missing = f"{error.what} {error.why}"
                yield f"the copied data of {name} cannot be used: {error.what}"
            if missing and name in self.running:
                yield f"taking a snapshot of {name}, which is running"
                try:
                    taken = await self.from_snapshot(name, missing)
                    survivor = most_advanced((taken, survivor or taken))
                except EtcdpilotError as error:
                    yield f"no snapshot from {name}: {error.what}"
            if survivor is None:
                self.failed.append(f"{name}: {missing}")
            else:
                self.found.append(survivor)
        for name in self.left_out:
            yield f"reading the log of {name}, which is left out"
            try:
                self.logs_left_out[name] = await end_of_log(
                    self.driver(name), recovery_folder(self.state) / name
                )
            except EtcdpilotError as error:
                yield f"the log of {name} cannot be read: {error.what}"

    def include(self, earlier: RestoreSource) -> None:
        """When a recovery begins again: the logs that were ahead count even if they cannot be read
        any more, and the earlier data remains a choice if its member has none now."""
        logs = earlier.old_logs
        assert logs is not None
        for name, log in logs.ahead:
            if name in self.logs and log.goes_beyond(self.logs[name]):
                self.logs[name] = log
        if logs.member not in self.logs and Path(earlier.path).exists():
            self.found.append(
                Survivor(logs.member, False, logs.used.term, logs.used.index, earlier)
            )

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

    async def from_snapshot(self, name: str, note: str) -> Survivor:
        store = DirectoryStore(self.state.backups)
        saved = await save_to_store(self.connection, name, self.wanted.name, store, self.clock)
        path = self.state.backups / saved.manifest.snapshot_name
        return await self.survivor(name, path, (0, 0), note)

    def driver(self, name: str) -> Driver:
        return driver_of(self.wanted, name, self.hosts)

    async def from_copy(self, name: str) -> Survivor:
        snapshot = recovery_folder(self.state) / f"{name}.db"
        async with copy_of_data(self.driver(name), recovery_folder(self.state) / name) as data:
            log = self.logs[name] = await asyncio.to_thread(log_end, data / "member" / "wal")
            if not (data / "member" / "snap" / "db").exists():
                raise ClusterFailed(
                    f"The database is missing in the data of {name}.",
                    why="There is no file member/snap/db.",
                )
            note, last = await as_snapshot(data, await self.etcd_of(name), snapshot)
        if not note and (not log.is_certain or last < (log.term, log.index)):
            note = f"Its write-ahead log is damaged after raft index {last[1]}."
        return await self.survivor(name, snapshot, last, note)

    async def etcd_of(self, name: str) -> Path | None:
        """The directory of a matching etcd for this machine, or None."""
        if self.wanted.abilities.runs_binaries_in_place:
            return Path(self.wanted.machine(name).paths.bin) / "etcd"
        from etcdpilot.releases.binaries import provide
        from etcdpilot.releases.local_binaries import HERE

        try:
            return await provide(self.wanted.source, str(self.wanted.version), HERE) / "etcd"
        except SpecError:
            return None

    async def survivor(self, name: str, path: Path, last: tuple[int, int], note: str) -> Survivor:
        """`last`: the term and the index of the last entry in its log; zeros if it was not
        applied."""
        source, applied = await asyncio.to_thread(
            looked_at, path, f"the data of {name}", self.floor
        )
        term, index = last if any(last) else applied
        return Survivor(name, name in self.running, term, index, source, note)


def looked_at(path: Path, name: str, floor: RevisionFloor) -> tuple[RestoreSource, tuple[int, int]]:
    """With the term and the index of the last entry that the database contains."""
    source = judge(path, name, TERMS, floor)
    with BoltFile.open(path) as database:
        progress = read_progress(database)
        return source, (progress.term, progress.consistent_index)
