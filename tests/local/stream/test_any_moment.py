"""Random moments of a busy cluster of three are restored, and compared with the original."""

from __future__ import annotations

import asyncio
import os
import random
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from etcdpilot.backups.stream.point_in_time import rebuilt
from etcdpilot.backups.stream.recorded_moments import locate
from etcdpilot.etcd.api.txn import Delete, If, Put, Txn
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.moments import PastMoment
from lab.support.extent import LONG, SEED
from lab.support.local.raw_etcd import Binaries, RawCluster, usual_binaries
from tests.local.stream.helping import PATIENCE, Recorded, recorded_cluster

pytestmark = pytest.mark.local
MOMENTS, WRITES = (50, 600) if LONG else (3, 150)
# With the usual ones, a busy machine would do little else than elect leaders.
CALM = ("--heartbeat-interval", "250", "--election-timeout", "2500")


async def write_something(client: CoreClient, draw: random.Random) -> None:
    def key() -> str:
        return f"/{draw.randrange(6)}/{draw.randrange(20)}"

    value = draw.randbytes(draw.choice((0, 10, 300, 6000)))
    match draw.choice(("put", "put", "txn", "txn", "delete", "range", "lease", "revoke")):
        case "put":
            await client.kv.put(key(), value)
        case "txn":
            first, *others = dict.fromkeys(key() for _ in range(8))
            inner = Txn((If.missing(first),), (Put(first, value),), (Delete(first),))
            await client.kv.txn((), [*(Put(each, value) for each in others), inner])
        case "delete":
            await client.kv.delete(key())
        case "range":
            await client.kv.delete(key()[:4], prefix=True)
        case kind:
            lease = await client.leases.grant(draw.choice((1, 1, 600)))
            await client.kv.txn((), [Put(x, value, lease) for x in {key(), key(), key()}])
            if kind == "revoke":
                await client.leases.revoke(lease)


async def move_leader(site: Recorded) -> None:
    members = [site.client.at(each) for each in site.cluster.endpoints]
    statuses = [await each.maintenance.status() for each in members]
    for member, status in zip(members, statuses, strict=True):
        if status.is_leader:
            other = next(each for each in statuses if not each.is_leader)
            await member.maintenance.move_leader(other.member_id)


async def keep_busy(site: Recorded, draw: random.Random) -> dict[int, list[KeyValue]]:
    """Returns the keys that the cluster itself has given for random revisions."""
    originals: dict[int, list[KeyValue]] = {}
    compacted = 1
    for round_ in range(1, 6):
        for _ in range(WRITES // 25):
            writes = (write_something(site.client, draw) for _ in range(5))
            for result in await asyncio.gather(*writes, return_exceptions=True):
                assert result is None or isinstance(result, ClusterFailed), result
        present = await site.revision()
        wanted = -(-MOMENTS * round_ // 5) - len(originals)
        new = range(max([compacted, *originals]) + 1, present + 1)
        for revision in draw.sample(new, wanted):
            originals[revision] = await site.live(revision)
        await site.stored()
        compacted = present - draw.choice((0, 1, 10))
        with suppress(ClusterFailed):
            await site.client.kv.compact(compacted)
            await move_leader(site)
        if round_ == 3:  # the recorder begins with this member
            site.cluster.members["a"].kill()
            site.cluster.start("a")
    lease = await site.client.leases.grant(1)
    await site.client.kv.put("/expires", "", lease=lease, repeat=True)
    async with asyncio.timeout(PATIENCE):
        while await site.client.kv.get("/expires"):
            await asyncio.sleep(0.2)
    return originals


async def served_from(
    snapshot: Path, binaries: Binaries, folder: Path, revision: int
) -> tuple[list[KeyValue], set[int]]:
    """The keys of a real etcd that was restored from it, and those whose lease has no record."""
    cluster = RawCluster(binaries, folder, members=1, tls=False)
    member = cluster.members["a"]
    words = [binaries.etcdutl or binaries.etcdctl, "snapshot", "restore", snapshot, "--name", "a"]
    words += ["--data-dir", folder / "a.etcd", "--initial-cluster", cluster.initial_cluster]
    words += ["--initial-advertise-peer-urls", member.peer_url]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}
    await asyncio.to_thread(subprocess.run, words, check=True, capture_output=True, env=environment)
    async with cluster, CoreClient(cluster.endpoints, timeout=PATIENCE) as client:
        keys = [each async for each in client.kv.scan(revision=revision)]
        for lease in await client.leases.list():
            with suppress(ClusterFailed):  # it has expired
                await client.leases.revoke(lease)
        orphans = {each.lease async for each in client.kv.scan() if each.lease}
        last = (await client.kv.put("/new", "")).header.revision
        await client.kv.compact(last, physical=True)  # a wrong tree makes etcd panic here
        return keys, orphans


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("binaries", usual_binaries()[: None if LONG else 1], ids=str)
async def test_random_moments_equal_the_original(binaries: Binaries, tmp_path: Path) -> None:
    seed = SEED if LONG else 35
    print(f"seed {seed}")
    cluster = RawCluster(binaries, tmp_path / "etcd", tls=False, extra=CALM)
    async with recorded_cluster(cluster, tmp_path) as site:
        async with site.recording(base_bytes=1 << 20, segment=0.3, mark=0.3, users=2, hash=1):
            originals = await keep_busy(site, random.Random(seed))
        assert len(await site.periods()) == 1, site.said
    assert len(originals) == MOMENTS
    chains = site.chains
    for revision, original in originals.items():
        async with rebuilt(chains, await locate(chains, PastMoment(revision=revision))) as snapshot:
            found = await served_from(snapshot.path, binaries, tmp_path / "restored", revision)
        assert found == (original, set()), revision
        assert not any("not checked" in each for each in snapshot.notes), snapshot.notes
