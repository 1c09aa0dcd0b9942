"""Leases: keys that are deleted when their owner is gone."""

from __future__ import annotations

import asyncio

import grpc.aio

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api.keep_alive import KeptLease
from etcdpilot.etcd.errors import Unavailable
from etcdpilot.etcd.keys import HasLeaseId, lease_id
from etcdpilot.etcd.transport.calls import Part
from etcdpilot.etcd.transport.failures import TryFailed, error_of
from etcdpilot.etcd.transport.methods import (
    LEASE_GRANT,
    LEASE_KEEP_ALIVE,
    LEASE_LEASES,
    LEASE_REVOKE,
    LEASE_TIME_TO_LIVE,
)
from etcdpilot.model.etcd.answers import Lease, LeaseTimeToLive


def one_lease(lease: int | HasLeaseId | None, by_id: int | None) -> int:
    """The ID of the lease, which may also be passed as `lease_id=`."""
    given = [each for each in (lease, by_id) if each is not None]
    if len(given) != 1:
        raise TypeError("pass exactly one lease, or its ID")
    return lease_id(given[0])


class Leases(Part):
    """All times are in seconds. etcd raises a `ttl` that is shorter than one and a half election
    timeouts."""

    async def grant(
        self, ttl: int, *, lease_id: int = 0, timeout: float | None = None, repeat: bool = False
    ) -> Lease:
        """Return a new lease; 0 lets etcd choose the ID. Nothing renews it: see `keep`. With
        `repeat`, the request is sent again if the answer was lost. etcd may then have granted two
        leases; the unused one expires."""
        request = pb.LeaseGrantRequest(ttl=ttl, id=lease_id)
        answer = await self._calls.unary(LEASE_GRANT, request, timeout, repeat=repeat)
        return Lease(answer.id, answer.ttl)

    async def revoke(
        self,
        lease: int | HasLeaseId | None = None,
        *,
        timeout: float | None = None,
        repeat: bool = False,
        lease_id: int | None = None,
    ) -> None:
        """End a lease now, and delete its keys. Raises NotFound if it has already ended. With
        `repeat`, this may also be raised when this call itself has ended it."""
        request = pb.LeaseRevokeRequest(id=one_lease(lease, lease_id))
        await self._calls.unary(LEASE_REVOKE, request, timeout, repeat=repeat)

    async def renew_once(self, lease: int | HasLeaseId, *, timeout: float | None = None) -> int:
        """Renew a lease at one member, without a retry. Return its new time to live, or 0 if it
        has ended."""
        call = LEASE_KEEP_ALIVE.name
        try:
            async with (
                asyncio.timeout(self._calls.timeout if timeout is None else timeout),
                self._calls.stream(self._calls.current, LEASE_KEEP_ALIVE) as stream,
            ):
                await stream.write(pb.LeaseKeepAliveRequest(id=lease_id(lease)))
                answer = await stream.read()
        except TryFailed as failed:
            raise error_of(call, (failed.failure,), changes_something=False) from None
        except TimeoutError:
            raise Unavailable(call, "The renewal of a lease was not answered in time.") from None
        if answer is grpc.aio.EOF:
            raise Unavailable(call, "The member has closed the stream of renewals.")
        return max(0, int(answer.ttl))

    async def time_to_live(
        self,
        lease: int | HasLeaseId | None = None,
        *,
        keys: bool = False,
        timeout: float | None = None,
        lease_id: int | None = None,
    ) -> LeaseTimeToLive:
        """How long it still has; -1 seconds if it has ended."""
        request = pb.LeaseTimeToLiveRequest(id=one_lease(lease, lease_id), keys=keys)
        answer = await self._calls.unary(LEASE_TIME_TO_LIVE, request, timeout)
        return LeaseTimeToLive(answer.id, answer.ttl, answer.granted_ttl, tuple(answer.keys))

    async def list(self, *, timeout: float | None = None) -> tuple[int, ...]:
        """The IDs of all leases."""
        answer = await self._calls.unary(LEASE_LEASES, pb.LeaseLeasesRequest(), timeout)
        return tuple(lease.id for lease in answer.leases)

    def keep(self, ttl: int) -> KeptLease:
        """`async with client.leases.keep(10) as lease:` grants a lease, renews it while the block
        runs, and revokes it at the end. `lease.lost` is set if it could not be renewed."""
        return KeptLease(self._calls, self, ttl)
