"""Commands on a database that is too large for etcd's hash of keys, during which a member commits
nothing."""

from __future__ import annotations

import asyncio
import re
import urllib.request
from pathlib import Path

import pytest

from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.member_comparison import sampled_keys
from etcdpilot.backups.verification import snapshot_named
from etcdpilot.model.etcd.comparison import LARGEST_TO_HASH
from etcdpilot.testing.local_cluster import LocalCluster
from lab.support.etcd_versions import usual_line
from lab.support.extent import only_long
from lab.support.local.commands import Folder
from lab.support.local.snapshot_lab import fill_in_bulk

pytestmark = pytest.mark.local

CANARY = b"A" * 64


@pytest.fixture(scope="module", params=usual_line(-1), ids=str)
def cluster(request, tmp_path_factory):
    async def fill():
        async with made.client(timeout=60) as client:
            await fill_in_bulk(client, LARGEST_TO_HASH // 9000, 10_000)
            await client.kv.delete("/bulk/00000007")
            await client.kv.compact((await client.kv.put("/bulk/00000008", "new")).header.revision)
            await client.kv.delete("/bulk/00000009")
            await client.kv.put("canary", CANARY)
            await client.kv.put("after", "it")

    directory = tmp_path_factory.mktemp("large")
    etcd = str(request.param.directory)
    with LocalCluster(etcd=etcd, directory=directory, tls=False, timers="default") as made:
        asyncio.run(fill())
        yield made


@pytest.fixture
def folder(cluster):
    return Folder.at(cluster.directory)


def hashes_computed(cluster):
    def of(url):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"{url}/metrics", timeout=30) as page:
            text = page.read().decode()
        return int(re.search(r"^etcd_mvcc_hash_rev_duration_seconds_count (\d+)", text, re.M)[1])

    return [of(url) for url in cluster.endpoints]


@only_long
def test_no_command_lets_a_member_compute_its_hash(cluster, folder):
    folder.check_health()
    folder.run("doctor", code=None)
    found = folder.run("-o", "json", "doctor", "--compare-data", code=None).document
    assert not [each for each in found["unchecked"] if "same data" in each]
    assert folder.run("-o", "json", "backup", "save").document["keys_compared"] == "sample"
    assert "same keys as the cluster" in folder.run("backup", "verify", "latest", "--live").out
    assert "have the same data" in folder.run("upkeep", "run", "--only", "compare").out
    assert hashes_computed(cluster) == [0, 0, 0]


async def test_a_test_restore_reads_a_backup_in_place_unless_others_can_change_it(folder):
    await asyncio.to_thread(folder.run, "backup", "save")
    store = DirectoryStore(folder.path / "backups")
    async with snapshot_named("latest", store, "test") as found:
        path = found.path
        assert path == store.root / found.manifest.snapshot_name
    path.chmod(0o666)
    async with snapshot_named("latest", store, "test") as copy:
        assert not copy.path.samefile(path)
    path.chmod(0o600)


def test_a_leader_with_other_data_is_found(cluster, folder):
    odd = "etcd-1"
    cluster.stop()
    database = Path(cluster.wanted.member(odd).paths.data, "member/snap/db")
    database.write_bytes(database.read_bytes().replace(CANARY, CANARY[:-1] + b"B"))
    cluster.start()
    folder.run("member", "move-leader", odd)
    assert cluster.leader.name == odd

    said = folder.check_health(code=1).out
    assert f"{odd} differs from the others" in said
    findings = folder.run("-o", "json", "doctor", "--compare-data", code=1).document["findings"]
    assert (findings[0]["rule"], findings[0]["where"]) == ("DATA-002", odd)
    assert (
        "The members have different data"
        in folder.run("upkeep", "run", "--only", "compare", code=1).out
    )

    folder.run("backup", "save", "odd.db", "--member", odd)
    assert "canary" in folder.run("backup", "verify", "odd.db", "--live", code=1).out
    assert hashes_computed(cluster) == [0, 0, 0]


async def test_a_sample_finds_a_snapshot_with_other_recent_keys(cluster, folder):
    await asyncio.to_thread(folder.run, "backup", "save", "sampled.db", "--member", "etcd-0")
    snapshot = folder.path / "sampled.db"
    async with cluster.client() as client:
        member = client.at(cluster.endpoints[0])
        assert await sampled_keys(member, snapshot) == ""
        snapshot.write_bytes(snapshot.read_bytes().replace(CANARY, CANARY[:-1] + b"C"))
        assert "canary" in await sampled_keys(member, snapshot)


@only_long
def test_a_restore_hashes_the_leader_only_after_it_has_handed_over(cluster, folder):
    folder.run("backup", "save", "restored.db", "--member", "etcd-0")
    folder.run("restore", "restored.db", "--yes")
    assert all(hashes_computed(cluster))
    # The first election of a restored cluster begins term 2.
    assert folder.run("-o", "json", "status").document["members"][0]["raft_term"] > 2
    assert folder.run("-o", "json", "backup", "save").document["keys_compared"] == "sample"
