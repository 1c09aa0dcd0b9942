"""Rebuilds a cluster in its own data directories, while its manager keeps the members stopped.

All members get their new files before the first is blocked. Until the last is blocked, an
interrupted rebuild begins again: the others may have accepted writes since. From then on it is
finished, and needs nothing but these files.
"""

from __future__ import annotations

import secrets
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from io import BytesIO
from pathlib import Path
from typing import Protocol

from etcdpilot.files.atomic_writes import writing
from etcdpilot.hosts.member_data import BLOCK_STARTS, CLEAR, SWAP, MemberData, SwapState, new_stamp
from etcdpilot.libs.identifiers import as_hex, cluster_id, member_id
from etcdpilot.libs.salvage.new_member import raft_files, write_database
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.state.written_cluster import WrittenCluster


class MemberSupervisor(Protocol):
    """Stops and starts members by their names. Both can be repeated."""

    async def stop(self, name: str) -> bool:
        """Return whether it was meant to run."""

    async def start(self, name: str) -> None: ...


@dataclass(frozen=True)
class NewCluster:
    snapshot: Path
    revision: int
    peer_urls: Mapping[str, tuple[str, ...]]  # by name; the member with the best data comes first


@dataclass(frozen=True)
class Rebuild:
    members: Mapping[str, MemberData]
    supervisor: MemberSupervisor
    trusts_options: bool = False  # their peer URLs count, and not those in the data

    def other_founders(self) -> tuple[str, ...]:
        """Name the members that only `initial-cluster` shows."""
        lists = (each.place.options.get("initial-cluster", "") for each in self.members.values())
        names = {pair.partition("=")[0].strip() for each in lists for pair in each.split(",")}
        return tuple(sorted(names - {"", *self.members}))

    async def look(self) -> dict[str, SwapState]:
        return {name: await each.look() for name, each in self.members.items()}

    async def unfinished(self) -> str:
        """Return the stamp of a rebuild that must be finished, or an empty text."""
        return max((x.stamp for x in (await self.look()).values() if x.has_begun), default="")

    async def has_blocked_all(self, stamp: str) -> bool:
        return all(x.has_begun for x in (await self.look()).values() if x.stamp == stamp)

    async def prepare(self, choose: Callable[[], Awaitable[NewCluster | None]], work: Path) -> str:
        """Stop the members, and give them their new files. Return the stamp, unless `choose`
        finds nothing to do. The best member stops last, so that empty ones found no cluster."""
        before = await self.look()
        new = await choose()
        if new is None:
            return ""
        stopped = []
        try:
            for name in reversed([*new.peer_urls]):
                if await self.supervisor.stop(name):
                    stopped.append(name)
            if await self.look() != before:
                new = await choose() or new
            return await self.stage(new, work / "db")
        except EtcdpilotError:
            for name in reversed(stopped):
                await self.supervisor.start(name)
            await self.run_on([*self.members], "cleaning", CLEAR)
            raise

    async def stage(self, new: NewCluster, database: Path) -> str:
        """The new IDs keep members with old data out."""
        token, stamp = secrets.token_hex(), new_stamp()
        founders = [
            StoredMember(member_id(urls, token), name, urls, (), False)
            for name, urls in new.peer_urls.items()
        ]
        written = f"{as_hex(cluster_id(x.id for x in founders))} {new.revision}".encode()
        with writing(database):
            write_database(new.snapshot, database, founders, new.revision)
        await self.run_on([*self.members], "cleaning", CLEAR)
        for founder in founders:
            member = self.members[founder.name]
            await member.require_room(database.stat().st_size)
            with database.open("rb") as file:
                await member.send("db", file)
            notes = {"id": b"%x" % founder.id, "written": written, "stamp": stamp.encode()}
            for name, content in (raft_files(founder, founders) | notes).items():
                await member.send(name, BytesIO(content))
        return stamp

    async def finish(self, stamp: str) -> dict[str, WrittenCluster]:
        """Return what each member must show."""
        states = {name: each for name, each in (await self.look()).items() if each.stamp == stamp}
        waiting = [name for name, each in states.items() if not each.is_done]
        for name in waiting:
            await self.supervisor.stop(name)
        await self.run_on(waiting, "blocking", BLOCK_STARTS)
        await self.run_on(waiting, "replacing the data in", SWAP)
        for name in states:
            await self.supervisor.start(name)
        await self.run_on([*states], "cleaning", CLEAR)
        return {name: each.written for name, each in states.items() if each.written}

    async def run_on(self, names: Sequence[str], doing: str, script: str) -> None:
        for name in names:
            await self.members[name].run(doing, script)
