"""Lets only one operator work at a time.

This only avoids double work. What keeps two changes of a cluster apart is the lock of that cluster.
"""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import NoReturn

from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import LEASE, KubeConflict, KubeFailed, KubeObject, KubeUnreachable
from etcdpilot.model.errors import LockLost
from etcdpilot.state.lease import LIFE_SECONDS, identity_in, renewed_spec

GIVE_UP_SECONDS = 20.0  # without a renewal; less than its life, so that we stop first
RENEW_SECONDS = 5.0
LOOK_SECONDS = 2.0


@dataclass
class Leadership:
    """`identity` is the name of the pod, so a restarted container goes on at once."""

    api: KubeApi
    namespace: str
    name: str
    identity: str
    lease: KubeObject | None = None  # as we wrote it last

    async def win(self, tell: Callable[[str], None]) -> None:
        """The age of another's Lease is measured on our own clock: that of its holder may be
        wrong."""
        seen, since, told = "", 0.0, ""
        while True:
            with suppress(KubeConflict, KubeUnreachable):
                lease = await self.api.get(LEASE, self.namespace, self.name)
                holder = identity_in(lease or {})
                if lease is not None and lease["metadata"]["resourceVersion"] != seen:
                    seen, since = lease["metadata"]["resourceVersion"], time.monotonic()
                if holder in ("", self.identity) or time.monotonic() - since > LIFE_SECONDS:
                    await self.write(lease, self.identity)
                    return
                if holder != told:
                    tell(f"waiting, because {holder} is the leader")
                    told = holder
            await asyncio.sleep(LOOK_SECONDS)

    async def keep(self) -> NoReturn:
        """Raises LockLost before another operator may have taken over."""
        try:
            async with asyncio.timeout(GIVE_UP_SECONDS) as limit:
                while True:
                    await asyncio.sleep(RENEW_SECONDS)
                    began = asyncio.get_running_loop().time()
                    if await self.renew():
                        limit.reschedule(began + GIVE_UP_SECONDS)
        except TimeoutError:
            raise self.lost(f"It could not be renewed for {GIVE_UP_SECONDS:.0f} s.") from None

    async def renew(self) -> bool:
        try:
            lease = await self.api.get(LEASE, self.namespace, self.name)
            holder = identity_in(lease or {})
            if holder not in ("", self.identity):
                self.lease = None
                raise self.lost(f"{holder} holds it now.")
            await self.write(lease, self.identity)
        except KubeFailed:
            return False
        return True

    async def resign(self) -> None:
        """Then the next operator need not wait."""
        with suppress(KubeFailed, TimeoutError):
            async with asyncio.timeout(LOOK_SECONDS):
                if self.lease is not None:
                    await self.write(self.lease, "")

    async def write(self, before: KubeObject | None, holder: str) -> None:
        lease = {
            "apiVersion": LEASE.api_version,
            "kind": LEASE.name,
            "metadata": {"namespace": self.namespace, "name": self.name},
            **(before or {}),
            "spec": renewed_spec(holder),
        }
        self.lease = await (self.api.replace(lease) if before else self.api.create(lease))

    def lost(self, why: str) -> LockLost:
        return LockLost(
            f"This operator has lost the Lease {self.namespace}/{self.name}, and stops.",
            why=why,
            remedy="Kubernetes starts it again. Interrupted changes are then finished.",
        )
