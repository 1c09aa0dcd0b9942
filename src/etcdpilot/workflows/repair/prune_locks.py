"""Takes every lock under which a command could set data aside, or restore from a kept copy.

Room is needed most in an outage. So neither a quorum nor most hosts are required: copies are
deleted only on hosts that can be reached, and each of those is locked.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from copy import replace
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.model.errors import Busy, ClusterFailed, Refused
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.state.installed import MachineAccess
from etcdpilot.state.lock import locked
from etcdpilot.workflows.backup.prune_copies import CopyPruner
from etcdpilot.workflows.change.cluster_lock import hosts_locked
from etcdpilot.workflows.change.key_lock import KeyLock
from etcdpilot.workflows.change.machine_locks import machines_locked, places_locked
from etcdpilot.workflows.context.cluster_context import ClusterContext

if TYPE_CHECKING:
    from etcdpilot.workflows.context.over_pods import FoundPods

COMMAND = "backup prune"
# The pruner with the locked cluster, and a function that confirms that the locks are still held.
LockedPruner = tuple[CopyPruner, Callable[[], Awaitable[None]]]


@asynccontextmanager
async def own_cluster_locked(
    pruner: CopyPruner, context: ClusterContext, silent: Collection[str]
) -> AsyncIterator[LockedPruner]:
    """Lock the state and the hosts of a cluster file, except the `silent`, for `backup prune`."""
    machines = (*context.wanted.members, *context.wanted.former)
    without = [
        machine.name
        for machine in machines
        if machine.name in silent or f"{plain_name(machine.name)}@{machine.host}" in silent
    ]
    with locked(context.state, COMMAND, context.clock.now()) as state:
        async with hosts_locked(context, state, without=frozenset(without)) as held:
            assert held.lock is not None
            yield replace(pruner, context=held), held.lock.confirm


@asynccontextmanager
async def foreign_members_locked(
    pruner: CopyPruner,
    machines: Sequence[MachineAccess],
    home: Path | None,
    namespace: str,
    pods: FoundPods | None = None,
) -> AsyncIterator[LockedPruner]:
    """Take the locks of a repair without a cluster file.

    A rebuild locks this machine, and the hosts or the chart's Lease. A rejoin has its lock in etcd,
    which is skipped if etcd refuses or fails, but not if it is held.
    """
    context = pruner.context
    async with AsyncExitStack() as held:
        lease = None
        if places := [each.place for each in pruner.sites]:
            here = held.enter_context(places_locked(places, COMMAND, home, namespace))
            if pods is not None and pods.group.stateful_set is not None:
                from etcdpilot.workflows.repair.chart_lock import chart_locked

                lease = held.enter_context(chart_locked(pods, here))
        on_hosts = await held.enter_async_context(machines_locked(machines, COMMAND))
        if context is not None:
            state = held.enter_context(locked(context.state, COMMAND, context.clock.now()))
            try:
                context = await held.enter_async_context(hosts_locked(context, state))
            except Busy:
                raise
            except ClusterFailed, Refused:  # no login, or several clusters answer
                pass

        async def confirm() -> None:
            """Raise LockLost unless the locks on the hosts, and that in etcd, are still ours."""
            await on_hosts.confirm()
            if lease is not None:
                await lease.confirm()
            if context is not None and isinstance(context.lock, KeyLock):
                await context.lock.confirm()

        yield replace(pruner, context=context), confirm
