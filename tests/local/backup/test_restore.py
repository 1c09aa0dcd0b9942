"""Restoring real local clusters: content, cluster ID, interruptions, and files that are not
snapshots."""

from __future__ import annotations

import os
import shutil
import signal
import sqlite3
import subprocess
import time
from pathlib import Path

import pytest

from etcdpilot.etcd.call_errors import Compacted, OutOfSpace
from lab.support.etcd_versions import Etcd
from lab.support.extent import LONG, in_turn, only_long
from lab.support.local.changing import EVERY_MOMENT, KILLED
from tests.local.backup.saved_clusters import NEWEST, RUN, require_healthy, saved, up
from tests.local.restoring import KEYS, Restoring, fill, in_the_long_form

pytestmark = [pytest.mark.local, pytest.mark.timeout(1800 if LONG else 300)]


@pytest.fixture
def cluster(tmp_path: Path):
    here = Restoring.at(tmp_path)
    yield here
    here.destroy()


@pytest.mark.quick
@pytest.mark.parametrize("etcd", RUN if LONG else RUN[:1], ids=str)
def test_a_restored_cluster_holds_what_the_snapshot_holds_under_a_new_identity(
    cluster: Restoring, etcd: Etcd
) -> None:
    up(cluster, etcd, 3)
    if LONG:
        cluster.edit("etcd:\n", "etcd:\n  options: {quota-backend-bytes: 4GiB}\n")
        cluster.run("apply", "--yes")
    cluster.run_with_client(fill)
    snapshot = saved(cluster)
    before = cluster.run("status", "-o", "json").document["cluster"]
    cluster.run_with_client(lambda client: client.kv.delete("/bulk/", prefix=True, timeout=120))
    cluster.remember_data()
    said = cluster.run_slow_command("restore", "s.db", "--yes")
    require_healthy(cluster)
    found = cluster.compared_with(snapshot)
    assert (
        found.differences == ()
        and found.keys == KEYS - 1 + 20 + 3 + 1
        and (found.leases, found.users) == (3, 2)
    )
    after = cluster.run("status", "-o", "json").document["cluster"]
    assert after["id"] != before["id"]
    assert after["revision"] > 1_000_000_000
    cluster.old_data_is_there()
    assert len(cluster.renamed_data_directories()) == 3 and "etcdpilot undo " in said


@only_long
def test_a_restore_that_was_killed_at_any_step_is_finished_by_the_same_command(
    cluster: Restoring,
) -> None:
    up(cluster, NEWEST)
    snapshot = saved(cluster)
    cluster.run("ctl", "--", "put", "kept", "written later")
    cluster.remember_data()
    moments = in_turn(EVERY_MOMENT)
    runs = cluster.run_with_kills(
        "restore", "s.db", "--yes", again=("restore", "--yes"), moments=moments
    )
    if moments == ("before:2",):
        assert runs == 10, "one killed run for each of the nine steps, and a complete one"
    require_healthy(cluster)
    assert cluster.compared_with(snapshot).differences == ()
    cluster.old_data_is_there()


@only_long
def test_a_restore_that_has_stopped_the_members_is_cancelled_as_advised(cluster: Restoring) -> None:
    up(cluster, NEWEST)
    saved(cluster)
    cluster.run("ctl", "--", "put", "kept", "written later")
    before = cluster.run("status", "-o", "json").document["cluster"]["id"]
    assert cluster.run_and_kill("before:6", "restore", "s.db", "--yes").code == KILLED
    assert cluster.members() == {}
    assert "etcdpilot restore --cancel" in cluster.run("up", code=3).err
    cluster.run("restore", "--cancel", "--yes")
    assert cluster.run("status", "-o", "json").document["cluster"]["id"] == before
    assert "written later" in cluster.run("kv", "get", "kept").out
    assert not list(cluster.path.rglob("*.restoring"))


@in_the_long_form
def test_restore_does_nothing_else_between_stopping_the_old_and_starting_the_new_cluster(
    cluster: Restoring,
) -> None:
    up(cluster, NEWEST)
    saved(cluster)
    assert cluster.run_and_kill("before:6", "restore", "s.db", "--yes").code == KILLED
    for verb in (
        ("apply", "--yes"),
        ("up",),
        ("restart", "--yes"),
        ("member", "remove", "etcd-2", "--yes"),
    ):
        refused = cluster.run(*verb, code=3).err
        assert "is not finished" in refused and "etcdpilot restore" in refused
    assert cluster.members() == {}
    cluster.run("restore", "--yes")
    require_healthy(cluster)


@in_the_long_form
def test_a_restore_can_be_started_again_with_another_snapshot(cluster: Restoring) -> None:
    up(cluster, NEWEST)
    saved(cluster, "one.db")
    cluster.run("ctl", "--", "put", "kept", "later")
    saved(cluster, "two.db")
    assert cluster.run_and_kill("before:12", "restore", "one.db", "--yes").code == KILLED
    (cluster.path / "one.db").unlink()
    cluster.run("restore", "two.db", "--yes")
    require_healthy(cluster)
    assert cluster.run("ctl", "--", "get", "kept", "--print-value-only").out == "later\n"


def test_restore_refuses_a_damaged_snapshot_before_it_changes_anything(
    cluster: Restoring, tmp_path: Path
) -> None:
    up(cluster, NEWEST, 1)
    good = saved(cluster)
    other = Restoring.at(tmp_path / "other")
    other.path.mkdir()
    try:
        foreign = saved(up(other, NEWEST, 1))
    finally:
        other.close()
    data = good.read_bytes()
    flipped = bytearray(data)
    flipped[len(data) // 2] ^= 1
    files = {
        "truncated.db": data[: len(data) // 2],
        "flipped.db": bytes(flipped),
        "copied.db": data[:-32],
        "text.db": b"this is no snapshot\n" * 500,
        "empty.db": b"",
        "foreign.db": foreign.read_bytes(),
    }
    for name, content in files.items():
        (cluster.path / name).write_bytes(content)
    with sqlite3.connect(cluster.path / "other-kind.db") as database:
        database.execute("create table t (a)")
    before = cluster.pids()
    for name in (*files, "other-kind.db"):
        refused = cluster.run("restore", name, "--yes", code=3).err
        assert "Nothing was changed" in refused, (name, refused)
    assert cluster.run("restore", "missing.db", "--yes", code=2).err.startswith(
        "✗ The snapshot missing.db does not exist"
    )
    assert cluster.pids() == before and cluster.renamed_data_directories() == []
    assert not (cluster.state / "operations.json").exists()
    # With these options, two of them are accepted.
    cluster.run("restore", "copied.db", "--without-checksum", "--yes")
    require_healthy(cluster, 1)
    cluster.run("restore", "foreign.db", "--of-another-cluster", "--yes")
    require_healthy(cluster, 1)


@in_the_long_form
def test_a_snapshot_from_before_an_earlier_restore_is_of_this_cluster(cluster: Restoring) -> None:
    up(cluster, NEWEST, 1)
    saved(cluster, "one.db")
    cluster.run("restore", "one.db", "--yes")
    saved(cluster, "two.db")
    cluster.run("restore", "one.db", "--yes")
    cluster.run("restore", "two.db", "--yes")
    require_healthy(cluster, 1)


@pytest.mark.parametrize("etcd", RUN if LONG else RUN[-1:], ids=str)
def test_a_snapshot_taken_under_nospace_is_restored_into_a_cluster_that_writes(
    cluster: Restoring, etcd: Etcd
) -> None:
    up(cluster, etcd, 1)
    cluster.edit("etcd:\n", "etcd:\n  options: {quota-backend-bytes: 16MiB}\n")
    cluster.run("apply", "--yes")

    async def fill_up(client) -> None:
        with pytest.raises(OutOfSpace):
            for _ in range(100):
                await client.kv.put("again and again", os.urandom(1_000_000), timeout=20)

    cluster.run_with_client(fill_up)
    snapshot = saved(cluster)
    assert "NOSPACE" in cluster.run("restore", "s.db", "--yes").out
    require_healthy(cluster, 1)
    cluster.run("ctl", "--", "put", "again", "writes")
    assert cluster.run("-o", "json", "status").document["cluster"]["alarms"] == []
    assert snapshot.exists()


@in_the_long_form
def test_a_watch_from_a_revision_that_a_restore_removed_ends_with_an_error(
    cluster: Restoring,
) -> None:
    up(cluster, NEWEST, 1)
    saved(cluster)
    for _ in range(5):
        cluster.run("ctl", "--", "put", "kept", "later")
    seen = cluster.run("-o", "json", "status").document["cluster"]["revision"]
    cluster.run("restore", "s.db", "--yes")

    async def watch(client) -> None:
        async with client.watch("kept", start_revision=seen + 1) as events:
            async for _ in events:
                return

    with pytest.raises(Compacted):
        cluster.run_with_client(watch)


@in_the_long_form
def test_a_cluster_comes_back_in_another_size_and_into_another_cluster(
    cluster: Restoring, tmp_path: Path
) -> None:
    up(cluster, NEWEST)
    snapshot = saved(cluster)
    cluster.name_members(1)
    cluster.run("apply", "--yes", "--allow-removal", "etcd-0", "--allow-removal", "etcd-2")
    cluster.run("restore", "s.db", "--yes")
    require_healthy(cluster, 1)
    assert list(cluster.members()) == ["etcd-1"] and len(cluster.renamed_data_directories()) == 3
    cluster.name_members(0, 1, 2, 3, 4)
    cluster.run("apply", "--yes")
    cluster.run("restore", "s.db", "--yes")
    require_healthy(cluster, 5)
    assert cluster.compared_with(snapshot).differences == ()
    other = Restoring.at(tmp_path / "other")
    other.path.mkdir()
    try:
        up(other, NEWEST, 1)
        other.run("down")
        cluster.run("restore", "s.db", "--into", str(other.file), "--yes")
        require_healthy(other, 1)
        assert other.compared_with(snapshot).differences == ()
        require_healthy(cluster, 5)
    finally:
        other.close()


@only_long
@pytest.mark.parametrize("etcd", RUN, ids=str)
def test_a_member_that_was_down_during_a_restore_never_joins_the_restored_cluster(
    cluster: Restoring, etcd: Etcd
) -> None:
    up(cluster, etcd)
    saved(cluster)
    cluster.run("ctl", "--", "put", "kept", "what the dead one knows")
    cluster.kill("etcd-2")
    home = cluster.state / "members" / "etcd-2"
    home.rename(cluster.path / "gone")
    cluster.run("restore", "s.db", "--lost", "etcd-2", "--yes")
    shutil.rmtree(home, ignore_errors=True)
    (cluster.path / "gone").rename(home)
    refused = subprocess.run(
        ["/bin/sh", home / "run"], capture_output=True, text=True, timeout=60, check=False
    )
    Path(refused.stderr.partition("all the same: touch ")[2].strip()).touch()
    ghost = subprocess.Popen(
        ["/bin/sh", str(home / "run")],
        stdin=subprocess.DEVNULL,
        stdout=(cluster.path / "ghost.log").open("wb"),
        stderr=subprocess.STDOUT,
        start_new_session=True,
    )
    try:
        deadline = time.monotonic() + 30
        while b"cluster ID mismatch" not in (cluster.path / "ghost.log").read_bytes():
            assert ghost.poll() is None and time.monotonic() < deadline, (
                cluster.path / "ghost.log"
            ).read_text()[-3000:]
            time.sleep(0.05)
        status = cluster.run("-o", "json", "status", code=1).document
        states = {row["name"]: row["state"] for row in status["members"]}
        assert states == {"etcd-0": "voting", "etcd-1": "voting", "etcd-2": "absent"}
        assert status["cluster"]["quorum"]["voters"] == 2
        for _ in range(5):
            assert (
                cluster.run("ctl", "--", "get", "kept", "--print-value-only").out
                == "from the beginning\n"
            )
        # `apply` stops it, renames its data, and adds it as a new member.
        cluster.run("apply", "--yes")
        require_healthy(cluster)
        assert ghost.wait(10) is not None
    finally:
        if ghost.poll() is None:
            ghost.send_signal(signal.SIGKILL)
            ghost.wait()
    assert any("etcd-2/data.aside" in each for each in cluster.renamed_data_directories())


@pytest.mark.parametrize("etcd", RUN[:1], ids=str)
def test_the_guard_keeps_old_data_from_starting_once_the_new_identity_is_written(
    cluster: Restoring, etcd: Etcd
) -> None:
    up(cluster, etcd)
    saved(cluster)
    # The files are written, but the data is not moved yet.
    assert cluster.run_and_kill("before:6", "restore", "s.db", "--yes").code == KILLED
    started = subprocess.run(
        ["/bin/sh", str(cluster.state / "members" / "etcd-0" / "run")],
        capture_output=True,
        text=True,
        check=False,
    )
    assert started.returncode == 1 and "another cluster" in started.stderr
    cluster.run("restore", "--yes")
    require_healthy(cluster)


def test_restore_asks_for_confirmation(cluster: Restoring) -> None:
    up(cluster, NEWEST, 1)
    saved(cluster)
    before = cluster.pids()
    assert "no terminal" in cluster.run("restore", "s.db", code=3).err
    assert "which snapshot" in cluster.run("restore", "--yes", code=2).err
    assert (
        "no member etcd-7"
        in cluster.run("restore", "s.db", "--yes", "--lost", "etcd-7", code=2).err
    )
    assert cluster.pids() == before and not (cluster.state / "operations.json").exists()


@in_the_long_form
def test_a_second_restore_is_refused_and_names_the_first(cluster: Restoring) -> None:
    up(cluster, NEWEST)
    saved(cluster)
    first = cluster.begin("restore", "s.db", "--yes")
    try:
        deadline = time.monotonic() + 20
        while not (cluster.state / "operations.json").exists():
            assert time.monotonic() < deadline and first.poll() is None
            time.sleep(0.01)
        assert (
            "Another etcdpilot is changing" in cluster.run("restore", "s.db", "--yes", code=3).err
        )
    finally:
        first.communicate(timeout=60)
    assert first.returncode == 0
    require_healthy(cluster)
