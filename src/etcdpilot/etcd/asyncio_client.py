"""`etcdpilot.Client`, the client for other programs."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Iterable
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING

from etcdpilot.etcd import core_client as core
from etcdpilot.etcd.api.kv import Kv
from etcdpilot.etcd.api.txn import SortBy
from etcdpilot.etcd.core_client import TIMEOUT_SECONDS
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.keys import queue_of
from etcdpilot.etcd.other_names import with_hints
from etcdpilot.etcd.transport.channels import Tls
from etcdpilot.etcd.transport.joined_members import JoinedMembers
from etcdpilot.libs.key_value import KeyValue

if TYPE_CHECKING:
    from etcdpilot.etcd.recipes.claims import Lock
    from etcdpilot.etcd.recipes.mirrors import Mirror


class Client(core.CoreClient, Kv):
    """A client of an etcd cluster, for asyncio:

        async with etcdpilot.Client("https://etcd-1:2379", Tls.from_files("ca.crt")) as etcd:
            await etcd.put("a", "1")

    If a member fails, the client continues with another one. It also uses members that join later.
    `timeout` is the limit for each call in seconds, including retries. A client belongs to the
    event loop that uses it first.

    An endpoint without a scheme means https if there is `tls` or a `user`, and otherwise http.

    Errors say what happened to the call. `Unavailable`: it was not carried out. `UnknownOutcome`:
    it may have been carried out. `Rejected` and its subclasses: etcd refused it.
    """

    @with_hints
    def __init__(
        self,
        endpoints: str | Endpoint | Iterable[str | Endpoint],
        tls: Tls | None = None,
        *,
        user: str | None = None,
        password: str = "",
        timeout: float = TIMEOUT_SECONDS,
    ) -> None:
        super().__init__(endpoints, tls, user=user, password=password, timeout=timeout)
        self._calls.members = JoinedMembers(self._calls)

    @with_hints
    def lock(
        self, name: str, *, ttl: int = 10, wait: float | None = None, value: str | bytes = ""
    ) -> Lock:
        """`async with client.lock("jobs/nightly") as held:` runs the block once it has the
        lock.

        If the lock cannot be kept, the block is cancelled before somebody else can have it, and
        Lost is raised. After a crash the lock is free within `ttl` seconds. `wait`: raise
        TimeoutError after this many seconds. `etcdctl lock NAME` uses the same lock. Locks are
        not reentrant."""
        from etcdpilot.etcd.recipes.claims import Lock

        return Lock(self, name, value, ttl, wait)

    @with_hints
    def lead(
        self, name: str, value: str | bytes = "", *, ttl: int = 10, wait: float | None = None
    ) -> Lock:
        """`async with client.lead("scheduler", "host-1"):` runs the block while we are the leader.

        The rest is as for `lock`. Others read `value` with `leader` and `leaders`, or with `etcdctl
        elect --listen NAME`. After Lost, the next `lead` waits through an outage.
        """
        from etcdpilot.etcd.recipes.claims import Lock

        return Lock(self, name, value, ttl, wait, is_election=True)

    async def leader(self, name: str, *, timeout: float | None = None) -> KeyValue | None:
        """The key of the leader, or of the lock's owner. None if there is none."""
        found = await self.range(
            queue_of(name), prefix=True, limit=1, sort_by=SortBy.CREATE_REVISION, timeout=timeout
        )
        return found.kvs[0] if found.kvs else None

    def leaders(self, name: str) -> AsyncGenerator[KeyValue | None]:
        """The leader's key now and after each change. None while there is no leader."""
        from etcdpilot.etcd.recipes.mirrors import follow_leader

        return follow_leader(self, name)

    def mirror(self, prefix: str) -> Mirror:
        """`async with client.mirror("config/") as config:` gives a mapping from keys to values that
        follows the cluster."""
        from etcdpilot.etcd.recipes.mirrors import Mirror

        return Mirror(self, prefix)

    def register(
        self, key: str | bytes, value: str | bytes, *, ttl: int = 10
    ) -> AbstractAsyncContextManager[None]:
        """`async with client.register("services/web/1", "10.0.0.1:80"):` keeps the key in etcd
        while the block runs. After a crash it is deleted within `ttl` seconds."""
        from etcdpilot.etcd.recipes.registration import registered

        return registered(self, key, value, ttl)

    @property
    def loop(self) -> asyncio.AbstractEventLoop | None:
        """The event loop that the client belongs to; None before it is used."""
        return self._connections.loop

    if not TYPE_CHECKING:

        @property
        def kv(self) -> Kv:
            """The client itself: older programs write `client.kv.put`."""
            return self
