"""Locks the state directory and the hosts, so that only one command changes a cluster at a time."""

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext, suppress
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.applying.host_lock import DESTROY, RECOVER, HeldLock, interrupted, locked_hosts
from etcdpilot.hosts.lock_on_host import HostLock
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import SpecError
from etcdpilot.model.reports.salvaged_copies import RECOVERIES
from etcdpilot.model.spec.abilities import LockPlace
from etcdpilot.model.state.locks import Progress
from etcdpilot.state.directory import LockedState, state_home
from etcdpilot.state.lock import locked, owner_line
from etcdpilot.state.records import CONTROLLER
from etcdpilot.state.restores import begun
from etcdpilot.workflows.context.cluster_context import (
    ClusterContext,
    LockedContext,
    journal_of,
    with_lock,
)

if TYPE_CHECKING:
    from etcdpilot.state.lease import ClusterLease


def tell_on_stderr(text: str) -> None:
    """Print a notice for the user on standard error."""
    print(text, file=sys.stderr)


@asynccontextmanager
async def at_work(context: ClusterContext, command: str) -> AsyncIterator[LockedContext]:
    """Lock the state directory and the hosts while the block runs, for work that asks no question.

    If another command holds one of the locks, Refused names it.
    """
    with locked(context.state, command, context.clock.now()) as state:
        async with hosts_locked(context, state) as locked_context:
            write_pending_records(locked_context)
            yield locked_context


@asynccontextmanager
async def hosts_locked(
    context: ClusterContext,
    state: LockedState,
    without: frozenset[str] = frozenset(),
) -> AsyncIterator[LockedContext]:
    """Hold the lock on the hosts while the block runs; the state directory is locked already.

    Every change on hosts or through etcd then first checks the lock, and raises LockLost if it is
    lost. `without`: members whose machines are gone, which do not count for the majority.
    """
    command = state.command
    async with platform_lock(context, command, without) as lock:
        if lock.before is not None:
            consequence = (
                "This command continues it."
                if lock.before.command == command
                else "If its result is missing afterwards, run it again."
            )
            tell_on_stderr(
                f"An earlier command ({lock.before.owner}) {interrupted(lock.before)}. {consequence}"
            )
            # A lock of the kernel was held from this state directory, whose journal has the step.
            if context.wanted.abilities.lock is not LockPlace.KERNEL:
                lock.taken_over = lock.before
        context.connection.before_change, context.hosts.before_change = lock.confirm, lock.require
        try:
            yield with_lock(context, state, lock)
        finally:
            context.connection.before_change = context.hosts.before_change = None


def platform_lock(
    context: ClusterContext, command: str, without: frozenset[str]
) -> AbstractAsyncContextManager[HeldLock]:
    """Return the cluster lock that fits the platform: files on hosts, a key in etcd, or a Lease."""
    owner = owner_line(command, context.clock.now())
    match context.wanted.abilities.lock:
        case LockPlace.KERNEL:
            return lock_on_hosts(context, command, owner, without, expires=False)
        case LockPlace.HOSTS:
            return lock_on_hosts(context, command, owner, without, expires=True)
        case LockPlace.ETCD:
            from etcdpilot.workflows.change.key_lock import locked_cluster

            file = state_home() / "locks" / context.identity.cluster_id
            return locked_cluster(context.connection, owner, context.clock, file, tell_on_stderr)
        case LockPlace.LEASE:
            from etcdpilot.state.secret_store import RecordSecret

            store = context.state.store
            assert isinstance(store, RecordSecret)
            return nullcontext(LeaseLock(store.lease))


def lock_on_hosts(
    context: ClusterContext, command: str, owner: str, without: frozenset[str], *, expires: bool
) -> AbstractAsyncContextManager[HeldLock]:
    """Return a context manager that holds a lock on the hosts of a majority of the voters.

    The hosts of the members in `without` do not count. A lock that `expires` ends unless it is
    renewed.
    """
    identity = context.state.identity()
    voters: frozenset[str] = frozenset()
    if identity and identity.formed:
        voters = frozenset(dict(identity.member_ids))
    if not voters and command in RECOVERIES:  # without records, the cluster file must do
        voters = context.wanted.names
    controller = context.state.read(CONTROLLER).line(context.identity.cluster_id)
    return locked_hosts(
        context.hosts,
        HostLock(context.wanted.name, owner, controller=controller),
        context.clock,
        without,
        voters=voters,
        expires=expires,
        way_out=command_without_hosts(context, command),
    )


def command_without_hosts(context: ClusterContext, command: str) -> Command:
    """Return the command to suggest when too few hosts are reachable to take the lock.

    It is the `destroy`, restore or recovery that is under way, and otherwise `recover quorum`. It
    works without those hosts, and no open operation refuses it.
    """
    if command == "destroy" or context.state.is_being_destroyed:
        return DESTROY
    with suppress(SpecError):  # a damaged record: the commands that depend on it report that
        if restore := begun(context.state):
            return replace(Command.recorded(restore.verb), again=True)
    if command in RECOVERIES:
        return replace(Command.recorded(command), again=True)
    return RECOVER


def write_pending_records(context: LockedContext, *, is_automatic: bool = False) -> None:
    """Write the records that were only kept in memory, and journal a takeover of the lock.

    Call this only after the user has agreed.
    """
    context.state.keep_assumed()
    if context.lock is not None and (last_holder := context.lock.taken_over):
        what = f"from {last_holder.owner}, which {interrupted(last_holder)}"
        journal = journal_of(context, is_automatic=is_automatic)
        journal.write("lock taken over", what, context.clock.now())
        context.lock.taken_over = None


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
