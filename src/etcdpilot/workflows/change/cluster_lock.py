"""Locks the state directory and the hosts, so that only one command changes a cluster at a time."""

import sys
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext, suppress
from dataclasses import replace

from etcdpilot.applying.host_lock import DESTROY, RECOVER, HeldLock, interrupted, locked_hosts
from etcdpilot.hosts.lock import HostLock
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import SpecError
from etcdpilot.model.reports.survivors import RECOVERIES
from etcdpilot.model.spec.abilities import LockPlace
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


def tell_on_stderr(text: str) -> None:
    print(text, file=sys.stderr)


@asynccontextmanager
async def at_work(context: ClusterContext, doing: str) -> AsyncIterator[LockedContext]:
    """Hold both locks while the block runs, for work that needs no agreement. Refused names the
    command that holds one of them."""
    with locked(context.state, doing, context.clock.now()) as held:
        async with hosts_locked(context, held) as working:
            keep_findings(working)
            yield working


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
    doing = state.command
    async with lock_of(context, doing, without) as held:
        if held.before is not None:
            then = (
                "This command continues it."
                if held.before.command == doing
                else "If its result is missing afterwards, run it again."
            )
            tell_on_stderr(
                f"An earlier command ({held.before.owner}) {interrupted(held.before)}. {then}"
            )
            # A lock of the kernel was held from this state directory, whose journal has the step.
            if context.wanted.abilities.lock is not LockPlace.KERNEL:
                context.taken_over = held.before
        context.lock, context.connection.before_change = held, held.confirm
        context.hosts.before_change = held.require
        try:
            yield with_lock(context, state)
        finally:
            context.lock, context.connection.before_change = None, None
            context.hosts.before_change = None


def lock_of(
    context: ClusterContext, doing: str, without: frozenset[str]
) -> AbstractAsyncContextManager[HeldLock]:
    owner = owner_line(doing, context.clock.now())
    match context.wanted.abilities.lock:
        case LockPlace.KERNEL:
            return lock_on_hosts(context, doing, owner, without, expires=False)
        case LockPlace.HOSTS:
            return lock_on_hosts(context, doing, owner, without, expires=True)
        case LockPlace.ETCD:
            from etcdpilot.workflows.change.key_lock import locked_cluster

            file = state_home() / "locks" / context.identity.cluster_id
            return locked_cluster(context.connection, owner, context.clock, file, tell_on_stderr)
        case LockPlace.LEASE:
            from etcdpilot.state.secret_store import RecordSecret
            from etcdpilot.workflows.change.lease_lock import LeaseLock

            store = context.state.store
            assert isinstance(store, RecordSecret)
            return nullcontext(LeaseLock(store.lease))


def lock_on_hosts(
    context: ClusterContext, doing: str, owner: str, without: frozenset[str], *, expires: bool
) -> AbstractAsyncContextManager[HeldLock]:
    identity = context.state.identity()
    voters = frozenset(dict(identity.member_ids) if identity and identity.formed else ())
    if not voters and doing in RECOVERIES:  # without records, the cluster file must do
        voters = context.wanted.names
    controller = context.state.read(CONTROLLER).line(context.identity.cluster_id)
    return locked_hosts(
        context.hosts,
        HostLock(context.wanted.name, owner, controller=controller),
        context.clock,
        without,
        voters=voters,
        expires=expires,
        way_out=way_without_hosts(context, doing),
    )


def way_without_hosts(context: ClusterContext, doing: str) -> Command:
    """The command that goes on without most hosts, and that no open operation refuses."""
    if doing == "destroy" or context.state.is_being_destroyed:
        return DESTROY
    with suppress(SpecError):  # a damaged record: the commands that depend on it report that
        if restore := begun(context.state):
            return replace(Command.recorded(restore.verb), again=True)
    return replace(Command.recorded(doing), again=True) if doing in RECOVERIES else RECOVER


def keep_findings(context: LockedContext) -> None:
    """Record what was found out so far. Only after the user has agreed."""
    context.state.keep_assumed()
    if before := context.taken_over:
        what = f"from {before.owner}, which {interrupted(before)}"
        journal_of(context).write("lock taken over", what, context.clock.now())
        context.taken_over = None
