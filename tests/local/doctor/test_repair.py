"""`repair` heals a local cluster, and `--yes` answers no question that only a person can."""

import os
import shlex
import shutil
import signal

import pytest

from lab.support.extent import only_long
from lab.support.local.changing import Cluster
from tests.local.outages import lose_two_members, stop_two_members

pytestmark = [pytest.mark.local, pytest.mark.timeout(600)]
NAMES = ("etcd-0", "etcd-1", "etcd-2")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    built = Cluster.at(tmp_path_factory.mktemp("repair")).begin_with(3)
    yield built
    built.destroy()


def repair(cluster, *words, code=0):
    return cluster.run("repair", "-o", "json", *words, code=code, patience=240).document


def records(cluster):
    files = (each for each in cluster.state.rglob("*") if "members" not in each.parts)
    return {each: each.read_bytes() for each in files if each.is_file()}, cluster.members()


def lose_data(cluster, name):
    cluster.kill(name)
    shutil.rmtree(cluster.state / "members" / name / "data")


def test_a_healthy_cluster_is_left_alone(cluster):
    before = records(cluster)
    assert repair(cluster, "--yes")["healthy"]
    assert records(cluster) == before


def test_a_stopped_member_is_started_only_after_consent_and_a_backup(cluster):
    cluster.kill("etcd-1")
    before = records(cluster)
    (plan,) = repair(cluster, "--yes", "--dry-run", code=1)["plans"]
    assert records(cluster) == before
    assert repair(cluster, code=3)["changes"] == []

    report = repair(cluster, "--yes")
    assert report["changes"] == [each["title"] for each in plan["steps"]]
    assert [each["where"] for each in report["causes"]] == ["etcd-1"]
    cluster.run("backup", "verify", report["backup"])
    cluster.check_health()


@only_long
def test_a_member_without_data_is_replaced_although_the_repair_is_killed(cluster):
    lose_data(cluster, "etcd-2")
    assert cluster.run_and_kill("after:5", "repair", "--yes").code == -signal.SIGKILL
    repair(cluster, "--yes")
    cluster.assert_healthy_and_unchanged(*NAMES)


@only_long
def test_a_repair_finishes_after_a_kill_at_each_step(cluster):
    lose_data(cluster, "etcd-2")
    assert cluster.run_with_kills("repair", "--yes", moments=("after:1", "before:2")) > 1
    cluster.assert_healthy_and_unchanged(*NAMES)


@only_long  # the test of the outage page does this in a terminal
def test_a_stopped_majority_is_started(cluster):
    stop_two_members(cluster)
    repair(cluster, "--yes")
    cluster.assert_healthy_and_unchanged(*NAMES)


@only_long
def test_a_hung_member_is_restarted(cluster):
    os.kill(cluster.members()["etcd-0"], signal.SIGSTOP)
    repair(cluster, "--yes")
    cluster.assert_healthy_and_unchanged(*NAMES)


@only_long
def test_yes_accepts_no_loss_and_the_printed_option_does(cluster):
    lose_two_members(cluster)
    report = repair(cluster, "--yes", code=3)
    assert report["changes"] == [] and report["error"]["facts"]["topic"] == "data-loss"
    cluster.run(*shlex.split(report["error"]["commands"][-1]["line"])[1:], patience=240)
    cluster.assert_healthy_and_unchanged(*NAMES)


@only_long
def test_a_recovery_that_is_killed_at_its_last_check_is_finished(cluster):
    lose_two_members(cluster)
    steps = repair(cluster, "--rebuild", code=3)["plans"][0]["steps"]
    cluster.run_and_kill(f"after:{2 * len(steps) - 1}", "repair", "--yes", "--rebuild")
    assert steps[-1]["title"] in repair(cluster, "--yes", "--rebuild")["changes"]
    cluster.assert_healthy_and_unchanged(*NAMES)


@only_long
def test_a_loss_that_only_the_salvage_shows_is_asked_about(cluster):
    for name in NAMES:
        cluster.kill(name)
    for wal in cluster.state.glob("members/*/data/member/wal/*.wal"):
        wal.write_bytes(b"\xff" * 4096)
    report = repair(cluster, "--yes", "--rebuild", code=3)
    answer = report["error"]["commands"][-1]["argv"][1:]
    assert report["changes"] == [] and answer[0] == "repair" and "--accept-data-loss" in answer
    cluster.run(*answer, patience=240)
    cluster.check_health()


@only_long
def test_by_endpoints_it_names_the_missing_access_and_gives_up_no_host_unasked(folder):
    folder.run("up", "--no-tls")
    url = folder.run("member", "list", "-o", "json").document[0]["client_urls"][0]
    Cluster.kill(folder, "etcd-2")
    report = repair(folder, "--yes", "--endpoints", url, code=3)
    assert report["changes"] == [] and "repair --host" in report["error"]["remedy"]
    folder.run(*report["error"]["commands"][-1]["argv"][1:])
    assert len(folder.run("member", "list", "-o", "json", "--endpoints", url).document) == 2
