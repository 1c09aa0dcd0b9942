"""All members run, but the cluster is sick."""

from __future__ import annotations

import asyncio
import json
import re
from contextlib import suppress

from etcdpilot.etcd.call_errors import OutOfSpace
from etcdpilot.etcd.core_client import CoreClient
from lab.generators.field_reports.cluster import Cluster, Member
from lab.generators.field_reports.situation import Asking, Cause, reported
from lab.support.injection import inject

MIB = 2**20


@reported(
    "https://github.com/apache/apisix/issues/9946",
    Cause(("DATA-008",), r"history|old (revisions|values)|(not|never) (been )?compacted"),
)
async def history_fills_the_quota(cluster: Cluster) -> Asking:
    """A few keys change all the time, and nothing compacts their old revisions."""
    for member in cluster.configure():
        member.options["quota-backend-bytes"] = str(16 * MIB)
    await cluster.start()
    async with CoreClient([cluster.members[0].client_url]) as client:
        with suppress(OutOfSpace):
            for number in range(1000):
                await client.kv.put(f"/apisix/upstreams/{number % 4}", b"x" * (MIB // 8))
    await cluster.is_refused("database space exceeded", "put", "key", "value")
    return cluster.access()


@reported("https://github.com/etcd-io/etcd/issues/13587", Cause(("DISK-002", "CLU-013")))
async def slow_disk(cluster: Cluster) -> Asking:
    """Each fsync of the leader takes 50 ms."""
    await cluster.running()
    statuses = json.loads((await cluster.etcdctl("endpoint", "status", "-w", "json")).out)
    leader = next(
        member
        for member, each in zip(cluster.members, statuses, strict=True)
        if each["Status"]["leader"] == each["Status"]["header"]["member_id"]
    )
    assert leader.process is not None
    cluster.cleanup.callback(inject(leader.process.pid, "fdatasync:delay_enter=50000").stop)
    async with CoreClient([leader.client_url]) as client:
        for number in range(250):
            await client.kv.put("/registry/leases/scheduler", str(number))
    return cluster.access()


@reported(
    "https://github.com/etcd-io/etcd/issues/13766", Cause(("DATA-002", "DATA-003"), member="node3")
)
async def member_skipped_writes(cluster: Cluster) -> Asking:
    """One member has the same Raft index as the others, but lacks keys and has a lower revision."""
    *_, last = await cluster.running()
    database = last.data / "member" / "snap" / "db"
    await last.stop()
    before = database.read_bytes()
    await cluster.start(last)
    for number in range(5):
        await cluster.insist("put", f"/registry/pods/{number}", "pod", at=last)
    await last.stop()
    index = re.compile(rb"consistent_index.{8}", re.DOTALL)
    applied = max(index.findall(database.read_bytes()))
    database.write_bytes(index.sub(lambda _: applied, before))
    await cluster.start(last)
    assert not (await cluster.etcdctl("get", "/registry/pods/0", at=last)).out
    return cluster.access()


@reported(
    "https://github.com/etcd-io/etcd/issues/8377",
    Cause(("CLU-011",), r"peer (ports?|URLs?)|(reach|connect to) each other"),
)
async def peer_ports_blocked(cluster: Cluster) -> Asking:
    """A firewall begins to reject connections to the peer ports. Relays stand in for it."""
    connections: list[asyncio.StreamWriter] = []
    relays = [await relay(cluster, member, connections) for member in cluster.configure()]
    await cluster.start()
    for each in (*relays, *connections):
        each.close()
    for member in cluster.members:
        await member.logs("lost leader")
    return cluster.access()


async def relay(
    cluster: Cluster, member: Member, connections: list[asyncio.StreamWriter]
) -> asyncio.Server:
    """Move the member's peer port to another address, and forward the advertised one to it."""
    inner, port = member.address.replace("127.0.0.", "127.0.1."), cluster.ports[1]
    member.options["listen-peer-urls"] = f"http://{inner}:{port}"

    async def copy(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
        connections.append(target)
        with suppress(OSError):
            while data := await source.read(65536):
                target.write(data)
        target.close()

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            answers, requests = await asyncio.open_connection(inner, port)
            await asyncio.gather(copy(reader, requests), copy(answers, writer))
        writer.close()

    server = await asyncio.start_server(forward, member.address, port)
    cluster.cleanup.callback(server.close)
    return server
