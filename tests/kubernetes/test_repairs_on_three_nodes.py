"""The three emergencies of a kubeadm cluster with three control plane nodes. Each begins with only
SSH access, is killed once, and ends with a join of the fourth node."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.hosts import Host
from lab.hosts.kubernetes.cluster import PATIENCE, Kubeadm, use_api_server
from lab.hosts.site import Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.kubernetes.nodes import problems_in, wait_for_log
from tests.kubernetes.repairs import (
    MEANT,
    adopt,
    config_maps,
    kill_and_repeat,
    let_all_expire,
    manifests_of,
    repair,
)

pytestmark = only_long


@pytest.fixture(scope="module")
def cluster(settings_before: dict[str, str]) -> Iterator[Kubeadm]:
    with Kubeadm.up(nodes=3, spare=1) as built:
        yield built


def members_of(site: Site) -> list[str]:
    return sorted(each["name"] for each in site.json_output("status")["members"])


def reset(cluster: Kubeadm, node: Host) -> None:
    use_api_server(node, cluster.first)
    node.run("kubeadm reset --force", timeout=PATIENCE)
    cluster.wait_for(f"delete node {node.name} --ignore-not-found")


def test_a_restore_is_finished_and_includes_a_node_that_joins_later(
    cluster: Kubeadm, tmp_path: Path
) -> None:
    *nodes, new = cluster.lab.hosts
    cluster.kubectl("create configmap saved")
    Site(cluster.lab, tmp_path).run("backup", "save", "etcd.db", "--host", nodes[0].address)
    cluster.kubectl("delete configmap saved")
    cluster.kubectl("create configmap later")
    before = manifests_of(nodes)

    site, _ = adopt(cluster, tmp_path, nodes)
    kill_and_repeat(site, "after:5+0.5", "restore", "etcd.db", *MEANT)  # while the members stop

    for node in nodes:
        assert "saved" in config_maps(node) and "later" not in config_maps(node)
    assert manifests_of(nodes) == before
    cluster.join(new)

    # No command has seen the new node when all members stop, so only their data tells of it.
    elsewhere = Site(cluster.lab, tmp_path / "elsewhere")
    elsewhere.run("backup", "save", "etcd.db", "--host", new.address)
    cluster.kubectl("create configmap later")
    for node in cluster.lab.hosts:
        node.run("mv /etc/kubernetes/manifests/etcd.yaml /etc/kubernetes/")
    until(lambda: not any(node.runs("etcd") for node in cluster.lab.hosts), PATIENCE)
    site.run("restore", "elsewhere/etcd.db", *MEANT, timeout=2 * PATIENCE)
    assert members_of(site) == ["h1", "h2", "h3", "h4"] and "later" not in config_maps(new)

    reset(cluster, new)
    assert members_of(site) == ["h1", "h2", "h3"] and site.has_nothing_to_do()


def test_a_rolling_restart_keeps_the_quorum(cluster: Kubeadm, tmp_path: Path) -> None:
    site, _ = adopt(cluster, tmp_path, cluster.lab.hosts[:3])
    done = site.run("restart", "--yes", timeout=2 * PATIENCE)
    assert all(f"] restart {name}" in done.stdout + done.stderr for name in ("h1", "h2", "h3"))
    assert site.healthy()


def test_a_wrong_option_is_corrected_in_the_manifest(cluster: Kubeadm, tmp_path: Path) -> None:
    nodes = cluster.lab.hosts[:3]
    node = nodes[1]
    before = manifests_of(nodes)
    mistake = f"/--listen-peer-urls/s/{node.address}/{nodes[0].address}/"
    node.run(f"sed -i '{mistake}' /etc/kubernetes/manifests/etcd.yaml")
    wait_for_log(node, "cannot assign requested address")

    hosts = ",".join(f"admin@{each.address}" for each in nodes)
    laptop = Site(cluster.lab, tmp_path)
    done = laptop.run("repair", "--host", hosts, "--yes", timeout=2 * PATIENCE)

    assert "Old files" in done.stdout and "Cluster file" not in done.stdout
    assert manifests_of(nodes) == before
    cluster.wait_for_api(node)


def test_a_rescue_is_finished_after_all_certificates_have_expired(
    cluster: Kubeadm, tmp_path: Path
) -> None:
    *nodes, new = cluster.lab.hosts
    cluster.wait_for("create configmap before-expiry")
    let_all_expire(nodes)

    repair(cluster, tmp_path, nodes, killed_at="after:1+0.5")

    for node in nodes:
        assert "before-expiry" in config_maps(node)
        assert "<invalid>" not in node.output_of("kubeadm certs check-expiration")
    site, _ = adopt(cluster, tmp_path, nodes)
    cluster.join(new)
    assert site.healthy() and members_of(site) == ["h1", "h2", "h3", "h4"]
    reset(cluster, new)


def test_a_lost_quorum_is_recovered_and_the_nodes_that_return_are_stopped(
    cluster: Kubeadm, tmp_path: Path
) -> None:
    node, *gone, new = cluster.lab.hosts
    cluster.wait_for("create configmap last")
    cluster.kubectl("get configmap last")
    for each in gone:
        each.power_cut()
        each.unplug()

    words = ("--host", f"admin@{node.address}", "--etcd-dir", str(cluster.etcd), "--yes")
    asked = Site(cluster.lab, tmp_path).run("repair", *words, code=3, timeout=PATIENCE)
    lost = ("--lost", "h2", "--lost", "h3")
    assert "gone for good?" in asked.stderr and " ".join(lost) in asked.stderr
    said = repair(cluster, tmp_path, [node], *lost, killed_at="after:10")
    site, _ = adopt(cluster, tmp_path / "adopted", [node])

    assert "last" in config_maps(node)
    for line in (x for x in said.splitlines() if "delete node" in x):
        node.run(line, timeout=PATIENCE)
    cluster.join(new)
    assert members_of(site) == ["h1", "h4"]

    for each in gone:
        each.replug()
        each.power_on()

    laptop = Site(cluster.lab, tmp_path)
    hosts = ("--host", ",".join(f"admin@{each.address}" for each in cluster.lab.hosts))

    def second_cluster() -> bool:
        found = problems_in(laptop.json_output("doctor", *hosts))
        return any((x["rule"], x["severity"]) == ("CLU-027", "critical") for x in found)

    until(second_cluster, PATIENCE, what="a report of the old cluster")
    assert laptop.run("status", *hosts, code=None).returncode != 0
    write = f"kubectl --server https://{gone[0].address}:6443 create configmap late"
    until(lambda: gone[0].run(write, check=False).returncode == 0, PATIENCE, what=write)
    choice = "--member h1"
    stopped = laptop.run("repair", *hosts, "--yes", code=3, timeout=PATIENCE)
    assert choice in stopped.stderr
    done = laptop.run("repair", *hosts, *choice.split(), "--yes", code=1, timeout=PATIENCE)
    assert "kubeadm reset" in stopped.stdout + done.stdout, (stopped, done)
    assert not any(each.runs(x) for each in gone for x in ("etcd", "kube-apiserver"))

    reset(cluster, gone[0])
    cluster.join(gone[0])
    assert site.healthy() and members_of(site) == ["h1", "h2", "h4"]
