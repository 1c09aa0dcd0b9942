"""Functions that several tests of the etcd client use."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

import pytest

from etcdpilot.etcd.call_errors import EtcdError
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.transport.channels import Tls
from etcdpilot.libs.key_value import KeyValue
from lab.support.local.raw_etcd import RawCluster, usual_binaries

# For tests that do not depend on the release of etcd: only the newest one, to save time.
NEWEST: list[object] = [*usual_binaries()[-1:]] or [None]
newest_release = pytest.mark.parametrize("cluster", NEWEST, indirect=True, ids=str)


def tls_of(cluster: RawCluster, name: str = "client") -> Tls:
    assert cluster.pki is not None
    folder = cluster.pki.folder
    return Tls(
        ca=(folder / "ca.pem").read_bytes(),
        cert=(folder / f"{name}.pem").read_bytes(),
        key=(folder / f"{name}-key.pem").read_bytes(),
    )


async def eventually(check: Callable[[], Awaitable[bool]], seconds: float = 30.0) -> None:
    """Wait until a condition is true. Errors of etcd count as false."""
    deadline = asyncio.get_running_loop().time() + seconds
    last: object = "no error"
    while asyncio.get_running_loop().time() < deadline:
        try:
            if await check():
                return
        except EtcdError as error:
            last = error
        await asyncio.sleep(0.05)
    raise AssertionError(f"the condition was not true within {seconds} s; last error: {last}")


async def leader_of(client: CoreClient, cluster: RawCluster) -> str:
    """The name of the leader. A member that was paused may report for a moment that it is still the
    leader, so the highest term counts."""
    leaders: dict[int, str] = {}
    for name, member in cluster.members.items():
        with suppress(EtcdError):
            status = await client.at(member.client_url).maintenance.status(timeout=1)
            if status.is_leader:
                leaders[status.raft_term] = name
    assert leaders, "no member is the leader"
    return leaders[max(leaders)]


async def restart_member(cluster: RawCluster, client: CoreClient, name: str) -> None:
    """Start a killed member again, and wait until it answers a linearizable read itself."""
    member = cluster.members[name]
    member.start(cluster.initial_cluster)
    await member.up()

    async def answers() -> bool:
        await client.at(member.client_url).kv.get("ready", timeout=1)
        return True

    await eventually(answers)


def value(found: KeyValue | None) -> bytes | None:
    return found.value if found is not None else None
