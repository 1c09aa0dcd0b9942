"""`etcdpilot.SyncClient`: the client for programs without asyncio.

One thread with an event loop does the work for all clients of the process. Each method has the
signature of the one that it wraps.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import sys
import threading
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterable, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, contextmanager
from typing import TYPE_CHECKING, Any, Concatenate, Self, cast

from etcdpilot.etcd.api.auth import Auth
from etcdpilot.etcd.api.leases import KeptLease, Leases
from etcdpilot.etcd.api.maintenance import Maintenance
from etcdpilot.etcd.api.member_list import ClusterService
from etcdpilot.etcd.api.watch import Watcher
from etcdpilot.etcd.asyncio_client import Client
from etcdpilot.etcd.core_client import TIMEOUT_SECONDS
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.other_names import no_attribute, with_hints
from etcdpilot.etcd.recipes.claims import CancelWhen, Held, LockClaim, lock_lost
from etcdpilot.etcd.recipes.mirrors import Mirror, RevisionMapping
from etcdpilot.etcd.transport.channels import Tls
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.etcd.answers import WatchEvent, WatchProgress


class Worker:
    """Runs coroutines in the loop of another thread, and waits for them.

    While the calling thread holds a lock, its calls end with Lost as soon as the lock is lost, and
    no others are made.
    """

    def __init__(self) -> None:
        self._held = threading.local()

    @property
    def held(self) -> list[Held]:
        """The locks of the calling thread."""
        if not hasattr(self._held, "locks"):
            self._held.locks = []
        return cast("list[Held]", self._held.locks)

    def run[Result](self, work: Coroutine[Any, Any, Result]) -> Result:
        for held in tuple(self.held):
            if held.lost and held in self.held:
                work.close()
                raise lock_lost(held.name)
            work = _while_held(held, self.held, work)
        future = asyncio.run_coroutine_threadsafe(work, shared_loop(os.getpid()))
        try:
            return future.result()
        finally:
            future.cancel()  # only has an effect if an exception such as KeyboardInterrupt ended the wait

    def end(self, work: Coroutine[Any, Any, None]) -> None:
        """Run even if this thread has lost a lock, for example to release it."""
        if sys.is_finalizing():  # Python has already stopped the loop's thread
            work.close()
            return
        loop = shared_loop(os.getpid())
        future = asyncio.run_coroutine_threadsafe(work, loop)
        # The garbage collector may call this in the loop's own thread, which must not wait for
        # itself.
        if asyncio._get_running_loop() is not loop:
            future.result()

    def iterate[Result](self, answers: AsyncGenerator[Result]) -> Iterator[Result]:
        try:
            while True:
                try:
                    yield self.run(anext(answers))
                except StopAsyncIteration:
                    return
        finally:
            self.end(answers.aclose())

    @contextmanager
    def entered[Result](self, manager: AbstractAsyncContextManager[Result]) -> Iterator[Result]:
        value = self.run(_call(manager.__aenter__))
        try:
            yield value
        finally:
            self.end(_call(manager.__aexit__, None, None, None))


loops: dict[int, asyncio.AbstractEventLoop] = {}  # by process


def shared_loop(process: int) -> asyncio.AbstractEventLoop:
    """The event loop of this process. A fork needs another one, because it copies no threads."""
    if process not in loops:
        loop = asyncio.new_event_loop()
        if loops.setdefault(process, loop) is loop:
            threading.Thread(target=loop.run_forever, name="etcdpilot", daemon=True).start()
        else:  # another thread was faster
            loop.close()
    return loops[process]


async def _call(method: Callable[..., Any], *arguments: Any) -> Any:
    return await method(*arguments)


async def _while_held[Result](
    held: Held, locks: list[Held], work: Coroutine[Any, Any, Result]
) -> Result:
    """Another thread may release the lock meanwhile, and take it from `locks`. That is no loss."""
    try:
        async with CancelWhen(held._kept.lost, unless=lambda: held not in locks):
            return await work
    except TimeoutError:
        if held.lost and held in locks:
            raise lock_lost(held.name) from None
        raise


def _sync[Wrapped, **P, Result](
    method: Callable[Concatenate[Wrapped, P], Coroutine[Any, Any, Result]],
) -> Callable[Concatenate[Any, P], Result]:
    """Turn a method of the asyncio client into one that waits for its result."""

    @functools.wraps(method)
    def call(self: Any, /, *arguments: P.args, **named: P.kwargs) -> Result:
        result: Result = self._worker.run(method(self._wrapped, *arguments, **named))
        return result

    return call


class SyncPart:
    """A part of the client, such as `client.leases`."""

    def __init__(self, worker: Worker, wrapped: Any) -> None:
        self._worker, self._wrapped = worker, wrapped

    if not TYPE_CHECKING:

        def __getattr__(self, name):
            raise no_attribute(self, name)


class SyncLeases(SyncPart):
    """Leases: keys that are deleted when their owner is gone."""

    grant = _sync(Leases.grant)
    revoke = _sync(Leases.revoke)
    renew_once = _sync(Leases.renew_once)
    time_to_live = _sync(Leases.time_to_live)
    list = _sync(Leases.list)

    def keep(self, ttl: int) -> AbstractContextManager[KeptLease]:
        """`with client.leases.keep(10) as lease:` grants a lease, renews it while the block runs,
        and revokes it at the end."""
        return self._worker.entered(self._wrapped.keep(ttl))


class SyncCluster(SyncPart):
    """The members: list, add, promote, update, remove."""

    list = _sync(ClusterService.list)
    add = _sync(ClusterService.add)
    add_learner = _sync(ClusterService.add_learner)
    promote = _sync(ClusterService.promote)
    update = _sync(ClusterService.update)
    remove = _sync(ClusterService.remove)


class SyncAuth(SyncPart):
    """etcd's own users, roles and permissions."""

    enable = _sync(Auth.enable)
    disable = _sync(Auth.disable)
    status = _sync(Auth.status)
    add_user = _sync(Auth.add_user)
    roles_of = _sync(Auth.roles_of)
    users = _sync(Auth.users)
    delete_user = _sync(Auth.delete_user)
    change_password = _sync(Auth.change_password)
    check_password = _sync(Auth.check_password)
    grant_role = _sync(Auth.grant_role)
    revoke_role = _sync(Auth.revoke_role)
    add_role = _sync(Auth.add_role)
    permissions_of = _sync(Auth.permissions_of)
    roles = _sync(Auth.roles)
    delete_role = _sync(Auth.delete_role)
    permit = _sync(Auth.permit)
    forbid = _sync(Auth.forbid)


class SyncMaintenance(SyncPart):
    """Status, alarms, defragmentation and the like; most of it for `client.at(ENDPOINT)`."""

    status = _sync(Maintenance.status)
    alarms = _sync(Maintenance.alarms)
    activate_alarm = _sync(Maintenance.activate_alarm)
    disarm = _sync(Maintenance.disarm)
    defragment = _sync(Maintenance.defragment)
    hash = _sync(Maintenance.hash)
    hash_of_keys = _sync(Maintenance.hash_of_keys)
    move_leader = _sync(Maintenance.move_leader)
    validate_downgrade = _sync(Maintenance.validate_downgrade)
    enable_downgrade = _sync(Maintenance.enable_downgrade)
    cancel_downgrade = _sync(Maintenance.cancel_downgrade)

    def snapshot(self) -> Iterator[bytes]:
        """The member's database in chunks of bytes."""
        return self._worker.iterate(self._wrapped.snapshot().__aiter__())


class SyncWatcher[Item: WatchEvent | WatchProgress]:
    """`with client.watch("a", prefix=True) as events: for event in events: ...`

    Delivers every event once, even if members fail. `close` ends the loop that reads the events,
    also from another thread.
    """

    def __init__(self, worker: Worker, watcher: Watcher[Item]) -> None:
        self._worker, self._watcher = worker, watcher

    @property
    def trouble(self) -> str:
        """Why the watch has no member at the moment; empty while one sends events."""
        return self._watcher.trouble

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Item:
        if self._watcher.received:
            return self._watcher.received.popleft()
        found = self.next()
        if found is None:
            raise StopIteration
        return found

    def next(self, timeout: float | None = None) -> Item | None:
        """The next event, or None if the watch is closed. Raises TimeoutError after `timeout`
        seconds."""

        async def ask() -> Item | None:
            async with asyncio.timeout(timeout):
                return await anext(self._watcher, None)

        return self._worker.run(ask())

    def revisions(self) -> Iterator[tuple[WatchEvent, ...]]:
        """All events of one revision at a time, such as those of a transaction."""
        return self._worker.iterate(self._watcher.revisions())

    def close(self) -> None:
        self._worker.end(self._watcher.aclose())

    def __enter__(self) -> Self:
        self._worker.run(self._watcher.__aenter__())
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class SyncMirror(RevisionMapping):
    """A mapping from keys to values that follows the cluster."""

    def __init__(self, worker: Worker, mirror: Mirror) -> None:
        self._worker, self._mirror = worker, mirror
        self._copy = mirror._copy

    def __getitem__(self, key: str | bytes) -> bytes:
        return self._mirror[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self._mirror)

    def __len__(self) -> int:
        return len(self._mirror)

    def __repr__(self) -> str:
        return repr(self._mirror)

    @property
    def revision(self) -> int:
        """The store's revision at the last change."""
        return self._mirror.revision

    @property
    def trouble(self) -> str:
        """Why it may be out of date; empty while a member sends changes."""
        return self._mirror.trouble

    def changed(self, after: int | None = None, *, timeout: float | None = None) -> int:
        """Wait for a change and return its revision. Returns at once if something has changed since
        the last call, or after the revision `after`. Raises TimeoutError after `timeout`
        seconds."""

        async def wait() -> int:
            async with asyncio.timeout(timeout):
                return await self._mirror.changed(after)

        return self._worker.run(wait())


class SyncLock(contextlib._GeneratorContextManager[Held]):
    """Is what `contextmanager` makes, with a hint for `acquire` and `release`."""

    def __getattr__(self, name: str) -> object:
        raise no_attribute(self, name)


class SyncClient(SyncPart):
    """A client of an etcd cluster, for programs without asyncio:

        with etcdpilot.SyncClient("https://etcd-1:2379", Tls.from_files("ca.crt")) as etcd:
            etcd.put("a", "1")

    It has the methods of `etcdpilot.Client`, and several threads may use it at once.
    """

    _wrapped: Client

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
        client = Client(endpoints, tls, user=user, password=password, timeout=timeout)
        self._assemble(Worker(), client)

    def _assemble(self, worker: Worker, client: Client) -> None:
        super().__init__(worker, client)
        self.leases = SyncLeases(worker, client.leases)
        self.cluster = SyncCluster(worker, client.cluster)
        self.auth = SyncAuth(worker, client.auth)
        self.maintenance = SyncMaintenance(worker, client.maintenance)

    get = _sync(Client.get)
    range = _sync(Client.range)
    put = _sync(Client.put)
    create = _sync(Client.create)
    replace = _sync(Client.replace)
    delete = _sync(Client.delete)
    txn = _sync(Client.txn)
    compact = _sync(Client.compact)
    leader = _sync(Client.leader)

    def scan(
        self,
        key: str | bytes = b"",
        *,
        range_end: str | bytes = b"",
        revision: int = 0,
        keys_only: bool = False,
        timeout: float | None = None,
    ) -> Iterator[KeyValue]:
        """Every key that begins with `key`, or all keys from `key` to `range_end`, at one
        revision."""
        pages = self._wrapped.pages(
            key, range_end=range_end, revision=revision, keys_only=keys_only, timeout=timeout
        )
        for page in self._worker.iterate(pages):
            yield from page

    def watch(
        self,
        key: str | bytes,
        *,
        prefix: bool = False,
        range_end: str | bytes = b"",
        start_revision: int = 0,
        previous: bool = False,
        puts: bool = True,
        deletes: bool = True,
    ) -> SyncWatcher[WatchEvent]:
        """Every change of a key, or of all keys that begin with it (`prefix`), exactly once. Starts
        at `start_revision`, or now if it is 0. `previous` adds the key's previous value."""
        watcher = self._wrapped.watch(
            key,
            prefix=prefix,
            range_end=range_end,
            start_revision=start_revision,
            previous=previous,
            puts=puts,
            deletes=deletes,
        )
        return SyncWatcher(self._worker, watcher)

    @with_hints
    def lock(
        self, name: str, *, ttl: int = 10, wait: float | None = None, value: str | bytes = ""
    ) -> AbstractContextManager[Held]:
        """`with client.lock("jobs/nightly") as held:` runs the block once it has the
        lock.

        Python cannot stop a thread. If the lock cannot be kept, `held.lost` becomes true, and the
        thread's calls of this client, and the end of the block, raise Lost. Long work without calls
        must look at `held.lost`. The rest is as for `Client.lock`.
        """
        return SyncLock(self._hold, (name, value, ttl, wait), {})  # type: ignore[arg-type]

    def _hold(
        self, name: str, value: str | bytes, ttl: int, wait: float | None, is_election: bool = False
    ) -> Iterator[Held]:
        claim = LockClaim(self._wrapped, name, value, ttl, is_election)
        held = self._worker.run(claim.acquire(wait))
        locks = self._worker.held  # the block may end in another thread
        locks.append(held)
        try:
            yield held
            if held.lost:
                raise lock_lost(name)
        finally:
            locks.remove(held)
            self._worker.end(claim.release())

    @with_hints
    def lead(
        self, name: str, value: str | bytes = "", *, ttl: int = 10, wait: float | None = None
    ) -> AbstractContextManager[Held]:
        """`with client.lead("scheduler", "host-1"):` runs the block while we are the leader. The
        rest is as for `lock`. After Lost, the next `lead` waits through an outage."""
        return SyncLock(self._hold, (name, value, ttl, wait, True), {})  # type: ignore[arg-type]

    def leaders(self, name: str) -> Iterator[KeyValue | None]:
        """The leader's key now and after each change. None while there is no leader."""
        return self._worker.iterate(self._wrapped.leaders(name))

    @contextmanager
    def mirror(self, prefix: str) -> Iterator[SyncMirror]:
        """`with client.mirror("config/") as config:` gives a mapping from keys to values that
        follows the cluster."""
        with self._worker.entered(self._wrapped.mirror(prefix)) as mirror:
            yield SyncMirror(self._worker, mirror)

    def register(
        self, key: str | bytes, value: str | bytes, *, ttl: int = 10
    ) -> AbstractContextManager[None]:
        """`with client.register("services/web/1", "10.0.0.1:80"):` keeps the key in etcd while the
        block runs."""
        return self._worker.entered(self._wrapped.register(key, value, ttl=ttl))

    @property
    def endpoints(self) -> tuple[Endpoint, ...]:
        """The endpoints in use."""
        return self._wrapped.endpoints

    def at(self, endpoint: str | Endpoint) -> SyncClient:
        """A client whose calls go to this member only."""
        found = object.__new__(SyncClient)
        found._assemble(self._worker, self._wrapped.at(endpoint))
        return found

    def close(self) -> None:
        """Close every connection. Calls that still wait for an answer are cancelled."""
        self._worker.end(self._wrapped.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
