"""Locks the state directory and the hosts, so that only one command changes a cluster at a time."""

from __future__ import annotations

import sys
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager

from etcdpilot.applying.locking import HeldLock, interrupted, locked_hosts
from etcdpilot.hosts.lock import Lock
from etcdpilot.model.cluster import HostKind
from etcdpilot.model.locks import Holder
from etcdpilot.state.controller import read_controller
from etcdpilot.state.directory import state_home
from etcdpilot.state.lock import locked, owner_line
from etcdpilot.workflows.opening import ClusterContext, journal_of


def tell_on_stderr(text: str) -> None:
    print(text, file=sys.stderr)


@asynccontextmanager
async def at_work(
    context: ClusterContext, doing: str, without: frozenset[str] = frozenset()
) -> AsyncIterator[None]:
    """Hold both locks while the block runs. Refused names the command that holds one of them."""
    with locked(context.state, doing, context.clock.now()):
        async with hosts_locked(context, doing, without):
            yield


@asynccontextmanager
async def hosts_locked(
    context: ClusterContext,
    doing: str,
    without: frozenset[str] = frozenset(),
) -> AsyncIterator[None]:
    """Hold the lock on the hosts while the block runs; the state directory is locked already.

    Every change on hosts or through etcd then first checks the lock, and raises LockLost if it is
    lost. `without`: members whose machines are gone, which do not count for the majority.
    """
    expires = context.wanted.kind is not HostKind.LOCAL
    async with lock_of(context, doing, without, expires=expires) as held:
        if held.before is not None:
            then = (
                "This command continues it."
                if held.before.command == doing
                else "If its result is missing afterwards, run it again."
            )
            tell_on_stderr(
                f"An earlier command ({held.before.owner}) {interrupted(held.before)}. {then}"
            )
            if expires:  # the journal of a local cluster has that step already
                before = held.before
                context.state.when_written(lambda: note_takeover(context, before))
        context.lock, context.connection.before_change = held, held.confirm
        try:
            yield
        finally:
            context.lock, context.connection.before_change = None, None


def lock_of(
    context: ClusterContext,
    doing: str,
    without: frozenset[str],
    *,
    expires: bool,
) -> AbstractAsyncContextManager[HeldLock]:
    """On the hosts, or for external clusters in the cluster itself."""
    owner = owner_line(doing, context.clock.now())
    if not context.wanted.has_hosts:
        from etcdpilot.workflows.key_lock import locked_cluster

        file = state_home() / "locks" / context.identity.cluster_id
        return locked_cluster(context.connection, owner, context.clock, file, tell_on_stderr)
    identity = context.state.identity()
    voters = (
        frozenset(dict(identity.member_ids))
        if identity is not None and identity.formed
        else frozenset[str]()
    )
    controller = read_controller(context.state).line(context.identity.cluster_id)
    return locked_hosts(
        context.hosts,
        Lock(context.wanted.name, owner, controller=controller),
        context.clock,
        without,
        voters=voters,
        expires=expires,
    )


def note_takeover(context: ClusterContext, before: Holder) -> None:
    journal_of(context).write(
        "lock taken over", f"from {before.owner}, which {interrupted(before)}", context.clock.now()
    )
