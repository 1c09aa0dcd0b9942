"""Repairs a kubeadm cluster from a machine that has only SSH access to its nodes."""

from __future__ import annotations

import signal
import subprocess
from collections.abc import Iterable
from pathlib import Path

from lab.hosts import Host
from lab.hosts.kubernetes.cluster import PATIENCE, Kubeadm
from lab.hosts.site import Site
from tests.kubernetes.nodes import expire

OF_ETCD = (
    "etcd/server.crt",
    "etcd/peer.crt",
    "etcd/healthcheck-client.crt",
    "apiserver-etcd-client.crt",
)
MEANT = ("--yes-i-mean", "prod")


def adopt(cluster: Kubeadm, folder: Path, nodes: Iterable[Host]) -> tuple[Site, str]:
    """In a directory without a cluster file. Also returns what `adopt` advises."""
    site = Site(cluster.lab, folder)
    hosts = (f"admin@{node.address}" for node in nodes)
    done = site.run("adopt", *hosts, "--etcd-dir", str(cluster.etcd), timeout=PATIENCE)
    return site.write(done.stdout), done.stderr


def repair(
    cluster: Kubeadm, folder: Path, nodes: Iterable[Host], *answers: str, killed_at: str = ""
) -> str:
    """Run `repair --host`. Return its output."""
    laptop = Site(cluster.lab, folder)
    hosts = ",".join(f"admin@{node.address}" for node in nodes)
    words = ("repair", "--host", hosts, "--yes", *answers)
    if killed_at:
        done = kill_and_repeat(laptop, killed_at, *words)
    else:
        done = laptop.run(*words, code=None, timeout=2 * PATIENCE)
        assert done.returncode in (0, 1), done  # etcd's gateway may need two minutes more
    print(done.stdout, done.stderr)
    assert "Cluster file" not in done.stdout
    return done.stdout


def kill_and_repeat(site: Site, moment: str, *words: str) -> subprocess.CompletedProcess[str]:
    """`moment`: as `lab.support.crash_injection` describes it, counted from an empty journal."""
    killed = site.run_and_kill(moment, *words)
    assert killed.returncode == -signal.SIGKILL, killed.stdout + killed.stderr
    site.expire_locks()
    return site.run(*words, timeout=2 * PATIENCE)


def manifests_of(nodes: Iterable[Host]) -> dict[tuple[str, str], bytes]:
    return {
        (node.name, file.name): file.read_bytes()
        for node in nodes
        for file in (node.root / "etc/kubernetes/manifests").glob("[!.]*")  # as the kubelet
    }


def let_all_expire(nodes: Iterable[Host], *others: str) -> None:
    """Open connections would outlast the certificates, so their programs are killed."""
    for node in nodes:
        expire(node, *OF_ETCD, *others)
    for node in nodes:
        node.kill("kube-apiserver")
        node.kill("etcd")


def config_maps(node: Host) -> list[str]:
    """From the API server of this node, which must answer at once."""
    return node.output_of("kubectl get configmaps -o jsonpath={.items[*].metadata.name}").split()
