"""Leases: keys that are deleted when their owner is gone."""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from typing import TYPE_CHECKING, Protocol

import grpc.aio

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.call_errors import EtcdError, Unavailable
from etcdpilot.etcd.keys import HasLeaseId, lease_id
from etcdpilot.etcd.transport.calls import (
    Calls,
    Part,
    cancel_and_wait,
    finish,
)
from etcdpilot.etcd.transport.connections import Connection
from etcdpilot.etcd.transport.failures import FailureMeaning, TryFailed, classify_failure, error_of
from etcdpilot.etcd.transport.methods import (
    LEASE_GRANT,
    LEASE_KEEP_ALIVE,
    LEASE_LEASES,
    LEASE_REVOKE,
    LEASE_TIME_TO_LIVE,
)
from etcdpilot.model.etcd.answers import Lease, LeaseTimeToLive

PAUSE = 0.1
REVOKE_SECONDS = 2.0
USED = 0.9  # part of the time to live that is used; the rest is for ending the work
LOOK_SECONDS = 1.0  # timers stand still while this machine sleeps, so look again this often
# time.monotonic stands still too. On macOS, CLOCK_MONOTONIC goes on.
CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


def now() -> float:
    """Seconds of a clock that also runs while this machine sleeps."""
    return time.clock_gettime(CLOCK)


class Grants(Protocol):
    """The methods of `Leases` that a kept lease uses."""

    async def grant(self, ttl: int, *, repeat: bool = False) -> Lease: ...
    async def revoke(
        self, lease: int, *, timeout: float | None = None, repeat: bool = False
    ) -> None: ...


class KeptLease:
    """`id` and `ttl` of the lease, and `lost`: an event that is set before etcd can let it expire.

    The time is counted from when the last answered renewal was *sent*, and ends a tenth early, so
    that a holder can stop its work before somebody else takes over. The clocks of this machine and
    of etcd must run at about the same speed, but may show different times.
    """

    def __init__(self, calls: Calls, leases: Grants, ttl: int) -> None:
        self._calls, self._leases = calls, leases
        self.id, self.ttl = 0, ttl
        self.lost = asyncio.Event()
        self.deadline = 0.0  # when it is lost unless it is renewed, by now()
        self._renewing: asyncio.Task[None] | None = None

    @property
    def over(self) -> bool:
        """Whether the lease is lost. Correct even if the event loop was too busy to set `lost`."""
        return self.lost.is_set() or now() >= self.deadline

    async def __aenter__(self) -> KeptLease:
        sent = now()
        granted = await self._leases.grant(self.ttl, repeat=True)
        self.id, self.ttl = granted.id, granted.ttl
        self.deadline = sent + self.ttl * USED
        self._renewing = self._calls.spawn(self._renew())
        return self

    async def __aexit__(self, *_: object) -> None:
        """Revoke the lease, also if the caller is cancelled meanwhile. If that fails, it
        expires."""
        await finish(self._calls.spawn(self._revoke()))

    async def _revoke(self) -> None:
        await cancel_and_wait(self._renewing)
        with suppress(EtcdError, RuntimeError):  # RuntimeError: the client was closed first
            await self._leases.revoke(self.id, timeout=REVOKE_SECONDS, repeat=True)

    async def _renew(self) -> None:
        """Renew until etcd reports that the lease is gone, or no member answers in time."""
        renewing = self._calls.spawn(self._renew_until_gone())
        try:
            while not renewing.done() and not self.over:
                rest = self.deadline - now()
                await asyncio.wait((renewing,), timeout=min(rest, LOOK_SECONDS))
        finally:
            self.lost.set()
            await cancel_and_wait(renewing)

    async def _renew_until_gone(self) -> None:
        while not await self._renew_at(self._calls.current):
            await asyncio.sleep(PAUSE)

    async def _renew_at(self, connection: Connection) -> bool:
        """Renew at this member while it answers. True if the lease is gone."""
        with suppress(EtcdError, TimeoutError):  # another member may accept the login, or answer
            try:
                if await self._renew_on_a_stream(connection):
                    return True
            except TryFailed as failed:
                if classify_failure(failed.failure) is FailureMeaning.LOG_IN:
                    await self._calls.log_in_again()
        self._calls.move_on_from(connection)
        return False

    async def _renew_on_a_stream(self, connection: Connection) -> bool:
        """True if the lease is gone, and False if the member has closed the stream."""
        async with self._calls.stream(connection, LEASE_KEEP_ALIVE) as stream:
            while True:
                sent = now()
                async with asyncio.timeout(self.ttl / 4):
                    await stream.write(pb.LeaseKeepAliveRequest(id=self.id))
                    answer = await stream.read()
                if answer is grpc.aio.EOF:
                    return False
                if answer.ttl <= 0:
                    return True
                self.deadline = sent + answer.ttl * USED
                await asyncio.sleep(answer.ttl / 3)


if not TYPE_CHECKING:

    def __getattr__(name):
        from etcdpilot.etcd.other_names import no_name

        raise no_name(__name__, name)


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
