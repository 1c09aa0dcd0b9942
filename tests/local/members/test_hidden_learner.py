"""After `member update` of a learner, etcd lists a voter, and raft keeps a learner."""

import asyncio
import shutil
import subprocess

import pytest

from lab.support.extent import only_long
from lab.support.local.changing import Cluster
from lab.support.local.raw_etcd import RawCluster, found_binaries
from tests.local.doctor.endpoint_commands import findings, healthy, run, until

pytestmark = [pytest.mark.local, pytest.mark.timeout(240)]


def release(version):
    for each in found_binaries():
        if each.version == version:
            return each
    pytest.skip(f"needs etcd {version}: run lab/bin/binaries")


def add_and_update(voter, learner):
    etcdctl = [voter.binaries.etcdctl, "--endpoints", voter.client_url, "--command-timeout=30s"]
    peer = f"--peer-urls={learner.peer_url}"
    added = subprocess.check_output([*etcdctl, "member", "add", "b", "--learner", peer], env={})
    subprocess.check_call([*etcdctl, "member", "update", added.split()[1], peer], env={})


@pytest.mark.asyncio
@pytest.mark.parametrize(
    ("version", "snapshot_count"),
    [("3.5.16", "1"), pytest.param("3.4.23", "1000", marks=only_long)],
    ids=["only the database shows it", "only the metrics show it"],
)
async def test_no_command_counts_it_and_the_advice_replaces_it(
    folder, tmp_path, version, snapshot_count
):
    options = {"members": 1, "tls": False, "extra": ("--snapshot-count", snapshot_count)}
    async with RawCluster(release(version), tmp_path / "etcd", **options) as cluster:
        selection, learner = ("--endpoints", *cluster.endpoints), cluster.new_member("b")

        async def start_learner():
            learner.start(cluster.initial_cluster, "existing")
            await until(folder, ("status", *selection), shows_learner)

        await healthy(folder, *selection)
        await asyncio.to_thread(add_and_update, cluster.members["a"], learner)
        await start_learner()

        await run(folder, "member", "remove", "a", "--yes", *selection, code=3)
        refused = await run(folder, "member", "promote", "--yes", *selection, code=3)
        (finding,) = [x for x in await findings(folder, *selection) if x["rule"] == "CLU-007"]
        advice = finding["commands"][0]["line"]
        assert finding["severity"] == "error" and advice in refused.err

        await run(folder, *advice.split()[1:], "--yes")
        learner.kill()
        shutil.rmtree(cluster.folder / "b.etcd")
        await start_learner()
        await run(folder, "member", "promote", "--yes", *selection)
        await run(folder, "member", "move-leader", "b", *selection)


def shows_learner(status):
    return {each["name"]: each["state"] for each in status["members"]}.get("b") == "learning"


@only_long
@pytest.mark.parametrize("command", ["repair", "apply", "member replace etcd-1"])
def test_a_member_of_a_cluster_file_rejoins(tmp_path, command):
    cluster = Cluster.at(tmp_path)
    cluster.environment["ETCDPILOT_ETCD"] = str(release("3.5.30").etcd.parent)
    try:
        cluster.begin_with(1)
        cluster.name_members(0, 1)
        steps = cluster.run("apply", "--dry-run", "-o", "json", code=None).document["steps"]
        promotion = next(n for n, each in enumerate(steps, 1) if "promote" in each["title"])
        cluster.run_and_kill(f"after:{2 * promotion - 1}", "apply", "--yes")
        row = cluster.rows()["etcd-1"]
        cluster.run(
            "ctl", "--", "member", "update", row["id"], f"--peer-urls={row['peer_urls'][0]}"
        )
        assert cluster.states()["etcd-1"] == "learning"
        assert "CLU-007" in cluster.run("doctor", code=1).out

        cluster.run(*command.split(), "--yes")

        cluster.run("member", "move-leader", "etcd-1")
        assert cluster.leader() == "etcd-1"
    finally:
        cluster.destroy()
