"""Members of a cluster file have the same IDs and different writes."""

import re
import shutil
import subprocess

import pytest

from lab.generators.salvage.server import running
from lab.support.extent import only_long
from lab.support.local import changing
from lab.support.local.raw_etcd import usual_binaries
from lab.support.waits import until
from tests.support.way_back import printed_way_back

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


def test_the_only_copy_is_not_replaced_and_can_be_chosen(forked):
    cluster, _ = forked
    assert "CLU-002" in repr(cluster.run("member", "replace", "etcd-2", "--yes", code=3))
    split = cluster.run("doctor", "-o", "json", code=1).document["findings"][0]
    chosen = cluster.run(*split["commands"][-1]["argv"][1:], "--yes")
    cluster.run(*printed_way_back(chosen.out).keys, "--yes")
    assert "chosen" in repr(cluster.run("kv", "get", "/kept"))
    assert "new" in cluster.run("kv", "get", "/other").out


@only_long
def test_a_copy_whose_keys_are_only_in_the_wal_is_not_replaced(forked):
    cluster, folders = forked
    shutil.copy(folders[2].parents[1] / "early/snap/db", folders[2] / "snap/db")
    for number in range(5):  # so that the log of the others is the longer one
        cluster.run("kv", "put", f"/later/{number}", "1")
    assert "CLU-002" in repr(cluster.run("member", "replace", "etcd-2", "--yes", code=3))


@only_long
def test_keys_in_the_wal_that_the_others_have_deleted_make_no_other_history(forked):
    cluster, folders = forked
    cluster.run("down", "--yes")
    for each in folders[:2]:
        shutil.rmtree(each)
        (each.parents[1] / "late").rename(each)
    late = folders[2].rename(folders[2].parents[1] / "late")
    shutil.copy(late.parent / "early/snap/db", late / "snap/db")
    cluster.run("up", code=None)
    cluster.run("kv", "del", "/kept")
    late.rename(folders[2])
    assert "is healthy" in cluster.run("member", "replace", "etcd-2", "--yes").out


@only_long
def test_the_log_shows_the_other_history_of_a_damaged_database(forked):
    cluster, folders = forked
    (folders[2] / "snap/db").write_bytes(b"damaged")
    for number in range(5):
        cluster.run("kv", "put", f"/later/{number}", "1")
    cluster.run("kv", "put", "/kept", "chosen")
    assert "CLU-002" in repr(cluster.run("member", "replace", "etcd-2", "--yes", code=3))


def test_no_command_starts_the_only_copy_of_writes_that_a_compaction_hides(forked):
    cluster, _ = forked
    for number in range(5):
        revision = cluster.run("ctl", "--", "put", "/beat", str(number), "-w", "json").document
    cluster.run("ctl", "--", "compact", str(revision["header"]["revision"]))
    for command in (("up",), ("repair", "--yes")):
        refused = cluster.run(*command, code=3)
        assert "--member etcd-2" in refused.err
    assert "etcd-2" not in cluster.members()
    serving = cluster.members()
    repaired = cluster.run("repair", "--yes", "--member", "etcd-1")
    cluster.run(*printed_way_back(repaired.out).keys, "--yes")
    assert "chosen" in cluster.run("kv", "get", "/kept").out
    assert serving.items() < cluster.members().items()
    assert cluster.renamed_data_directories()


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
    cluster.run(*split["commands"][0]["argv"][1:], "--yes")
    assert cluster.renamed_data_directories()
    cluster.run("status")
    assert "new" in cluster.run("kv", "get", "/other").out


def restore_by_hand(member_folder, snapshot):
    """With the name, the peers and the token that the member has, so that it keeps its IDs."""
    wanted = r"--(?:name|initial-cluster|initial-cluster-token|initial-advertise-peer-urls)=[^\s']+"
    flags = re.findall(wanted, (member_folder / "run").read_text())
    etcd = usual_binaries()[0]
    restored = member_folder / "restored"
    tool = [etcd.etcdutl or etcd.etcdctl, "snapshot", "restore", snapshot, f"--data-dir={restored}"]
    subprocess.run([*tool, *flags], check=True, capture_output=True)
    shutil.rmtree(member_folder / "data/member")
    (restored / "member").rename(member_folder / "data/member")


def snapshot_with(keys, folder):
    with running(usual_binaries()[0], folder) as (member, session):
        for key in keys:
            session.call("Put", key=key, value=b"1")
        save = [member.binaries.etcdctl, "--endpoints", member.client_url, "snapshot", "save"]
        subprocess.run([*save, folder / "saved.db"], check=True, capture_output=True)
    return folder / "saved.db"


@pytest.mark.parametrize(
    ("of_two", "of_one", "later_writes"),
    [([b"a", b"b"], [b"own"], 10), ([b"a"], [b"a", b"own"], 0)],
    ids=["behind, with later writes", "ahead"],
)
@only_long
def test_a_member_restored_from_another_snapshot_is_not_replaced(
    tmp_path, of_two, of_one, later_writes
):
    shared = snapshot_with(of_two, tmp_path / "two")
    single = snapshot_with(of_one, tmp_path / "one")
    cluster = changing.Cluster.at(tmp_path)
    try:
        cluster.begin_with(3, "--no-tls")
        cluster.run("down", "--yes")
        folders = sorted(cluster.state.glob("members/*"))
        for folder, snapshot in zip(folders, (shared, shared, single), strict=True):
            restore_by_hand(folder, snapshot)
        cluster.run("up", code=None)
        for number in range(later_writes):
            cluster.run("kv", "put", f"/later/{number}", "1")
        assert (
            cluster.run("doctor", "-o", "json", code=1).document["findings"][0]["rule"] == "CLU-002"
        )
        replace = ("member", "replace", "etcd-2", "--allow-reduced-redundancy", "--yes")
        refused = cluster.run(*replace, code=3)
        assert "CLU-002" in repr(refused)
        stop, rename = re.findall(r"^ +((?:kill|mv) .*)$", refused.out + refused.err, re.MULTILINE)
        subprocess.run(["sh", "-c", f"{stop} && {rename}"], check=True)
        until(lambda: "etcd-2" not in cluster.members())
        cluster.run(*replace)
        cluster.run("status")
    finally:
        cluster.close()
