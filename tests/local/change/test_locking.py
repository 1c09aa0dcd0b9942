"""Two commands on one local cluster, and requests to etcd that are sent only while a command holds
the lock."""

from __future__ import annotations

import asyncio
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.model.errors import LockLost
from etcdpilot.testing.local_cluster import LocalCluster
from lab.support.crash_injection import WITH_CRASH
from lab.support.local.changing import KILLED, Cluster
from lab.support.waits import until

pytestmark = pytest.mark.local


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster.at(tmp_path)
    try:
        yield made.begin_with(1)
    finally:
        made.destroy()


def is_stopped(pid: int) -> bool:
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T"


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux: reads /proc")
def test_a_suspended_command_keeps_the_lock_of_a_local_cluster(
    cluster: Cluster,
) -> None:
    copy = cluster.path / "copy"
    shutil.copytree(cluster.state, copy, ignore=shutil.ignore_patterns("members"))
    words = [
        sys.executable,
        *WITH_CRASH,
        "stop:after:1",
        "restart",
        "--yes",
    ]
    first = subprocess.Popen(
        words,
        cwd=cluster.path,
        env=cluster.environment,
        stdin=subprocess.DEVNULL,
        stdout=-1,
        stderr=-2,
        text=True,
    )
    try:
        until(lambda: is_stopped(first.pid), 30)
        for state in (cluster.state, copy):
            refused = cluster.run(
                "-f", str(cluster.file), "--state", str(state), "restart", "--yes", code=3
            )
            assert (
                f"restart, process {first.pid} of" in refused.err and "It has held" in refused.err
            ), refused.err
        assert "is at step 1/1 'restart etcd-0'" in refused.err, refused.err
    finally:
        first.send_signal(signal.SIGCONT)
        said, _ = first.communicate(timeout=60)
    assert first.returncode == 0, said
    members = shutil.ignore_patterns("members")
    shutil.copytree(cluster.state, copy, ignore=members, dirs_exist_ok=True)
    cluster.run("-f", str(cluster.file), "--state", str(copy), "restart", "--yes")


@pytest.mark.quick
def test_after_a_command_that_was_killed_the_next_one_says_what_it_was_doing(
    cluster: Cluster,
) -> None:
    assert cluster.run_and_kill("after:1", "restart", "--yes").code == KILLED
    said = cluster.run("restart", "--yes").err
    assert "during step 1/1 'restart etcd-0'. This command continues it." in said, said
    assert "interrupted" not in cluster.run("restart", "--yes").err


def test_no_request_that_changes_something_is_sent_without_permission(tmp_path: Path) -> None:
    with LocalCluster(members=1, tls=False, directory=tmp_path) as made:
        asyncio.run(try_to_change(made.endpoints))


async def try_to_change(endpoints: tuple[str, ...]) -> None:
    asked: list[str] = []

    async def refuse() -> None:
        asked.append("may I?")
        raise LockLost("Lost.")

    async with CoreClient(endpoints, before_change=refuse) as client:
        before = (await client.cluster.list()).members
        here = client.at(client.endpoints[0])
        changes = (
            client.kv.put("a", "b"),
            client.kv.compact(1),
            client.cluster.add_learner(("http://127.0.0.1:1",)),
            client.cluster.remove(before[0].id),
            client.cluster.update(before[0].id, ("http://127.0.0.1:1",)),
            client.cluster.promote(before[0].id),
            here.maintenance.move_leader(before[0].id),
            here.maintenance.defragment(),
            client.maintenance.enable_downgrade("3.4.0"),
            client.auth.enable(),
        )
        for change in changes:
            with pytest.raises(LockLost):
                await change
        assert len(asked) == len(changes)
        assert await client.kv.get("a") is None
        assert (await client.cluster.list()).members == before
