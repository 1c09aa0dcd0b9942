"""Members of a cluster file have the same IDs and different writes."""

import shutil
import subprocess

import pytest

from tests.extent import only_long
from tests.local import changing

pytestmark = pytest.mark.local


@pytest.fixture
def forked(tmp_path):
    """Only the stopped etcd-2 has /kept: the others went on from an earlier copy."""
    cluster = changing.Cluster.at(tmp_path)
    try:
        cluster.begin_with(3, "--no-tls")
        cluster.run("down", "--yes")
        folders = sorted(cluster.state.glob("members/*/data/member"))
        for each in folders:
            shutil.copytree(each, each.parents[1] / "early")
        cluster.run("up")
        cluster.run("kv", "put", "/kept", "chosen")
        cluster.run("down", "--yes")
        for each in folders:
            each.rename(each.parents[1] / "late")
        for each in folders[:2]:
            (each.parents[1] / "early").rename(each)
        cluster.run("up", code=None)
        cluster.run("kv", "put", "/other", "new")
        (folders[2].parents[1] / "late").rename(folders[2])
        yield cluster, folders
    finally:
        cluster.close()


def test_the_only_copy_is_not_replaced_and_can_be_chosen(forked, tmp_path):
    cluster, _ = forked
    assert "CLU-002" in repr(cluster.run("member", "replace", "etcd-2", "--yes", code=3))
    split = cluster.run("doctor", "-o", "json", code=1).document["findings"][0]
    save, restore = (
        [str(tmp_path / word) if word == "chosen.db" else word for word in each["argv"][1:]]
        for each in split["commands"][-2:]
    )
    cluster.run(*save)
    cluster.run(*restore, "--yes")
    assert "chosen" in repr(cluster.run("kv", "get", "/kept"))


@only_long
def test_a_recovery_lets_the_user_choose(forked):
    cluster, folders = forked
    cluster.run("down", "--yes")
    shutil.rmtree(folders[0])
    shutil.rmtree(folders[1] / "wal")
    assert "CLU-002" in repr(cluster.run("recover", "quorum", "--yes", code=3))
    cluster.run("recover", "quorum", "--member", "etcd-2", "--yes")
    assert "chosen" in repr(cluster.run("kv", "get", "/kept"))


@only_long
def test_the_majority_can_be_chosen(forked):
    cluster, _ = forked
    split = cluster.run("doctor", "-o", "json", code=1).document["findings"][0]
    rename, replace = split["commands"][:2]
    subprocess.run(["sh", "-c", rename["line"]], check=True)
    cluster.run(*replace["argv"][1:], "--yes")
    cluster.run("status")
    assert "new" in cluster.run("kv", "get", "/other").out
