"""Somebody has added a learner with etcdctl, and has started it."""

import subprocess

import pytest

from lab.support.local.changing import Cluster
from lab.support.waits import until

pytestmark = [pytest.mark.local, pytest.mark.timeout(240)]


@pytest.fixture
def cluster(tmp_path):
    made = Cluster.at(tmp_path)
    yield made
    made.destroy()


@pytest.fixture
def learner(cluster):
    cluster.begin_with(1, "--no-tls")
    client, peer = (f"http://127.0.0.1:{port}" for port in cluster.ports[1])
    add = ("ctl", "--", "member", "add", "standby", "--learner", f"--peer-urls={peer}")
    until(lambda: cluster.run(*add, code=None).code == 0, 60)
    command = [
        f"{cluster.environment['ETCDPILOT_ETCD']}/etcd",
        "--name=standby",
        f"--listen-peer-urls={peer}",
        f"--initial-advertise-peer-urls={peer}",
        f"--listen-client-urls={client}",
        f"--advertise-client-urls={client}",
        f"--initial-cluster=etcd-0=http://127.0.0.1:{cluster.ports[0][1]},standby={peer}",
        "--initial-cluster-state=existing",
    ]
    with subprocess.Popen(command, cwd=cluster.path, env={}) as process:
        yield "standby"
        process.kill()


def test_repair_removes_it_only_with_consent(cluster, learner):
    def member_list():
        return cluster.run("ctl", "--", "member", "list").out

    until(lambda: learner in member_list(), 60)

    assert "repair --yes --accept-guess" in cluster.run("repair", "--yes", code=3).err
    assert learner in member_list()

    assert "cannot run" not in cluster.run("repair", "--yes", "--accept-guess").out
    assert learner not in member_list()
