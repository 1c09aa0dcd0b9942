"""Reads and changes the data files of all members of a rebuild. Each function can be repeated."""

from collections.abc import Mapping
from copy import replace
from dataclasses import dataclass
from pathlib import Path

from etcdpilot.applying.data_steps import stage_all
from etcdpilot.files.atomic_writes import writing
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.data_directory.member_data import (
    STAGING,
    MemberData,
    new_stamp,
)
from etcdpilot.hosts.scripts.file_stamps import are_same
from etcdpilot.libs.salvage.new_member import write_raised_snapshot
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.live_records import LiveRecords
from etcdpilot.libs.snapshot.mvcc import key_bucket
from etcdpilot.libs.snapshot.snapshot_values import KeysHash
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import EtcdpilotError, HostFailed, Refused
from etcdpilot.model.etcd.revisions import BUMP
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.disk_room import Filling, RoomDemand
from etcdpilot.model.sentences import listed
from etcdpilot.model.staged_data import DataOrigin, NewMemberData, SwapState
from etcdpilot.model.state.installed import LogSource
from etcdpilot.model.state.rebuild_record import RebuildRecord
from etcdpilot.model.state.restore_record import RestoreSource, identity_of
from etcdpilot.observing.restore_source import hash_at
from etcdpilot.planning.commands.rebuild import States, unfinished_stamp
from etcdpilot.workflows.change.machine_locks import machines_locked, volumes_locked
from etcdpilot.workflows.change.member_locations import holder_at, locate_member
from etcdpilot.workflows.change.room import RoomRequest, room_refusals
from etcdpilot.workflows.repair.rebuild.kept_files import FilesToPutBack
from etcdpilot.workflows.repair.repair_interface import RepairRun

Members = Mapping[str, MemberData]


@dataclass(frozen=True)
class NewCluster:
    """Describes the cluster that a rebuild founds: its snapshot, its revision and its members."""

    snapshot: Path
    database: Path  # a temporary place for the one that is made of it
    revision: int
    peer_urls: Mapping[str, tuple[str, ...]]  # by name; the member with the best data comes first
    former_ids: tuple[str, ...] = ()  # by which old members are recognised if they return
    left_out: tuple[tuple[str, str], ...] = ()  # their names and client URLs, for the same reason
    kept: FilesToPutBack | None = None  # instead, its only member gets these files back
    digest: str = ""  # the SHA-256 of the snapshot
    line: tuple[int, int] | None = None  # the minor release that the members have run

    def write_database(self) -> None:
        """Write `database`: the keys of the snapshot at the new revision, without history."""
        self.database.unlink(missing_ok=True)
        with writing(self.database):
            write_raised_snapshot(self.snapshot, self.database, self.revision, with_checksum=False)

    def keys_hash(self) -> KeysHash:
        """Compute the hash of keys that its members must show, from the snapshot itself."""
        live = LiveRecords(b"", ())
        with BoltFile.open(self.snapshot) as database:
            for leaf in database.leaves(key_bucket(database)):
                live.add(leaf)
            live.finish()
            return hash_at(database, live, self.revision, self.revision - 1)

    def stands_for(self, later: NewCluster) -> bool:
        """Tell whether this cluster is as good as one that was chosen from a later reading.

        It must have the same data and members, and a revision far above what that has seen.
        """
        is_same = self == replace(later, snapshot=self.snapshot, revision=self.revision)
        return is_same and self.revision > later.revision - BUMP // 2


async def look(members: Members) -> dict[str, SwapState]:
    """Read which data files each member has, and how far a rebuild has got."""
    states = await gather_all(*(member.look() for member in members.values()))
    return dict(zip(members, states, strict=True))


def are_unchanged(before: States, after: States) -> bool:
    """Tell whether the stamps of the files prove that no member's data has changed."""
    return all(
        state.files == after[name].files and are_same(state.listed, after[name].listed)
        for name, state in before.items()
    )


async def clear(members: Members, states: States) -> None:
    """Remove a rebuild's temporary files, first from the members on which it has begun.

    If only those members kept theirs, the next run would finish it without the others.
    """
    await clear_begun(members, states)
    await gather_all(*(members[name].clear() for name in states if not states[name].has_begun))


async def clear_begun(members: Members, states: States) -> None:
    await gather_all(*(members[name].clear() for name in states if states[name].has_begun))


async def remove_abandoned_files(diagnosis: Diagnosis, run: RepairRun) -> None:
    """Remove the files of a rebuild that was killed while it staged them. A failure only warns.

    All members must work. Otherwise one may be blocked, and then the others need their files. The
    claim of a pod is not listed without a helper pod, so its files stay.
    """
    evidence = diagnosis.evidence
    if run.dry_run or not all(member.works for member in diagnosis.members):
        return
    members, left = {}, {}
    for each in evidence.installed:
        members[each.name] = MemberData(each.machine.run, locate_member(each), each.safe_place)
        if STAGING in each.machine.names(each.safe_place or each.data):
            left[each.name] = members[each.name]
    if not left:
        return
    what = f"the files that an interrupted restore has staged on {listed(tuple(left))}"
    try:
        with volumes_locked(members):
            async with machines_locked(each.machine for each in evidence.installed):
                if not unfinished_stamp(states := await look(left)):
                    await clear(left, states)
                    run.user.tell(f"Removed {what}.")
    except EtcdpilotError as error:
        run.user.tell(f"Could not remove {what}. {error.what}")


@dataclass(frozen=True)
class Disks:
    """Checks the room beside the members' data. The other fields word the advice."""

    members: Members
    backup: str
    prune: Command

    async def require_room_for(self, new: NewCluster) -> None:
        """Raise Refused unless the new database fits. Without history, it may be smaller."""
        try:
            await self.require_room(new.snapshot)
        except Refused:
            try:
                new.write_database()
                await self.require_room(new.database)
            finally:
                new.database.unlink(missing_ok=True)

    async def require_room(self, database: Path) -> None:
        """Raise Refused unless each member's disk has room for a file of this size."""
        size = database.stat().st_size
        requests = [
            RoomRequest(member.run_script, member.place, RoomDemand(name, Filling.SWAP, size))
            for name, member in self.members.items()
        ]
        if refusals := await room_refusals(requests, self.backup, self.prune):
            raise refusals[0].error


async def keep_deleted_files(members: Members, kept: list[tuple[str, str]]) -> None:
    """Copy the deleted data files that members still have open, before their stop frees them.

    Add the host and the path of each copy to `kept`. Raise HostFailed if a member cannot be
    checked, or has exited meanwhile. One without a source of logs is skipped.
    """

    async def rescue(member: MemberData) -> None:
        """Do that for one member."""
        name = member.place.name
        if pid := await holder_at(member.run_script, member.place):
            path = await member.keep_open_files(pid)
            if not path:
                what = f"{name} has exited, so its deleted files are gone."
                remedy = "No member was stopped. Run this again to go on without these files."
                raise HostFailed(name, what, remedy=remedy)
            kept.append((member.place.host, path))

    with_logs = (member for member in members.values() if member.place.log != LogSource())
    await gather_all(*map(rescue, with_logs))


async def stage(
    new: NewCluster, token: str, origin: DataOrigin, disks: Disks, states: States
) -> str:
    """Write the new database and WALs beside each member's old data, and return their stamp.

    The cluster and its members get new IDs from the `token`, which keep members with old data out.
    """
    if new.kept is not None:
        return await stage_kept(new.kept, disks, states)
    stamp, (cluster_id, _) = new_stamp(), identity_of(new.peer_urls, token)
    record = RebuildRecord(cluster_id, new.former_ids, dict(new.left_out), new.revision).content
    new.write_database()
    path, size = str(new.database), new.database.stat().st_size
    source = RestoreSource(path, path, size, "", new.revision, None, has_checksum=False)
    await clear_begun(disks.members, states)
    await disks.require_room(new.database)  # it, or the disks, may have changed since the plan
    release = Version(*new.line, 0) if new.line else None
    mark = origin.as_mark(stamp)
    data = NewMemberData("", new.peer_urls, token, source, 0, mark, stamp, record, release)
    await stage_all(disks.members, {name: replace(data, name=name) for name in disks.members})
    new.database.unlink()
    return stamp


async def stage_kept(kept: FilesToPutBack, disks: Disks, states: States) -> str:
    """Copy the files of a kept copy beside the data of its member, and return their stamp."""
    (member,), stamp = disks.members.values(), new_stamp()
    await clear(disks.members, states)
    await disks.require_room(kept.snap / "db")
    await member.stage_kept(kept.snap, kept.wal, kept.member_id, kept.cluster, stamp)
    return stamp
