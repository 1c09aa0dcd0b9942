"""`backup prune --kept-copies` on a real local cluster."""

import json
import shutil
from datetime import UTC, datetime

import pytest

from etcdpilot.state.directory import StateFolder
from etcdpilot.state.lock import locked
from tests.local.backup.saved_clusters import NEWEST, saved, up
from tests.local.restoring import Restoring

pytestmark = [pytest.mark.local, pytest.mark.timeout(600)]
PRUNE = ("backup", "prune", "--kept-copies")


@pytest.fixture
def cluster(tmp_path):
    here = Restoring.at(tmp_path)
    try:
        up(here, NEWEST, 1).run_with_client(lambda client: client.kv.put("/app/a", "1"))
        yield here
    finally:
        here.destroy()


def data_of(cluster):
    return next(cluster.path.rglob("members/etcd-0/data"))


def pruned(cluster, *words, code=0):
    return cluster.run(*PRUNE, *words, "-o", "json", code=code).document["kept_copies"]


def test_copies_go_only_with_the_option_and_an_answer_after_their_keys_were_counted(cluster):
    cluster.run_with_client(lambda client: client.kv.put("/app/b", "a secret"))
    by_hand = shutil.copytree(data_of(cluster) / "member", data_of(cluster) / "member.bak")
    snapshot = saved(cluster, str(cluster.state / "before-repair-20200101T000000Z.db"))
    cluster.run_with_client(lambda client: client.kv.delete("/app/b"))

    cluster.run("backup", "prune", "--keep-last", "1", "--yes")
    cluster.run(*PRUNE, code=3)
    assert by_hand.exists() and snapshot.exists()

    copies = pruned(cluster, "--yes")
    only_here = [{"prefix": "/app/", "lost": 1, "changed": 0, "added": 0}]
    assert [(x["deleted"], x["keys"]["prefixes"]) for x in copies] == [(True, only_here)] * 2
    assert "a secret" not in json.dumps(copies)
    assert not by_hand.exists() and not list(cluster.state.glob("before-repair-*"))


def test_the_only_data_left_needs_its_name_and_consent(cluster):
    cluster.run("down", "--yes")
    data = data_of(cluster)
    cluster.run(*PRUNE, f"etcd-0:{data}", "--yes", "--accept-data-loss", code=2)
    old = (data / "member").rename(data / "member.bak")
    (copy,) = pruned(cluster, "--yes", "--accept-data-loss")
    assert (copy["held_by"], copy["keys"]["lost"]) == ("last-data", 2)
    pruned(cluster, copy["name"], "--yes", code=3)
    words = (str(old), "--yes", "--accept-data-loss")
    with locked(StateFolder(cluster.state), "apply", datetime.now(UTC)):
        cluster.run(*PRUNE, *words, code=3)
        assert pruned(cluster, *words, "--dry-run")[0]["held_by"] is None
    assert old.exists()
    pruned(cluster, *words, "--data-dir", str(data), "--state", str(cluster.path / "home"))
    assert not old.exists()


def test_an_unfinished_restore_keeps_its_source_and_lets_other_copies_go(cluster):
    data = data_of(cluster)
    source, other = (shutil.copytree(data / "member", data / f"member.{x}") for x in ("bak", "old"))
    cluster.run_and_kill("before:2", "restore", f"etcd-0:{source}", "--yes")
    holds = {each["path"]: each["held_by"] for each in pruned(cluster, "--yes")}
    assert holds == {str(source): "restore", str(other): None}
    cluster.run_slow_command("restore", f"etcd-0:{source}", "--yes")


def test_a_member_on_deleted_files_does_not_stand_in_for_a_copy(cluster):
    member = data_of(cluster) / "member"
    shutil.copytree(member, member.with_suffix(".bak"))
    for file in member.glob("*/*"):
        file.unlink()
    assert [each["held_by"] for each in pruned(cluster, "--yes")] == ["last-data"]
