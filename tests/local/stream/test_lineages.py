"""A lost cluster and its successor have one name, one store and the same cluster ID."""

from __future__ import annotations

import shutil

import pytest

from etcdpilot.state.sealed_copy import new_key
from lab.support.extent import only_long
from tests.local.stream.recorded_cluster import Recording

pytestmark = pytest.mark.local


@pytest.fixture
def cluster(tmp_path):
    made = Recording.at(tmp_path).begin_with(1)
    yield made
    made.destroy()


def lose(cluster):
    text = cluster.file.read_text()
    cluster.close()
    shutil.rmtree(cluster.state)
    cluster.state.mkdir(mode=0o700)
    cluster.file.write_text(text)


def stored(cluster):
    files = (cluster.path / "first").glob("dev*/**/*")
    return {path: path.read_bytes() for path in files if path.is_file()}


def add_store(cluster, more=""):
    backup = f"store: {cluster.path}/first, keep: {{last: 1}}, recovery-key: {new_key()[1]}"
    cluster.file.write_text(f"{cluster.file.read_text()}\nbackup: {{{backup}}}\n{more}")


def test_a_successor_with_the_same_id_leaves_the_old_backups_and_can_restore_them(cluster):
    add_store(cluster, "token: fixed\n")
    lose(cluster)
    cluster.run("apply", "--yes")
    cluster.run("kv", "put", "/a", "old")
    with cluster.recorder():
        old = stored(cluster)
    lose(cluster)
    cluster.run("apply", "--yes", "--empty")
    assert "BAK-010" in cluster.run("kv", "undo", "/", "--backup", "latest", "--yes", code=3).err
    with cluster.recorder():
        assert "Another cluster" in cluster.log
    cluster.run("backup", "prune", "--keep-last", "1", "--yes")
    listed = cluster.run("backup", "list", "-o", "json").document
    assert len({each["cluster_id"] for each in listed["backups"]}) == 1
    (foreign,) = listed["foreign"]
    assert cluster.read("--at", "latest", "--lineage", foreign["lineage"]) == "old"
    cluster.run("restore", "--at", "latest", "--of-another-cluster", "--yes-i-mean", "dev")
    assert cluster.read() == "old"
    assert old.items() <= stored(cluster).items()


@only_long
def test_without_a_state_the_user_chooses_between_two_lineages(cluster):
    add_store(cluster)
    cluster.run("kv", "put", "/a", "old")
    lineage = cluster.run("backup", "save", "-o", "json").document["manifest"]["lineage"]
    lose(cluster)
    cluster.run("apply", "--yes", "--empty")
    cluster.run("backup", "save")
    lose(cluster)
    assert lineage in cluster.run("backup", "list").out
    assert "cannot tell" in cluster.run("backup", "prune", "--keep-last", "1", "--yes").out
    restore = ("restore", "latest", "--yes-i-mean", "dev")
    assert lineage in cluster.run(*restore, code=3).err
    assert "--without-state" in cluster.run(*restore, "--lineage", lineage, code=3).err
    cluster.run(*restore, "--lineage", lineage, "--without-state")
    assert cluster.read() == "old"


def test_an_outdated_clone_saves_with_a_warning_and_deletes_nothing(cluster):
    add_store(cluster)
    cluster.run("apply", "--yes")
    cluster.edit("last: 1", "last: 50")
    cluster.run("apply", "--yes")
    cluster.run("backup", "save", "--scheduled")
    before = stored(cluster)
    cluster.edit("last: 50", "last: 1")
    (cluster.state / "applied-here.json").unlink()
    cluster.run("kv", "put", "/a", "new")
    warning = cluster.run("backup", "save", "--scheduled").err
    cluster.edit("last: 1", "last: 50")
    assert "Its settings for backups may be former ones" in warning
    assert before.items() < stored(cluster).items()


def test_with_a_state_from_before_a_restore_latest_does_not_skip_newer_backups(cluster):
    add_store(cluster)
    lineage = cluster.run("backup", "save", "-o", "json").document["manifest"]["lineage"]
    without_members = shutil.ignore_patterns("members")
    copy = shutil.copytree(cluster.state, cluster.path / "copy", ignore=without_members)
    restore = ("restore", "latest", "--yes-i-mean", "dev")
    cluster.run(*restore)
    cluster.run("kv", "put", "/a", "newest")
    cluster.run("backup", "save")
    lose(cluster)
    shutil.copytree(copy, cluster.state, dirs_exist_ok=True)
    assert lineage in cluster.run(*restore, code=3).err
    cluster.run(*restore, "--lineage", lineage)
    assert cluster.read() == "newest"
