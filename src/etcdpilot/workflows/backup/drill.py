"""Tests a backup: restores it into a temporary local cluster, and compares all keys."""

import shutil
import signal
from pathlib import Path

from msgspec import Struct

from etcdpilot.clusterfile.local_cluster_file import LocalClusterOptions
from etcdpilot.hosts.local_host import LocalHost
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.state.restore_record import DEFAULT_QUOTA
from etcdpilot.observing.clock import SystemClock
from etcdpilot.observing.keys.snapshot_comparison import Comparison, compared
from etcdpilot.observing.restore_source import Terms, verify_source
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.lock import locked
from etcdpilot.state.restores import note_planned
from etcdpilot.state.store import LOCK
from etcdpilot.workflows.backup import restore_plans
from etcdpilot.workflows.change import operations
from etcdpilot.workflows.context import cluster_context, cluster_file, new_local_cluster
from etcdpilot.workflows.context.cluster_context import LockedContext

CLUSTER_FILE = "cluster.yaml"


class Drilled(Struct, frozen=True):
    """Holds the result of a drill: the snapshot, the etcd release, the time, and the comparison."""

    name: str
    etcd: str
    seconds: float
    comparison: Comparison

    @property
    def holds(self) -> bool:
        """Tell whether the drill has passed: the restored cluster equals the snapshot."""
        return not self.comparison.differences


async def drill_locally(
    path: Path, name: str, terms: Terms, folder: Path, options: LocalClusterOptions
) -> Drilled:
    """Restore a snapshot into a temporary cluster in `folder`, compare all keys, and remove it.

    Raise Refused for a damaged snapshot.
    """
    if not path.is_file():
        raise SpecError(
            f"The snapshot {name} does not exist.",
            remedy=Remedy("To see all backups:", Command("backup list")),
        )
    clock = SystemClock()
    with locked(StateFolder(folder), "backup drill", clock.now()) as state:
        await remove_temporary_cluster(folder)
        began = clock.monotonic()
        quota = str(max(DEFAULT_QUOTA, path.stat().st_size * 2))
        new_local_cluster.begin_local(
            folder / CLUSTER_FILE, options, {"quota-backend-bytes": quota}
        )
        wanted, _ = cluster_file.read_file(folder / CLUSTER_FILE)
        try:
            async with cluster_context.open_cluster(wanted, state) as opened:
                context = cluster_context.with_lock(opened, state, None)
                await restore_unasked(context, path, name, terms)
                comparison = await compared(path, context.connection.client(), began)
            return Drilled(name, str(wanted.version), clock.monotonic() - began, comparison)
        finally:
            await remove_temporary_cluster(folder)


async def restore_unasked(context: LockedContext, path: Path, name: str, terms: Terms) -> None:
    """Verify a snapshot and restore it into the temporary cluster, without a question."""
    floor = restore_plans.recorded_floor(context, raises=True)
    source = await verify_source(path, name, terms, floor)
    restore = restore_plans.settle(context, source, restore_plans.RestoreOptions())
    plan = await restore_plans.plan(context, restore)
    if plan.refusals:
        raise plan.refusals[0].error
    note_planned(context.state, restore)
    async for _ in operations.apply(context, plan):
        pass


async def remove_temporary_cluster(folder: Path) -> None:
    """Kill the members of a temporary cluster, and delete its files."""
    if (folder / CLUSTER_FILE).exists():
        wanted, _ = cluster_file.read_file(folder / CLUSTER_FILE)
        for member in wanted.members:
            host = LocalHost(member.name, member.paths.config, member.paths.data)
            host.kill(signal.SIGKILL)
            await host.stop("")
    for entry in folder.iterdir():
        if entry.is_dir():
            shutil.rmtree(entry, ignore_errors=True)
        elif entry.name != LOCK:
            entry.unlink(missing_ok=True)
