"""The advice for hung members, and for a database that its keys fill, works as printed."""

from __future__ import annotations

import os
import re
import shutil
import signal
import sys
from contextlib import suppress
from pathlib import Path
from subprocess import TimeoutExpired, check_call

import pytest

from lab.support.extent import only_long
from lab.support.frozen import frozen
from lab.support.local.changing import KILLED, Cluster
from tests.local.advice import in_shell

pytestmark = pytest.mark.local


@pytest.fixture
def cluster(tmp_path):
    made = Cluster.at(tmp_path)
    yield made
    made.destroy()


@only_long
def test_a_suspended_majority_is_restarted(cluster):
    before = cluster.begin_with(3).members()
    for name in ("etcd-1", "etcd-2"):
        os.kill(before[name], signal.SIGSTOP)
    first = cluster.run("doctor", "-o", "json", code=1).document["findings"][0]
    assert first["rule"] == "CLU-003" and "Start" not in first["remedy"]
    in_shell(cluster, re.search("etcdpilot .*", first["remedy"])[0] + " --yes")
    assert cluster.members()["etcd-0"] == before["etcd-0"]
    cluster.assert_healthy_and_unchanged(*before)


def test_repair_restarts_a_suspended_member_without_letting_it_run(cluster, tmp_path):
    """Even while it shuts down, a former leader could revoke leases."""
    before = cluster.begin_with(1, "--no-tls").members()
    os.kill(before["etcd-0"], signal.SIGSTOP)
    done = cluster.run("repair", "--yes")
    assert "suspended (SIGSTOP)" in done.out + done.err
    assert cluster.members()["etcd-0"] != before["etcd-0"]
    logs = "".join(each.read_text() for each in tmp_path.rglob("*.log"))
    assert "ready to serve" in logs and "received signal" not in logs


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
@pytest.mark.parametrize("part", ["snap", pytest.param("wal", marks=only_long)])
def test_repair_spares_a_process_that_has_the_only_data(cluster, tmp_path, part):
    before = cluster.begin_with(1, "--no-tls").members()
    os.kill(before["etcd-0"], signal.SIGSTOP)
    shutil.rmtree(next(tmp_path.rglob(f"data/member/{part}")))
    said = cluster.run("repair", "--yes", code=1).err
    assert cluster.members() == before
    assert Path(re.search(r"cp (\S+) rescued.db\s.*\s+kill -CONT", said)[1]).stat().st_size


@only_long
@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_deleted_data_is_noticed_while_it_serves_and_outlasts_apply(cluster, tmp_path):
    before = cluster.begin_with(1, "--no-tls").members()
    next(tmp_path.rglob("data/member/snap/db")).unlink()
    assert "DATA-021" in cluster.run("repair", "--yes", code=1).out
    os.kill(before["etcd-0"], signal.SIGSTOP)
    assert "is not restarted" in cluster.run("apply", "--yes", code=6).err
    assert cluster.members() == before


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_a_member_that_serves_deleted_data_is_not_stopped_but_restored(cluster, tmp_path):
    before = cluster.begin_with(1, "--no-tls").members()
    next(tmp_path.rglob("data/member/snap/db")).unlink()
    for command in ("down", "restart"):
        assert "would lose its data" in cluster.run(command, "--yes", code=3).err
    assert "lose its data" in cluster.run("defrag", "--all", "--yes", code=3).err
    assert "was deleted" in cluster.run("status", code=1).out
    assert "Do not restart etcd-0" in repr(cluster.run("apply", "--yes"))
    assert cluster.members() == before

    finding = cluster.run("doctor", "-o", "json", code=1).document["findings"][0]
    copy, *_, convert, restore = finding["commands"]
    check_call(["sh", "-c", copy["line"]], cwd=cluster.path)
    cluster.run(*convert["argv"][1:])
    cluster.run("kv", "put", "later", "only in deleted files")
    next(tmp_path.rglob("data/member/wal/*.wal")).unlink()
    said = cluster.run(*restore["argv"][1:], "--yes", "--yes-i-mean", "dev", "--details").out
    assert "from the beginning" in cluster.run("kv", "get", "kept").out
    assert "were not kept" in " ".join(said.split())
    rescued = re.findall(r"etcd-0: (\S+-rescued)", said)[-1]
    cluster.run("kv", "undo", "later", "--backup", rescued, "--only-missing", "--yes")
    assert "only in deleted files" in cluster.run("kv", "get", "later").out

    next(tmp_path.rglob("data/member/snap/db")).unlink()
    assert "etcd-0 was not kept" in cluster.run("destroy", "--yes-i-mean", "dev").out
    assert not cluster.members()


@only_long
def test_repair_does_not_kill_a_majority_that_is_throttled_by_signals(cluster):
    before = cluster.begin_with(3, "--no-tls").members()
    repair = cluster.begin("repair", "--yes")
    for number, seconds in ((signal.SIGSTOP, 0.7), (signal.SIGCONT, 0.1)) * 30:
        for name in ("etcd-1", "etcd-2"):
            os.kill(before[name], number)
        with suppress(TimeoutExpired):
            repair.wait(seconds)
    repair.communicate(timeout=180)
    assert cluster.members() == before


@only_long
@pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="needs root on Linux")
@pytest.mark.parametrize("is_only_slow", [True, False])
def test_repair_kills_a_member_that_hangs_but_not_one_that_is_only_slow(cluster, is_only_slow):
    before = cluster.begin_with(3, "--no-tls").members()
    with frozen(before["etcd-2"], running=0.002 if is_only_slow else 0):
        repair = cluster.begin("repair", "--yes")
        with suppress(TimeoutExpired):
            repair.wait(90 if is_only_slow else 300)
    out, err = repair.communicate(timeout=180)
    assert repair.returncode == 0 and "… after" in out, out + err
    assert (cluster.members() == before) is is_only_slow, out


@pytest.mark.parametrize("members", [1, pytest.param(3, marks=only_long)])
def test_a_higher_quota_ends_the_alarm_also_after_an_interruption(cluster, members):
    cluster.begin_with(members, "--no-tls")
    for number in range(4):
        cluster.run("kv", "put", f"/{number}", "x" * 100_000)
    cluster.run("defrag", "--all", "--yes")
    cluster.edit("etcd:\n", "etcd:\n  options: {quota-backend-bytes: 100000}\n")
    assert "does not fit" in cluster.run("apply", "--yes", code=3).err
    cluster.edit("100000", "500000")
    cluster.run("apply", "--yes")
    too_much = ("kv", "put", "/more", "x" * 90_000)
    assert "etcdpilot repair" in cluster.run(*too_much, code=None).err
    said = cluster.run("recover", "nospace", "--yes", code=1).err
    assert cluster.run(*too_much, code=None).code
    cluster.edit("500000", re.search(r"`(\d+MiB)`", said)[1])
    steps = cluster.run("plan", "-o", "json").document["steps"]
    assert cluster.run_and_kill(f"before:{len(steps)}", "apply", "--yes").code == KILLED
    assert "disarm" in cluster.run("apply", "--yes").out
    cluster.run(*too_much)
