"""Rebuilds a cluster in its own data directories, while its manager keeps the members stopped.

All members get their new files before the first is blocked. Until the last is blocked, an
interrupted rebuild begins again: the others may have accepted writes since. From then on it is
finished, and needs nothing but these files. The other steps work on all members in parallel.
"""

import secrets
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from etcdpilot.files.atomic_writes import writing
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.file_stamps import are_same
from etcdpilot.hosts.member_data import BLOCK_STARTS, CLEAR, SWAP, MemberData, SwapState, new_stamp
from etcdpilot.libs.identifiers import as_hex, cluster_id, member_id
from etcdpilot.libs.salvage.new_member import raft_files, write_database
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import EtcdpilotError, HostFailed, Refused
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.reports.disk_fillers import PRUNE
from etcdpilot.model.reports.disk_room import Filling, RoomDemand
from etcdpilot.model.state.installed import LogSource
from etcdpilot.model.state.rebuild_record import RebuildRecord
from etcdpilot.model.state.written_cluster import WrittenCluster
from etcdpilot.model.steps.volume_steps import ChangeVolumes, VolumeAction
from etcdpilot.observing.starts.failed_starts import examine
from etcdpilot.workflows.change.room import RoomRequest, room_refusals


class MemberSupervisor(Protocol):
    """Stops and starts members by their names. Both can be repeated."""

    async def stop(self, name: str) -> bool:
        """Stop the member, and return whether it was meant to run until now."""

    async def start(self, name: str) -> None:
        """Start the member, unless it runs already."""


@dataclass(frozen=True)
class NewCluster:
    """Describes the cluster that a rebuild founds: its snapshot, its revision and its members."""

    snapshot: Path
    database: Path  # a temporary place for the one that is made of it
    revision: int
    peer_urls: Mapping[str, tuple[str, ...]]  # by name; the member with the best data comes first
    former_ids: tuple[str, ...] | None = None  # for a record beside the data, if one is wanted
    left_out: dict[str, str] = field(default_factory=dict)


@dataclass
class Rebuild:
    """Replaces the data of all members by that of a new cluster, in a crash-safe order."""

    members: Mapping[str, MemberData]
    supervisor: MemberSupervisor
    trusts_options: bool = False  # their peer URLs count, and not those in the data
    is_one_unit: bool = False  # to stop or start one member does that to all
    foreign_urls: frozenset[str] = frozenset()  # of peers, where another cluster answers now
    stamp: str = ""  # of the new files, once all members have them
    stopped: list[str] = field(default_factory=list)
    rescued: list[tuple[str, str]] = field(default_factory=list)  # host, copy of deleted files
    written: dict[str, WrittenCluster] = field(default_factory=dict)  # what each member must show
    source: str = ""  # the backup that the user has named
    prune: Command = PRUNE  # for the kept copies beside these members

    def other_founders(self) -> tuple[str, ...]:
        """Name the members that an option `initial-cluster` lists, but this rebuild lacks."""
        names = set()
        for member in self.members.values():
            for pair in member.place.options.get("initial-cluster", "").split(","):
                names.add(pair.partition("=")[0].strip())
        return tuple(sorted(names - {"", *self.members}))

    async def look(self) -> dict[str, SwapState]:
        """Read which data files each member has on its host, and how far a rebuild has got."""
        states = await gather_all(*(member.look() for member in self.members.values()))
        return dict(zip(self.members, states, strict=True))

    async def unfinished(self) -> str:
        """Return the stamp of an interrupted rebuild that must be finished, or an empty text."""
        return unfinished_stamp(await self.look())

    async def steps(
        self, choose: Callable[[], Awaitable[NewCluster | None]]
    ) -> list[ChangeVolumes]:
        """Return the steps of the rebuild that are left, and change no member.

        An interrupted rebuild that has begun on all its members only has to be finished. Otherwise
        `choose` reads the data and asks, and there are no steps if it returns None. Raise Refused
        if a disk lacks room.
        """
        self.before = await self.look()
        self.stamp = unfinished_stamp(self.before)
        actions = [VolumeAction.BLOCK, VolumeAction.SWAP, VolumeAction.START, VolumeAction.CLEAN]
        names = tuple(name for name, each in self.before.items() if each.stamp == self.stamp)
        if not (self.stamp and all(self.before[name].has_begun for name in names)):
            new = await choose()
            if new is None:
                return []
            self.choose, self.new, names = choose, new, tuple(self.members)
            await self.require_room_for(new)
            actions = [VolumeAction.STOP, VolumeAction.STAGE, *actions]
        return [ChangeVolumes(each, names) for each in actions]

    async def require_room_for(self, new: NewCluster) -> None:
        """Raise Refused unless each member's disk has room for the new database.

        That has no history, so it may fit where its snapshot would not.
        """
        try:
            await self.require_room(new.snapshot)
        except Refused:
            try:
                with writing(new.database):
                    write_database(new.snapshot, new.database, (), new.revision)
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
        if refusals := await room_refusals(requests, self.source, self.prune):
            raise refusals[0].error

    async def take(self, action: VolumeAction) -> None:
        """Carry out one step of the rebuild on all members.

        If it fails before the first member is blocked, they start again with their old data.
        """
        if action not in (VolumeAction.STOP, VolumeAction.STAGE):
            return await self.finish(action)
        try:
            await (self.stop() if action is VolumeAction.STOP else self.stage())
        except EtcdpilotError:
            await self.call_off()
            raise

    async def call_off(self) -> None:
        """Abandon the rebuild: restart the members that it stopped, and remove the new files."""
        for name in reversed(self.stopped):
            await self.supervisor.start(name)
        await self.clear(self.before)

    async def clear(self, states: Mapping[str, SwapState]) -> None:
        """Remove the rebuild's temporary files, first from the members on which it has begun.

        If only those members kept theirs, the next run would finish it without the others.
        """
        begun = [name for name, state in states.items() if state.has_begun]
        await self.run_on(begun, "cleaning", CLEAR)
        await self.run_on([name for name in states if name not in begun], "cleaning", CLEAR)

    async def stop(self) -> None:
        """Stop all members, and choose the source again unless their files are provably unchanged.

        The best member stops last, so that empty ones found no cluster. Until then they may accept
        writes.
        """
        await self.keep_deleted_files()
        best, *others = self.units(tuple(self.new.peer_urls))
        await gather_all(*map(self.stop_member, reversed(others)))
        await self.stop_member(best)
        self.after_stop = await self.look()
        is_proven = all(
            are_same(each.listed, self.after_stop[name].listed)
            for name, each in self.before.items()
        )
        if self.after_stop != self.before or not is_proven:
            self.new = await self.choose() or self.new

    async def stop_member(self, name: str) -> None:
        """Stop one member, and note it if it ran, so that `call_off` starts it again."""
        if await self.supervisor.stop(name):
            self.stopped.append(name)

    def units(self, names: Sequence[str]) -> Sequence[str]:
        """Return the names for the supervisor: all, or only the first if it treats them as one."""
        return names[:1] if self.is_one_unit else names

    async def changed_since_stop(self) -> tuple[str, ...]:
        """Name the members whose data files have changed since they were stopped."""
        states = (await self.look()).items()
        return tuple(name for name, each in states if each.files != self.after_stop[name].files)

    async def keep_deleted_files(self) -> None:
        """Save the data of each member that runs on deleted files, before a stop would free it."""
        await gather_all(*map(self.rescue, self.members.values()))

    async def rescue(self, member: MemberData) -> None:
        """Copy the deleted data files that this member's process still has open, if it has any.

        Its stop would free them. Raise HostFailed if that cannot be checked, or the process has
        exited meanwhile. A member without a source of logs is skipped.
        """
        if member.place.log == LogSource():
            return
        evidence = await examine(member.run_script, member.place, with_data=False)
        if isinstance(evidence.log, Unknown) and not evidence.is_examined:
            what = f"It could not be checked whether {member.place.name} runs on deleted files."
            remedy = "Its stop would free them. Run this again."
            raise HostFailed(member.place.name, what, why=f"{evidence.log.why}.", remedy=remedy)
        if evidence.open_database:
            pid = int(evidence.open_database.split("/")[2])  # /proc/PID/fd/NUMBER
            kept = await member.keep_open_files(pid)
            if not kept:
                what = f"{member.place.name} has exited, so its deleted files are gone."
                remedy = "No member was stopped. Run this again to go on without these files."
                raise HostFailed(member.place.name, what, remedy=remedy)
            self.rescued.append((member.place.host, kept))

    async def stage(self) -> None:
        """Write the new cluster's database and WALs, and upload them beside each member's old data.

        The cluster and its members get new IDs, which keep members with old data out.
        """
        new, database = self.new, self.new.database
        token, stamp = secrets.token_hex(), new_stamp()
        founders = [
            StoredMember(member_id(urls, token), name, urls, (), False)
            for name, urls in new.peer_urls.items()
        ]
        new_id = as_hex(cluster_id(member.id for member in founders))
        shared = {"written": f"{new_id} {new.revision}".encode()}
        if new.former_ids is not None:
            shared["record"] = RebuildRecord(
                new_id, new.former_ids, new.left_out, new.revision
            ).content
        with writing(database):
            write_database(new.snapshot, database, founders, new.revision)
        await self.clear(self.after_stop)
        await self.require_room(database)  # the data, or the disks, may have changed since the plan
        uploads = []
        for founder in founders:
            files = raft_files(founder, founders) | {"id": b"%x" % founder.id, **shared}
            uploads.append(self.members[founder.name].stage(database, files, stamp))
        await gather_all(*uploads)
        self.stamp = stamp

    async def finish(self, action: VolumeAction) -> None:
        """Take a step after the upload: block the starts, swap the data, start, or clean up."""
        states = {
            name: state for name, state in (await self.look()).items() if state.stamp == self.stamp
        }
        waiting = [name for name, state in states.items() if not state.is_done]
        match action:
            case VolumeAction.BLOCK:
                self.written = {
                    name: state.written for name, state in states.items() if state.written
                }
                await gather_all(*map(self.supervisor.stop, self.units(waiting)))
                for name in waiting:  # in turn: after a failure, the rest can still start
                    await self.members[name].run("blocking", BLOCK_STARTS)
            case VolumeAction.SWAP:
                await self.run_on(waiting, "replacing the data in", SWAP)
            case VolumeAction.START:
                await gather_all(*map(self.supervisor.start, self.units(tuple(states))))
            case VolumeAction.CLEAN:
                await self.clear(states)

    async def run_on(self, names: Sequence[str], doing: str, script: str) -> None:
        """Run a shell script beside the data of these members, in parallel.

        `doing` words its errors.
        """
        await gather_all(*(self.members[name].run(doing, script) for name in names))


def unfinished_stamp(states: Mapping[str, SwapState]) -> str:
    """Return the stamp of the newest rebuild that has begun on any member, or an empty text."""
    return max((state.stamp for state in states.values() if state.has_begun), default="")
