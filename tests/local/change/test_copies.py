"""No copy of acknowledged writes is given up, overwritten or outvoted without consent."""

import re
import shutil
import subprocess

import pytest

from etcdpilot import SyncClient
from lab.support.extent import long_case, only_long
from lab.support.guards import cutting_off_guard
from lab.support.local import changing
from lab.support.waits import until
from tests.support.way_back import printed_way_back

pytestmark = pytest.mark.local
LOST = ("etcd-1", "etcd-2")


@pytest.fixture
def cluster(tmp_path):
    cluster = changing.Cluster.at(tmp_path)
    try:
        yield cluster.begin_with(3, "--no-tls")
    finally:
        cluster.close()


def client_of(cluster, number):
    return SyncClient(url_of(cluster, number))


def value_at(cluster, number, key):
    with client_of(cluster, number) as client:
        found = client.get(key)
    return found and found.value


def with_options(cluster, options):
    cluster.edit("etcd:\n", f"etcd:\n  options: {options}\n")
    cluster.run("apply", "--yes")


def return_after_recovery(cluster, images=None):
    """Two members are given up, and then run again as the old cluster, perhaps from `images`."""
    homes = [cluster.state / "members" / name for name in LOST]
    for name, home in zip(LOST, homes, strict=True):
        cluster.kill(name)
        home.rename(cluster.path / name)
    cluster.run("recover", "quorum", "--lost", LOST[0], "--lost", LOST[1], "--yes")
    for name, home in zip(LOST, homes, strict=True):
        shutil.rmtree(home, ignore_errors=True)
        ((images or cluster.path) / name).rename(home)
        subprocess.run(["sh", "-c", cutting_off_guard(home / "etcdpilot.json")], check=True)
        subprocess.run(["sh", "-c", 'sh "$0" >/dev/null 2>&1 &', home / "run"], check=True)
    until(
        lambda: (
            cluster.run(
                "ctl", "--", "--endpoints", url_of(cluster, 1), "get", "kept", code=None
            ).out
        )
    )


def url_of(cluster, number):
    return f"http://127.0.0.1:{cluster.ports[number][0]}"


@pytest.mark.parametrize(("chosen", "later"), [("etcd-0", None), long_case("etcd-1", b"write")])
def test_later_writes_of_a_returned_majority_need_a_new_decision(cluster, chosen, later):
    return_after_recovery(cluster)
    with client_of(cluster, 1) as client:
        client.put("later", "write")
    for command in ("apply", "repair"):
        assert f"--member {chosen}" in cluster.run(command, "--yes", code=3).err
    assert value_at(cluster, 1, "later") == b"write"
    repaired = cluster.run("repair", "--yes", "--member", chosen)
    assert [value_at(cluster, number, "later") for number in range(3)] == [later] * 3
    cluster.run(*printed_way_back(repaired.out).keys, "--yes")
    assert value_at(cluster, 0, "later") == b"write"


@only_long
def test_a_returned_majority_without_later_writes_needs_none(cluster):
    return_after_recovery(cluster)
    cluster.run("repair", "--yes")
    cluster.assert_healthy_and_unchanged("etcd-0", *LOST)


@only_long
def test_a_majority_that_returns_from_older_disks_is_not_judged_by_its_revision(cluster):
    for name in LOST:
        shutil.copytree(
            cluster.state / "members" / name, cluster.path / "images" / name, symlinks=True
        )
    with client_of(cluster, 0) as client:
        for number in range(30):
            client.put("before", str(number))
    return_after_recovery(cluster, cluster.path / "images")
    with client_of(cluster, 1) as client:
        client.put("later", "write")
    assert "--member etcd-1" in cluster.run("repair", "--yes", code=3).err


@only_long
def test_a_cluster_that_is_behind_its_backup_starts_only_with_consent(cluster):
    members, image = cluster.state / "members", cluster.path / "image"
    cluster.run("down", "--yes")
    shutil.copytree(members, image, symlinks=True)
    cluster.run("up")
    cluster.run("kv", "put", "later", "write")
    cluster.run("backup", "save")
    cluster.run("down", "--yes")
    shutil.rmtree(members)
    image.rename(members)
    assert "--accept-data-loss" in cluster.run("up", code=3).err
    advice = re.search(r"etcdpilot (restore .*)", cluster.run("repair", "--yes", code=3).err)
    cluster.run(*advice[1].split(), "--yes")
    assert value_at(cluster, 0, "later") == b"write"


@only_long
def test_doctor_tells_that_a_running_cluster_is_behind_its_backup(cluster):
    members, image = cluster.state / "members", cluster.path / "image"
    cluster.run("down", "--yes")
    shutil.copytree(members, image, symlinks=True)
    cluster.run("up")
    cluster.run("kv", "put", "later", "write")
    cluster.run("backup", "save")
    assert "BAK-016" not in cluster.run("doctor").out
    cluster.run("down", "--yes")
    shutil.rmtree(members)
    image.rename(members)
    for script in members.glob("*/run"):  # machines that boot ask nobody
        subprocess.run(["sh", "-c", 'sh "$0" >/dev/null 2>&1 &', script], check=True)
    until(lambda: cluster.check_health(code=None).code == 0)  # its writes pass the old revision
    said = cluster.run("doctor", code=1).out
    print(said)
    advice = re.search(r"BAK-016.*?etcdpilot (restore [^\n]*)", said, re.S)
    cluster.run(*advice[1].split(), "--yes")
    assert value_at(cluster, 0, "later") == b"write"
    assert "BAK-016" not in cluster.run("doctor").out


@only_long
@pytest.mark.parametrize("still_runs", [True, False])
def test_an_interrupted_restore_has_no_consent_for_later_writes(cluster, still_runs):
    cluster.run("backup", "save", "old.db")
    cluster.run_and_kill("after:5", "restore", "old.db", "--yes")
    for home in (cluster.state / "members").iterdir():
        subprocess.run(["sh", "-c", 'sh "$0" >/dev/null 2>&1 &', home / "run"], check=True)
    put = ("ctl", "--", "--endpoints", url_of(cluster, 0), "put", "later", "write")
    until(lambda: cluster.run(*put, code=None).code == 0)
    for name in () if still_runs else ("etcd-0", *LOST):
        cluster.kill(name)
    question = cluster.run("repair", "--yes", code=3).err
    assert "--accept-data-loss" in question
    cluster.run(*re.search(r"etcdpilot (restore --cancel)", question)[1].split(), "--yes")
    assert value_at(cluster, 0, "later") == b"write"


def stop_with_older_majority(cluster):
    """Leave all members down, and a write only on etcd-0. Return the folder of the members."""
    members, images = cluster.state / "members", cluster.path / "images"
    cluster.run("down", "--yes")
    shutil.copytree(members, images, symlinks=True)
    cluster.run("up")
    cluster.run("kv", "put", "later", "write")
    cluster.run("down", "--yes")
    for name in LOST:
        shutil.rmtree(members / name)
        (images / name).rename(members / name)
    return members


@only_long
def test_the_only_copy_is_not_removed_because_the_cluster_file_lacks_it(cluster):
    members = stop_with_older_majority(cluster)
    for name in LOST:
        subprocess.run(
            ["sh", "-c", 'sh "$0" >/dev/null 2>&1 &', members / name / "run"], check=True
        )
    until(lambda: cluster.run("kv", "get", "kept", code=None).code == 0)
    cluster.name_members(1, 2)
    said = cluster.run("apply", "--allow-removal", "etcd-0", "--yes", code=3).err
    assert "CLU-002" in said and "--member etcd-0" in said


def test_a_named_ancestor_that_must_rejoin_is_refused_before_any_change(cluster):
    members = stop_with_older_majority(cluster)
    alone = (members / "etcd-2/run").read_text().replace("--name=", "--force-new-cluster --name=")
    subprocess.run(["sh", "-c", 'sh -c "$0" >/dev/null 2>&1 &', alone], check=True)
    put = ("ctl", "--", "--endpoints", url_of(cluster, 2), "put", "second", "history")
    until(lambda: cluster.run(*put, code=None).code == 0)
    said = cluster.run("repair", "--yes", "--member", "etcd-1", code=3).err
    assert "could only rejoin without its data" in said
    assert not list(members.glob("*/data.aside-*"))


def spoil_value(cluster, name):
    with (cluster.state / "members" / name / "data/member/snap/db").open("r+b") as file:
        until(lambda: file.seek(0) == 0 and b"from the beginning" in file.read())
        file.seek(0)
        for found in re.finditer(b"from the beginning", file.read()):
            file.seek(found.start())
            file.write(b"FROM")


@only_long
def test_no_member_is_filled_while_the_others_differ(cluster):
    wrong = cluster.leader()
    empty, right = sorted({"etcd-0", *LOST} - {wrong})
    spoil_value(cluster, wrong)
    cluster.kill(empty)
    shutil.rmtree(cluster.state / "members" / empty / "data/member")
    for command in (("member", "replace", empty), ("repair",)):
        assert f"--member {right}" in cluster.run(*command, "--yes", code=3).err
    cluster.run("repair", "--yes", "--member", right)
    assert {value_at(cluster, x, "kept") for x in range(3)} == {b"from the beginning"}


@only_long
def test_a_leader_that_a_majority_contradicts_fills_no_member(cluster):
    with_options(cluster, "{snapshot-count: 5}")
    wrong = cluster.leader()
    spoil_value(cluster, wrong)
    assert cluster.add(3, code=None).code
    assert cluster.states().get("etcd-3") != "voting"
    cluster.run("repair", "--yes", "--member", min({"etcd-0", "etcd-1"} - {wrong}))
    cluster.add(3)
    assert value_at(cluster, 3, "kept") == b"from the beginning"


def stop_until_forgotten(cluster):
    """Keep etcd-2 down until the others have purged their WAL and compacted."""
    with_options(cluster, "{snapshot-count: 5, max-wals: 1}")
    with client_of(cluster, 2) as client:
        for _ in range(3):  # the WAL records a commit only with a later entry
            client.put("beat", "old")
    cluster.kill("etcd-2")
    with client_of(cluster, 0) as client:
        for _ in range(150):  # more than two WAL files
            revision = client.put("beat", bytes(1_000_000)).header.revision
    cluster.run("ctl", "--", "compact", str(revision))
    until(
        lambda: (
            not list(cluster.state.glob("members/etcd-[01]/data/member/wal/" + "0" * 16 + "-*"))
        ),
        60,
    )


@only_long
def test_a_repair_shows_how_to_use_the_copy_that_it_could_not_compare(cluster):
    cluster.run("kv", "put", "/app/gone", "once")
    stop_until_forgotten(cluster)
    cluster.run("ctl", "--", "del", "/app/gone")
    report = cluster.run("repair", "--yes", "-o", "json").document
    (kept,) = cluster.state.glob("members/etcd-2/data/member.kept-*")
    assert report["kept"] == [{"place": "etcd-2", "path": str(kept)}]
    (task,) = report["afterwards"]
    diff, undo = (each["argv"][1:] for each in task["commands"])
    assert "/app/gone" in cluster.run(*diff, code=None).out
    cluster.run(*(word.replace("PREFIX", "/app/") for word in undo), "--yes")
    assert value_at(cluster, 2, "/app/gone") == b"once"


@only_long
def test_data_is_copied_before_its_start_if_the_others_have_forgotten_its_time(cluster):
    stop_until_forgotten(cluster)
    started = cluster.run("member", "start", "etcd-2", "--yes")
    assert "member.kept-" in started.out
    (kept,) = cluster.state.glob("members/etcd-2/data/member.kept-*")
    cluster.run("recover", "data", str(kept), "--out", "kept.db")
    assert b"beat" in (cluster.path / "kept.db").read_bytes()
