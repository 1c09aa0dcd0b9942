"""A cluster with all kinds of data for tests of restores, and functions that check it
afterwards."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from typing import Any

import pytest

from etcdpilot.etcd.api.txn import Put
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.sync_client import shared_loop
from etcdpilot.hosts.data_directory.data_state import look_at_data
from etcdpilot.model.etcd.answers import Access
from etcdpilot.observing.keys.snapshot_comparison import Comparison, compared
from etcdpilot.workflows.context import cluster_context, cluster_file
from lab.support.extent import LONG
from lab.support.local.changing import Cluster
from lab.support.local.snapshot_lab import fill_in_bulk

in_the_long_form = pytest.mark.skipif(
    not LONG, reason="only in the long form of restores and recoveries: ETCDPILOT_LONG=1"
)
KEYS, SIZE = (100_000, 5_000) if LONG else (300, 200)


async def fill(client: CoreClient, keys: int = KEYS, size: int = SIZE) -> None:
    """Write keys, delete one, create leases, users and roles, and enable authentication."""
    await fill_in_bulk(client, keys, size)
    await client.kv.delete("/bulk/00000007")
    await client.kv.txn(then=[Put(f"/t/{number}", "x") for number in range(20)])
    for number in range(3):
        lease = await client.leases.grant(3600 + number)
        await client.kv.put(f"/leased/{number}", "1", lease=lease.id)
    await client.auth.add_role("reader")
    await client.auth.permit("reader", Access.READ, "/bulk/", prefix=True)
    for user, role in (("root", "root"), ("bob", "reader")):
        await client.auth.add_user(user, "secret")
        if role not in await client.auth.roles():
            await client.auth.add_role(role)
        await client.auth.grant_role(user, role)
    await client.auth.enable()


class Restoring(Cluster):
    """A local cluster that is restored."""

    def run_slow_command(self, *words: str) -> str:
        """Run a command that may take minutes, as with half a gigabyte of data on a busy machine.
        Returns its output."""
        return self.run(*words, patience=1200).out

    def check_after_kill(self) -> None:
        """Check only that the old data are still there: a restore stops the cluster on purpose."""
        self.old_data_is_there()

    def run_with_client(self, work: Any) -> Any:
        """The result of `work(client)`. The client has the operator's certificate, and connects to
        all members of the cluster file."""

        async def with_client() -> Any:
            wanted, _ = cluster_file.read_file(self.file)
            async with cluster_context.open_cluster(wanted, self.state) as site:
                return await work(site.connection.client())

        running = asyncio.run_coroutine_threadsafe(with_client(), shared_loop(os.getpid()))
        return running.result(1200 if LONG else 120)

    def compared_with(self, snapshot: Path) -> Comparison:
        return self.run_with_client(lambda client: compared(snapshot, client))

    def remember_data(self) -> None:
        self.before = {
            name: own for name, own in self.identities().items() if not name.count(".aside-")
        }

    def identities(self) -> dict[str, tuple[str, str]]:
        """Member ID and cluster ID of each data directory, read from its WAL."""
        found = {}
        for folder in sorted(self.state.glob("members/*/data*")):
            if not folder.name.endswith(".restoring"):
                seen = look_at_data(folder)
                found[str(folder.relative_to(self.state))] = (seen.member_id, seen.cluster_id)
        return found

    def old_data_is_there(self) -> None:
        now = self.identities().values()
        missing = [name for name, own in self.before.items() if own not in now]
        assert not missing, (missing, self.identities())

    def pids(self) -> dict[str, int]:
        return self.members()
