"""Adapts the Kubernetes Lease of `state/lease.py` to the lock that steps confirm."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from etcdpilot.applying.host_lock import HeldLock

if TYPE_CHECKING:
    from etcdpilot.model.state.locks import Progress
    from etcdpilot.state.lease import ClusterLease


class LeaseLock(HeldLock):
    """Holds the cluster lock as a Lease in Kubernetes."""

    def __init__(self, lease: ClusterLease) -> None:
        self._lease, self.before = lease, lease.before

    async def confirm(self) -> None:
        """Ask Kubernetes whether the Lease is still ours, and raise an error if it is not."""
        await asyncio.to_thread(self._lease.confirm)

    async def require(self) -> None:
        """Confirm the Lease, unless it was confirmed a moment ago."""
        if not self._lease.is_fresh:
            await self.confirm()

    async def begin(self, progress: Progress, *, first_start: bool = False) -> None:
        """Note the step that begins in the Lease, and confirm that the Lease is ours."""
        self._lease.progress = progress
        await self.confirm()

    def end(self) -> None:
        """Note in the Lease that no step is running any more."""
        self._lease.progress = None
