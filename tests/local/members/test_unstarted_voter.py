"""A second voter was added to a cluster of one and never started, so there is no quorum."""

from __future__ import annotations

import pytest

from etcdpilot import Client
from lab.support.extent import LONG, only_long
from lab.support.local.changing import Cluster
from lab.support.local.commands import Folder
from lab.support.local.raw_etcd import RawCluster, free_ports, usual_binaries
from lab.support.waits import until
from tests.local.by_hand import as_printed

pytestmark = [pytest.mark.local, pytest.mark.timeout(300)]


def lost_quorum(folder, *options):
    """The first finding of doctor, once it is that."""
    found = []

    def is_seen():
        found[:] = folder.run("doctor", *options, "-o", "json", code=None).document["findings"]
        return bool(found) and found[0]["rule"] == "CLU-003"

    until(is_seen, 60)
    return found[0]


def test_one_command_brings_the_quorum_back(tmp_path):
    cluster = Cluster.at(tmp_path)
    try:
        cluster.begin_with(1)
        url = f"--peer-urls=https://127.0.0.1:{cluster.ports[1][1]}"
        cluster.run("ctl", "--", "member", "add", "second", url)
        assert "recover quorum" in lost_quorum(cluster)["remedy"]
        assert "etcdpilot repair\n" in cluster.run("apply", "--yes", code=3).err
        assert "etcdpilot repair --yes --rebuild\n" in cluster.run("repair", "--yes", code=3).err

        cluster.run("repair", "--yes", "--rebuild")

        cluster.assert_healthy_and_unchanged("etcd-0")
    finally:
        cluster.destroy()


@only_long
@pytest.mark.parametrize("binaries", usual_binaries()[: None if LONG else 1], ids=str)
@pytest.mark.parametrize("was_restarted", [False, True] if LONG else [True])
async def test_the_printed_commands_bring_the_quorum_back(binaries, was_restarted, tmp_path):
    async with RawCluster(binaries, tmp_path / "raw", members=1, tls=False) as cluster:
        member, url = cluster.members["a"], cluster.endpoints[0]
        async with Client(url, timeout=30) as client:
            await client.kv.put("kept", "value")
            await client.cluster.add([f"http://127.0.0.1:{free_ports(1)[0]}"], learner=False)
            before = (await client.cluster.list(linearizable=False)).header.cluster_id
        if was_restarted:
            member.kill()
            member.start(cluster.initial_cluster)
        remedy = lost_quorum(Folder.at(tmp_path), "--endpoints", url)["remedy"]
        assert "cp -a" in remedy or "backup save" in remedy, remedy
        # Before 3.6, a member that was started without a quorum does not show its options.
        remedy = remedy.replace("DATA-DIR", str(cluster.folder / "a.etcd"))

        await as_printed(remedy, member, cluster)

        async with Client(url, timeout=30) as client:
            await client.kv.put("new", "value")
            assert await client.kv.get("kept")
            listed = await client.cluster.list()
        assert [each.client_urls for each in listed.members] == [(url,)]
        assert listed.header.cluster_id == before
