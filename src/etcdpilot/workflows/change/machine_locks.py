"""Keeps two people from repairing one host at once. Without a quorum, etcd holds no lock."""

import asyncio
import os
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import AbstractContextManager, asynccontextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.applying.host_lock import HeldLock
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.hosts.lock_on_host import ACQUIRE, RELEASE, RENEW, STALE_SECONDS, lock_state
from etcdpilot.model.errors import Busy, HostFailed, LockLost
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.state.installed import MachineAccess
from etcdpilot.model.state.locks import CONTINUE, HeldBy, Ours
from etcdpilot.state.directory import LockedState, StateFolder, state_home
from etcdpilot.state.lock import locked, owner_line

NAME = "repair.in-place"  # no cluster has such a name


@dataclass
class MachineLocks(HeldLock):
    """Holds a lock on each host of a repair in place. A lock expires unless it is renewed."""

    owner: str
    held: list[MachineAccess] = field(default_factory=list)

    async def acquire(self, machine: MachineAccess) -> None:
        """Take the lock on one host, or raise Busy if another repair has it."""
        output = await machine.run("taking the lock", ACQUIRE, NAME, self.owner, str(STALE_SECONDS))
        state = lock_state(output, machine.name)
        if isinstance(state, HeldBy):
            what = f"Another repair is working on {machine.name}: {state.holder.owner}."
            raise Busy(what, remedy="Wait until it has ended, then run this command again.")
        self.held.append(machine)

    async def confirm(self) -> None:
        """Renew the lock on each host, or raise LockLost if one is no longer ours.

        A reboot ends a lock too, and may have started a stopped member.
        """
        for machine in self.held:
            output = await machine.run("renewing the lock", RENEW, NAME, self.owner, "")
            if not isinstance(lock_state(output, machine.name), Ours):
                raise LockLost(f"The lock on {machine.name} was lost.", remedy=CONTINUE)

    async def keep(self) -> None:
        """Renew the locks periodically until cancelled.

        A failure is left for the next step to report.
        """
        while True:
            await asyncio.sleep(STALE_SECONDS / 4)
            with suppress(HostFailed, LockLost):  # the next step reports it
                await self.confirm()

    async def release(self) -> None:
        """Release the locks. That of an unreachable host expires by itself."""
        for machine in self.held:
            with suppress(HostFailed):  # it expires
                await machine.run("releasing the lock", RELEASE, NAME, self.owner)


@asynccontextmanager
async def machines_locked(
    machines: Iterable[MachineAccess], doing: str = "repair"
) -> AsyncIterator[MachineLocks]:
    """Hold the repair lock on all these hosts for the time of the context, and keep renewing it.

    This machine is locked only by root. Other users have only the lock in their state directory.
    """
    locks = MachineLocks(owner_line(doing, datetime.now(UTC)))
    keeping = asyncio.create_task(locks.keep())
    try:
        as_root = {each.name: each for each in machines if each.is_remote or os.geteuid() == 0}
        for _, machine in sorted(as_root.items()):
            await locks.acquire(machine)
        yield locks
    finally:
        await cancel_all(keeping)
        await locks.release()


def volumes_locked(
    members: Mapping[str, MemberData], home: Path | None = None, namespace: str = ""
) -> AbstractContextManager[LockedState]:
    """Lock the state directory on this machine that stands for the data of these members."""
    return places_locked((member.place for member in members.values()), "repair", home, namespace)


def places_locked(
    places: Iterable[MemberLocation], doing: str, home: Path | None, namespace: str
) -> AbstractContextManager[LockedState]:
    """Lock the state directory on this machine that stands for these data directories.

    It is named after the alphabetically first of their hosts, so that all commands on them take the
    same lock.
    """
    host = min(each.host or "this machine" for each in places)
    return locked(state_of_host(host, home, namespace), doing, datetime.now(UTC))


def state_of_host(host: str, home: Path | None, namespace: str) -> StateFolder:
    """Return the state directory on this machine for repairs of the data on a host, or in a pod."""
    return StateFolder((home or state_home()) / "hosts" / namespace / (host or "this machine"))
