"""Changes that succeed on a real cluster with a member that is down."""

from __future__ import annotations

import json

import pytest

from lab.support.local.changing import Cluster

pytestmark = [pytest.mark.local, pytest.mark.timeout(180)]


@pytest.fixture
def cluster(tmp_path):
    here = Cluster.at(tmp_path)
    yield here.begin_with(3)
    here.destroy()


def test_a_change_is_carried_out_but_exits_with_1_until_the_cluster_is_healthy(cluster):
    leader = cluster.leader()
    down, other = sorted(set(cluster.states()) - {leader})
    url = cluster.rows()[leader]["client_urls"][0]
    cluster.kill(down)

    ended = cluster.run("member", "move-leader", other, code=1)
    assert "not healthy yet" in ended.err and down in ended.err
    assert cluster.leader() == other

    files = {"--cacert": "ca.crt", "--cert": "client.crt", "--key": "client.key"}
    access = [f"{option}={cluster.state / name}" for option, name in files.items()]
    words = ("-o", "json", "member", "move-leader", leader, "--endpoints", url, *access)
    last_line = cluster.run(*words, code=1).out.splitlines()[-1]
    assert json.loads(last_line)["error"]["exit_code"] == 1
    assert cluster.leader() == leader

    cluster.run("member", "remove", down, "--yes", code=0)
    cluster.run("down", code=0)
