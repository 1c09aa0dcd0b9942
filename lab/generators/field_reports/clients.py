"""What clients do to a cluster that is set up well."""

from __future__ import annotations

import asyncio
import socket
from tempfile import TemporaryDirectory

from etcdpilot.etcd.core_client import CoreClient
from lab.generators.field_reports.cluster import PROOF, Cluster
from lab.generators.field_reports.situation import Asking, Cause, reported


@reported(
    "https://github.com/etcd-io/etcd/issues/2928",
    Cause(("HOST-002",), r"open files|file descriptors|(too many|\d{3,}) (client )?connections"),
)
async def leaked_connections(cluster: Cluster) -> Asking:
    """A client never closes its connections, until a member accepts no more."""
    first, *_ = cluster.configure()
    first.prefix = ("prlimit", "--nofile=1024")
    await cluster.start()
    for _ in range(900):  # etcd keeps 150 files for itself
        connection = socket.create_connection((first.address, cluster.ports[0]), 5)
        cluster.cleanup.enter_context(connection)
        connection.sendall(b"GET /version HTTP/1.1\r\nHost: etcd\r\n\r\n")
    await cluster.is_refused("deadline exceeded", "get", PROOF, at=first)
    return cluster.access()


@reported("https://github.com/sensu/sensu-go/pull/3354", Cause(words=r"\d leases"))
async def leaked_leases(cluster: Cluster) -> Asking:
    """6,000 agents take new leases instead of renewing theirs, until there are 40,000."""
    # In memory, so that this load does not make a slow disk a second fault.
    memory = cluster.cleanup.enter_context(TemporaryDirectory(dir="/dev/shm"))
    first, *_ = cluster.configure()
    for member in cluster.members:
        member.options["data-dir"] = f"{memory}/{member.name}"
    await cluster.start()
    async with CoreClient([first.client_url]) as client:

        async def agents(numbers: range) -> None:
            for number in numbers:
                lease = await client.leases.grant(3600, timeout=30)
                if number < 6000:
                    await client.kv.put(f"/agents/{number}", "alive", lease=lease, timeout=30)

        await asyncio.gather(*(agents(range(start, 40_000, 100)) for start in range(100)))
    return cluster.access()
