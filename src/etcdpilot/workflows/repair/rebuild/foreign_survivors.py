"""Finds out what the data of members that somebody else runs can still give."""

import posixpath
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from pathlib import Path

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.libs.salvage.results import Salvage
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.model.etcd.revisions import RevisionFloor
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.starts.failed_starts import examine, start_damage
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.backup.survivors import SurvivorCollector
from etcdpilot.workflows.context.inventory import Inventory
from etcdpilot.workflows.context.member_snapshots import add_member_snapshots, installed_places
from etcdpilot.workflows.context.stored_copies import add_folder
from etcdpilot.workflows.repair.rebuild.earlier_reading import EarlierReading


class ForeignSurvivors(SurvivorCollector):
    """Collects what can be salvaged from the data of members without a cluster file.

    It reads their files. Members that are `serving` can also give a snapshot.
    """

    def __init__(
        self,
        members: Mapping[str, MemberData],
        earlier: Mapping[str, EarlierReading],
        work: Path,
        serving: Sequence[str] = (),
        take_snapshot: Callable[[str], Awaitable[Path]] | None = None,
        installed: Sequence[InstalledMember] = (),
    ) -> None:
        """Prepare to read these members into the folder `work`. Nothing is read yet."""
        others = tuple(name for name in members if name not in serving)
        super().__init__(
            tuple(serving), others, members.__getitem__, StateFolder(work), RevisionFloor()
        )
        self.take_snapshot = take_snapshot
        self.data, self.find_stored = members, self.own_snapshots
        self.earlier, self.installed = earlier, installed

    async def examine(self, name: str) -> AsyncIterator[str]:
        """Read one member's data, and yield lines of progress.

        If nothing can be salvaged and there is no WAL, it counts as a lost disk, and not as a
        damaged one.
        """
        async for doing in super().examine(name):
            yield doing
        reading = self.readings[name]
        copy = reading.folder if reading.is_incomplete else None
        if reading.failure and copy and not (copy / "member/wal").exists():
            reading.log, reading.is_incomplete, reading.damage = None, False, ()
            if not (copy / "member").exists():
                reading.failure = f"{self.data[name].place.data} has no data."

    async def damage_in_place(self, name: str) -> tuple[str, ...]:
        """Return the damage found in a member's files on its host.

        The result of the diagnosis is reused if the files are unchanged.
        """
        earlier = self.earlier[name]
        earlier.forget_changed((await self.data[name].look()).listed)
        if earlier.evidence:
            return start_damage(earlier.evidence)
        return await super().damage_in_place(name)

    async def fetch(self, name: str, folders: AsyncExitStack) -> Path:
        """Copy a member's data to this machine, and return its folder.

        The member is examined first, because that decides whether an earlier reading holds.
        """
        await self.readings[name].finish_examination()
        return await super().fetch(name, folders)

    async def download_snapshot(self, name: str) -> Path:
        """Take a snapshot from a member that still serves, and return its file."""
        assert self.take_snapshot is not None
        return await self.take_snapshot(name)

    def salvage_of(self, name: str) -> Salvage | None:
        """Return the report of this member's last salvage, or None if it has had none."""
        return self.readings[name].salvage if name in self.readings else None

    def member_list(self, name: str) -> tuple[StoredMember, ...]:
        """Return the member list stored in this member's data, or none if it was not read."""
        if salvage := self.salvage_of(name):
            return salvage.members
        survivor = next((survivor for survivor in self.usable if survivor.name == name), None)
        if survivor is None:
            return ()
        with BoltFile.open(Path(survivor.salvaged.source.path)) as database:
            return read_tables(database).members

    def voters_by(self, name: str) -> frozenset[str]:
        """Name the voters of the member list that is stored in this member's data."""
        voters = (each for each in self.member_list(name) if not each.is_learner)
        return frozenset(member.name or f"{member.id:x}" for member in voters)

    async def salvaged(
        self, name: str, out: Path, base: BackupInput | None
    ) -> tuple[Salvage, DataCopy]:
        """Salvage a member's data into the snapshot `out`, and return the report and survivor.

        A backup as `base` fills the gaps. Without one, an earlier salvage of the same files is
        reused.
        """
        earlier = self.earlier[name]
        if base is None:
            salvage = earlier.salvage = earlier.salvage or await super().salvaged(name, out, None)
        else:
            earlier.salvage = None  # the new snapshot may take the place of that one
            salvage = await super().salvaged(name, out, base)
        result, survivor = salvage
        self.readings[name].salvage = result
        runs = bool(earlier.evidence.runs) if earlier.evidence else await self.is_running(name)
        return result, survivor.with_process(runs=runs)

    async def is_running(self, name: str) -> bool:
        """Ask the member's host whether its etcd runs."""
        member = self.data[name]
        evidence = await examine(member.run_script, member.place, with_data=False)
        return bool(evidence.runs)

    async def own_snapshots(self) -> Inventory:
        """List the snapshots that k3s, RKE2 or the timers of etcdpilot have saved on the hosts."""
        ids = {report.cluster_id for report in self.reports} - {""}
        stored = Inventory(tuple(sorted(ids)))
        places = await installed_places(self.installed, ids)
        await add_member_snapshots(stored, places, only_present=True)
        for member in self.data.values():
            place = member.place
            usual = place.data.endswith("/db/etcd") and f"{posixpath.dirname(place.data)}/snapshots"
            for folder in dict.fromkeys((usual, place.options.get("etcd-snapshot-dir"))):
                if folder:
                    await add_folder(stored, member.run_script, folder, place.host)
        return stored

    def entry_of(
        self, member: MemberData, stored: tuple[StoredMember, ...], *, is_alone: bool
    ) -> StoredMember | None:
        """Return a member's entry in a stored member list, found by peer URL or name, or None.

        If neither matches and the member `is_alone`, take the list's only entry, or that with the
        ID in its WAL. The WAL counts last, because it may be a copy.
        """
        place = member.place
        result = self.salvage_of(place.name)
        matches = [
            each for each in stored if place.where and set(each.peer_urls) & set(place.peer_urls)
        ]
        matches += [each for each in stored if each.name == place.name]
        if is_alone:
            matches += [
                each
                for each in stored
                if len(stored) == 1 or (result and each.id == result.member_id)
            ]
        return next(iter(matches), None)
