"""A backup in a directory is read where it is: also on a full disk, and while backups are
pruned."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from contextlib import suppress

import pytest

from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.verification import snapshot_named
from lab.support.local.changing import KILLED, Cluster

pytestmark = pytest.mark.local


@pytest.fixture
def cluster(tmp_path):
    made = Cluster.at(tmp_path, ETCDPILOT_BACKUPS=str(tmp_path / "store")).begin_with(1)
    yield made
    made.destroy()


@pytest.mark.skipif(
    os.geteuid() != 0 or sys.platform != "linux", reason="mounting a small disk needs root on Linux"
)
def test_a_backup_on_a_full_disk_can_be_used(cluster):
    disk = cluster.path / "store"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m,mode=700", "tmpfs", disk], check=True)
    try:
        cluster.run("backup", "save")
        with suppress(OSError):
            (disk / ".filler").write_bytes(bytes(1 << 20))
        (disk / "tmp").mkdir()
        cluster.environment["TMPDIR"] = str(disk / "tmp")
        for command in ("backup verify", "backup show", "backup drill", "restore --yes"):
            cluster.run(*command.split(), "latest")
        assert "kept" in cluster.run("kv", "export", "", "--backup", "latest").out
        said = cluster.run("backup", "save", code=5).err
        assert str(disk) in said and "Free some space" in said
    finally:
        subprocess.run(["umount", "-l", disk], check=True)


async def test_a_backup_that_is_needed_is_not_pruned(cluster):
    def save_and_prune():
        cluster.run("ctl", "--", "put", "another", "revision")
        cluster.run("backup", "save")
        cluster.run("backup", "prune", "--keep-last", "1", "--yes")

    cluster.run("backup", "save")
    async with snapshot_named("latest", DirectoryStore(cluster.path / "store"), "dev") as found:
        await asyncio.to_thread(save_and_prune)
    name = f"dev/{found.path.stem}"
    assert cluster.run_and_kill("before:1", "restore", name, "--yes").code == KILLED
    save_and_prune()
    cluster.run("restore", name, "--yes")
    assert cluster.run("ctl", "--", "get", "another").out == ""
    save_and_prune()
    assert not found.path.exists()
