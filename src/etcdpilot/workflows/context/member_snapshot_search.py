"""Searches the members' hosts for the snapshots that their timers have saved, and opens one."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Collection, Iterable, Sequence
from contextlib import asynccontextmanager
from copy import replace
from functools import partial
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.backups.plain_snapshot import BackupInput, NoSnapshot, private_folder
from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.files.user_files import digest_of
from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.libs.snapshot.snapshot_values import Fault, FaultKind
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, HostFailed, SpecError
from etcdpilot.model.reports.member_snapshots import (
    MemberSnapshot,
    MemberSnapshots,
    SnapshotFolder,
    SnapshotOrigin,
)
from etcdpilot.model.spec.backup_settings import interval_of
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.installed.snapshot_timer import marker_of, read_timer, timer_unit_of
from etcdpilot.observing.starts.snapshot_directories import hashed, identified, listed
from etcdpilot.rendering.schedule import on_members, timer_unit
from etcdpilot.state.records import FORMER
from etcdpilot.state.schedules import members_were_asked
from etcdpilot.workflows.context.copy_sites import CopySite, impatient_shell, place_of

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext
    from etcdpilot.workflows.context.inventory import Inventory

HASHED_BYTES = 64 << 20  # on each host, in a search that must be quick


class SnapshotPlace(Struct, frozen=True):
    """Holds a member's folder for snapshots, unread, and the way to its host."""

    folder: SnapshotFolder
    site: CopySite


class SnapshotPlaces(Struct, frozen=True):
    """Says where the snapshots of a cluster may be. `cluster_ids` begins with the present one."""

    cluster_ids: tuple[str, ...] = ()
    places: tuple[SnapshotPlace, ...] = ()

    async def search(self, *, only_newest: bool = False) -> MemberSnapshots:
        """Ask all hosts at the same time. One that does not answer is named in the result.

        With `only_newest`, each host gives one: if it can, its newest of the present cluster.
        """

        async def search_one(place: SnapshotPlace) -> SnapshotFolder:
            try:
                async with impatient_shell(place.site) as run:
                    return await self.read_folder(run, place, only_newest=only_newest)
            except EtcdpilotError as error:
                return replace(place.folder, unread=error.summary)

        folders = await asyncio.gather(*map(search_one, self.places))
        return MemberSnapshots(self.cluster_ids, tuple(folders))

    async def read_folder(
        self, run: RunScript, place: SnapshotPlace, *, only_newest: bool
    ) -> SnapshotFolder:
        """List and identify the snapshots of one member, and hash as many as is quick."""
        folder = await listed(run, place.folder, self.neighbours(place))
        snapshots: list[MemberSnapshot] = []
        for each in folder.snapshots:
            has_present = any(x.cluster_id in self.cluster_ids[:1] for x in snapshots)
            if only_newest and has_present and each.revision is None:
                break
            snapshots.append(await identified(run, each, self.cluster_ids))
        snapshots.sort(key=lambda x: (x.cluster_id in self.cluster_ids[:1], x.order), reverse=True)
        if only_newest:
            snapshots = snapshots[:1]
        count = how_many_fit(snapshots, HASHED_BYTES)
        checked = await hashed(run, snapshots[:count])
        return replace(folder, snapshots=(*checked, *snapshots[count:]))

    def neighbours(self, place: SnapshotPlace) -> set[str]:
        """Name the other members that save their snapshots in the same directory."""
        same = (x.folder for x in self.places if x.folder.place == place.folder.place)
        return {each.member for each in same} - {place.folder.member}

    def site_of(self, snapshot: MemberSnapshot) -> CopySite:
        return next(each.site for each in self.places if each.folder.host == snapshot.host)

    async def checked(self, snapshot: MemberSnapshot) -> MemberSnapshot:
        """Let its host hash it, whatever its size. Raise HostFailed if that is not possible."""
        async with self.site_of(snapshot).shell() as run:
            for result in await hashed(run, [snapshot]):
                return result
        raise HostFailed(snapshot.host, f"{snapshot.name} was deleted meanwhile.")

    async def named(self, name: str) -> MemberSnapshot:
        """Find a snapshot by its name. The other hosts are asked only if its member's lacks it."""
        member, failures = name.rpartition("-")[0], []
        for place in sorted(self.places, key=lambda each: each.folder.member != member):
            try:
                async with impatient_shell(place.site) as run:
                    folder = await listed(run, place.folder, ())
            except HostFailed as error:
                failures.append(f"Not searched: {place.folder.place}. {error.summary}")
                continue
            for snapshot in folder.snapshots:
                if snapshot.name == name:
                    return snapshot
        no_hosts = "No host with snapshots is known. Select the cluster with -f or --host."
        raise SpecError(
            f"No member has the snapshot {name}.",
            why="\n".join(failures) if self.places else no_hosts,
            remedy=Remedy("To list all:", Command("backup list")),
        )

    @asynccontextmanager
    async def opened(self, snapshot: MemberSnapshot) -> AsyncIterator[BackupInput]:
        """Yield a copy on this machine. Raise NoSnapshot if it is not what its member has saved."""
        from etcdpilot.hosts.data_directory.copy_scripts import download

        with private_folder(snapshot.name) as folder:
            copy = folder / f"{snapshot.name}.db"
            async with self.site_of(snapshot).shell() as run:
                await download(run, snapshot.path, snapshot.size, copy)
            if await asyncio.to_thread(digest_of, copy) != snapshot.sha256:
                fault = Fault(FaultKind.CHANGED, "its SHA-256 is not the one in its checksum file")
                another = Remedy("Name another one:", Command("backup list"))
                raise NoSnapshot(f"{snapshot.name} is damaged.", fault, another)
            yield BackupInput(copy, snapshot.name, is_temporary=True)


def how_many_fit(snapshots: Sequence[MemberSnapshot], room: int) -> int:
    """Count the first snapshots that together have at most so many bytes."""
    for count, each in enumerate(snapshots):
        room -= each.size
        if room < 0:
            return count
    return len(snapshots)


def own_places(context: ClusterContext, members: Iterable[str] | None = None) -> SnapshotPlaces:
    """List the places of a cluster with a cluster file: of these `members`, or of all.

    Also without a timer, because its snapshots stay. Nothing connects to a host yet.
    """
    wanted, state = context.wanted, context.state
    if not wanted.abilities.has_timers:
        return SnapshotPlaces()
    settings, places = on_members(wanted), []
    has_timers = wanted.takes_snapshots or members_were_asked(wanted, state)
    every = interval_of(settings.schedule) if has_timers else None
    for name in sorted(wanted.names if members is None else members):
        machine, driver = wanted.machine(name), driver_of(wanted, name, context.hosts)
        unit = timer_unit(machine)
        folder = SnapshotFolder(machine.name, machine.host, settings.directory, unit, every)
        places.append(SnapshotPlace(folder, CopySite(driver.member_location(), driver.at_data)))
    present = context.identity.cluster_id
    former = (each.cluster_id for each in reversed(state.read(FORMER)))
    return SnapshotPlaces((present, *former) if present else (), tuple(places))


async def installed_places(
    installed: Sequence[InstalledMember], running_ids: Collection[str] = ()
) -> SnapshotPlaces:
    """List the places that the files on the hosts name, for a cluster without a state.

    The present cluster ID is the one that the members have. If that is not known, it is the one
    that etcdpilot has noted on their hosts. If they disagree, there is none.
    """
    reading = (asyncio.to_thread(installed_place, each) for each in installed)
    found = [each for each in await asyncio.gather(*reading) if each is not None]
    cluster_ids = set(running_ids) or {noted for _, noted in found if noted}
    places = tuple(place for place, _ in found)
    return SnapshotPlaces(tuple(cluster_ids) if len(cluster_ids) == 1 else (), places)


def installed_place(member: InstalledMember) -> tuple[SnapshotPlace, str] | None:
    """Return its place and the cluster ID that is noted there, if etcdpilot has set it up."""
    if not (unit := timer_unit_of(member)):
        return None
    site = CopySite.at(member.machine.run, place_of(member))
    try:
        timer = read_timer(member, member.machine)
        marker = marker_of(member)
    except HostFailed:
        return None  # the search for the member itself has read these files, or named the host
    if timer is not None:
        directory = timer.directory
    elif marker is not None:
        directory = f"/var/backups/etcd/{marker.cluster}"
    else:
        return None
    every = interval_of(timer.schedule) if timer and timer.schedule and timer.is_enabled else None
    folder = SnapshotFolder(member.name, member.host, directory, unit, every)
    return SnapshotPlace(folder, site), marker.cluster_id if marker else ""


async def add_member_snapshots(
    stored: Inventory,
    places: SnapshotPlaces,
    known: Collection[tuple[int, int]] = (),
    *,
    only_present: bool = False,
) -> None:
    """List the snapshots that have writes, and name the damaged ones and the silent hosts.

    One is left out if a store has its size and revision, which are `known`. With `only_present`,
    so is each that is not known to be of the present cluster, and the last of these is named.
    """
    found = await places.search()
    stored.unexamined |= {each.place: each.unread for each in found.unread}
    stored.places += [each.place for each in found.folders if each.snapshots]
    doubtful = [
        x for x in found.by_time if only_present and found.origin(x) is not SnapshotOrigin.PRESENT
    ]
    for each in doubtful[-1:]:
        stored.unexamined[each.name] = "It may be of another cluster, or from before a restore."
    for each in reversed(found.by_time):
        if each in doubtful:
            continue
        if each.is_damaged:
            stored.unexamined[each.name] = "It is damaged: its SHA-256 differs."
        elif each.revision is None:
            stored.unexamined[each.name] = "It cannot be read."
        elif each.has_writes and (each.size, each.revision) not in known:
            stored.add(each.as_copy(), partial(places.opened, each))
