"""The dashboard and the maintenance of a real cluster whose state is shared."""

from __future__ import annotations

from pathlib import Path

import pytest

from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from lab.support.local.changing import Cluster
from lab.support.local.dashboard_server import Server
from lab.support.waits import until

pytestmark = [pytest.mark.local, pytest.mark.timeout(600)]


def test_the_dashboard_and_the_maintenance_work_with_a_shared_state(tmp_path: Path) -> None:
    key, store = tmp_path / "team.key", tmp_path / "store"
    key.write_text(new_identity())
    cluster = Cluster.at(tmp_path, ETCDPILOT_DECRYPT_WITH=str(key))
    elsewhere = ("-f", str(cluster.file), "--state", str(tmp_path / "elsewhere"))
    server = Server(cluster)
    try:
        cluster.begin_with(1)
        section = f"state: {{store: {store}, encrypt-to: {public_key_of(key.read_text())}}}\n"
        cluster.file.write_text(
            f"{cluster.file.read_text()}{section}backup: {{store: {tmp_path}/b}}\n"
        )
        cluster.run("state", "share", "--yes")
        cluster.run("upkeep", "run", "--only", "backup")
        assert "backup" in cluster.run(*elsewhere, "upkeep", "status", code=None).out

        server.start()
        server.log_in()
        assert server.ended(server.approve(do="restart"))["error"] is None
        assert "restart etcd-0" in cluster.run(*elsewhere, "journal").out

        store.rename(tmp_path / "away")
        assert cluster.run("kv", "get", "kept", "--raw").out == "from the beginning"
        assert "TOOL-006" in cluster.run("doctor", code=None).out
        until(lambda: server.states() == {"etcd-0": "voting"})
    finally:
        if server.process is not None:
            server.kill()
        cluster.destroy()
