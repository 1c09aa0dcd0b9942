"""Faults of local clusters that etcdpilot manages, and the finding that `doctor` must report first.
Unlike in `real_faults.py`, `doctor` also uses the cluster file and the hosts."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from lab.support.local.changing import Cluster

Break = Callable[[Cluster], object]


@dataclass(frozen=True)
class ManagedFault:
    """A fault, and the finding that must come first: its rule, and a part of its `where`."""

    title: str
    cause: Break
    rule: str
    where: str = "cluster"


@contextmanager
def broken_cluster(fault: ManagedFault, etcd: Path, folder: Path) -> Iterator[Cluster]:
    cluster = Cluster.at(folder)
    try:
        cluster.begin_with(3, "--etcd-dir", str(etcd))
        fault.cause(cluster)
        yield cluster
    finally:
        cluster.close()


def findings_of(cluster: Cluster) -> list[dict[str, Any]]:
    return cluster.run("doctor", "-o", "json", code=None).document["findings"]


def first_of_managed(fault: ManagedFault, etcd: Path, folder: Path) -> dict[str, Any]:
    """Start a cluster, break it, and ask `doctor`."""
    with broken_cluster(fault, etcd, folder) as cluster:
        return next(iter(findings_of(cluster)), {})


def lost_data(cluster: Cluster) -> None:
    cluster.kill("etcd-1")
    shutil.rmtree(cluster.state / "members" / "etcd-1" / "data")


def stopped(cluster: Cluster) -> None:
    cluster.kill("etcd-1")


def interrupted(cluster: Cluster) -> None:
    client, peer = cluster.ports[3]
    ports = ("--client-port", str(client), "--peer-port", str(peer))
    cluster.run_and_kill("before:6", "member", "add", "etcd-3", *ports, "--yes")


def other_option(cluster: Cluster) -> None:
    cluster.edit("etcd:\n", "etcd:\n  options: {max-txn-ops: 256}\n")


def files(cluster: Cluster, pattern: str) -> list[Path]:
    return sorted((cluster.state / "members" / "etcd-1").rglob(pattern))


def open_key(cluster: Cluster) -> None:
    for key in files(cluster, "*key*"):
        key.chmod(0o644)


def lost_certificate(cluster: Cluster) -> None:
    for certificate in files(cluster, "server.crt") + files(cluster, "server.pem"):
        certificate.unlink()


MANAGED = (
    ManagedFault("a stopped member has lost its data", lost_data, "DATA-001", "etcd-1"),
    ManagedFault("a member was stopped", stopped, "CLU-004", "etcd-1"),
    ManagedFault("a change was interrupted", interrupted, "TOOL-001"),
    ManagedFault("the cluster file asks for another option", other_option, "TOOL-002"),
    ManagedFault("all users can read a key", open_key, "TLS-009", "etcd-1"),
    ManagedFault("a certificate file is gone", lost_certificate, "CLU-004", "etcd-1"),
)


def is_named_first(fault: ManagedFault, found: dict[str, Any]) -> bool:
    return bool(found) and found["rule"] == fault.rule and fault.where in found["where"]
