"""The Lease of `state/lease.py` as the lock that steps confirm."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from etcdpilot.applying.host_lock import HeldLock

if TYPE_CHECKING:
    from etcdpilot.model.state.locks import Progress
    from etcdpilot.state.lease import ClusterLease


class LeaseLock(HeldLock):
    def __init__(self, lease: ClusterLease) -> None:
        self._lease, self.before = lease, lease.before

    async def confirm(self) -> None:
        await asyncio.to_thread(self._lease.confirm)

    async def require(self) -> None:
        if not self._lease.is_fresh:
            await self.confirm()

    async def begin(self, progress: Progress, *, first_start: bool = False) -> None:
        self._lease.progress = progress
        await self.confirm()

    def end(self) -> None:
        self._lease.progress = None
