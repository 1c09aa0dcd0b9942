"""Keeps two people from rebuilding one cluster at once. Without a quorum, etcd holds no lock."""

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime

from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.hosts.lock import ACQUIRE, RELEASE, RENEW, STALE_SECONDS, lock_state
from etcdpilot.model.errors import Busy, HostFailed, LockLost
from etcdpilot.model.state.installed import MachineAccess
from etcdpilot.model.state.locks import HeldBy, Ours
from etcdpilot.state.lock import owner_line

NAME = "repair.in-place"  # no cluster has such a name


@dataclass
class MachineLocks:
    owner: str
    held: list[MachineAccess] = field(default_factory=list)

    async def acquire(self, machine: MachineAccess) -> None:
        said = await machine.run("taking the lock", ACQUIRE, NAME, self.owner, str(STALE_SECONDS))
        if isinstance(state := lock_state(said), HeldBy):
            what = f"Another repair is working on {machine.name}: {state.holder.owner}."
            raise Busy(what, remedy="Wait until it has ended, then run this command again.")
        self.held.append(machine)

    async def confirm(self) -> None:
        """Renew the locks. A reboot ends one too, and may have started a stopped member."""
        for machine in self.held:
            said = await machine.run("renewing the lock", RENEW, NAME, self.owner, "")
            if not isinstance(lock_state(said), Ours):
                remedy = "Run the same command again: it continues from the current state."
                raise LockLost(f"The lock on {machine.name} was lost.", remedy=remedy)

    async def keep(self) -> None:
        while True:
            await asyncio.sleep(STALE_SECONDS / 4)
            with suppress(HostFailed, LockLost):  # the next step reports it
                await self.confirm()

    async def release(self) -> None:
        for machine in self.held:
            with suppress(HostFailed):  # it expires
                await machine.run("releasing the lock", RELEASE, NAME, self.owner)


@asynccontextmanager
async def machines_locked(
    machines: Iterable[MachineAccess], doing: str = "repair"
) -> AsyncIterator[MachineLocks]:
    locks = MachineLocks(owner_line(doing, datetime.now(UTC)))
    keeping = asyncio.create_task(locks.keep())
    try:
        for _, machine in sorted({each.name: each for each in machines}.items()):
            await locks.acquire(machine)
        yield locks
    finally:
        await cancel_all(keeping)
        await locks.release()
