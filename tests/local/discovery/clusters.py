"""Starts local clusters that form through discovery, and checks them."""

from __future__ import annotations

import os
import signal
from pathlib import Path

from etcdpilot.clusterfile.write import LocalMember, local_file
from lab.support.etcd_versions import Etcd
from lab.support.local.commands import Ended, Folder
from lab.support.local.raw_etcd import free_ports
from lab.support.waits import until

PATIENCE = 60.0


def write_cluster(
    folder: Folder, etcd: Etcd, bootstrap: str, *, members: int = 3, name: str = "dev"
) -> Path:
    """Write cluster.yaml. `bootstrap` is the value of that key, in one line of YAML."""
    ports = free_ports(2 * members)
    who = [
        LocalMember(f"etcd-{n}", ports[2 * n], ports[2 * n + 1], "127.0.0.1")
        for n in range(members)
    ]
    text = local_file(
        name,
        who,
        version=etcd.version,
        etcd_dir=str(etcd.directory),
        timers="loopback",
        tls=True,
        options=None,
    )
    path = folder.path / "cluster.yaml"
    path.write_text(f"{text}\nbootstrap: {bootstrap}\n")
    return path


def apply(folder: Folder, code: int | None = 0) -> Ended:
    return folder.run("apply", "--yes", code=code)


def require_formed(folder: Folder, members: int = 3) -> None:
    """Check that the cluster is healthy, that all members are voters, and that `apply` has nothing
    to do."""
    folder.check_health()
    status = folder.run("-o", "json", "status").document
    assert [row["state"] for row in status["members"]] == ["voting"] * members
    assert "Nothing to do" in apply(folder).out


def require_restart_without_discovery(folder: Folder) -> None:
    """Kill all members, and start them again with `apply`. They must not need the discovery
    service, which no longer runs."""
    for pid in folder.members().values():
        os.kill(pid, signal.SIGKILL)
    until(lambda: not folder.members(), what="all members exit")
    said = apply(folder)
    assert len(folder.members()) == 3, said.out
    folder.check_health()
    for pid in folder.members().values():
        words = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
        assert "--initial-cluster-state=existing" in words
        assert not any(word.startswith("--discovery") for word in words)
        assert (
            next(word for word in words if word.startswith("--initial-cluster=")).count("=http")
            == 3
        )
