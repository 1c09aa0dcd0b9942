"""A kubeadm cluster with one node survives the variants of the faults in its story."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.hosts.kubernetes.cluster import PATIENCE, Kubeadm
from lab.hosts.site import Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.kubernetes.nodes import (
    PKI,
    crash_with_damage,
    crash_with_damaged_database,
    expire,
    follow,
    install_etcdutl,
    problems_in,
    problems_on,
    wait_for_log,
    wait_until_well,
)
from tests.kubernetes.repairs import (
    MEANT,
    adopt,
    config_maps,
    kill_and_repeat,
    let_all_expire,
    manifests_of,
    repair,
)
from tests.support.redating import redated


@pytest.fixture(scope="module")
def cluster(settings_before: dict[str, str]) -> Iterator[Kubeadm]:
    with Kubeadm.up() as built:
        yield built


@pytest.fixture
def laptop(cluster: Kubeadm, tmp_path: Path) -> Site:
    """It has no cluster file and no certificates, only SSH."""
    return Site(cluster.lab, tmp_path)


@only_long
def test_an_expired_certificate_of_the_api_server_is_found_and_renewed(cluster: Kubeadm) -> None:
    node = cluster.first
    expire(node, "apiserver-etcd-client.crt")
    assert node.kill("kube-apiserver") == 1  # its connections would outlast the certificate
    wait_for_log(node, "certificate has expired")

    first, *_ = problems_on(node)
    assert first["severity"] == "critical" and "apiserver-etcd-client.crt" in first["what"]
    follow(node, first)

    wait_until_well(cluster, node)


@only_long
def test_expired_certificates_of_etcd_are_found_and_renewed(cluster: Kubeadm, laptop: Site) -> None:
    node = cluster.first
    files = ("etcd/server.crt", "etcd/peer.crt", "etcd/healthcheck-client.crt")
    expire(node, *files, "apiserver-etcd-client.crt")
    assert node.kill("kube-apiserver") == 1

    first, *others = problems_on(node)
    assert (first["rule"], first["severity"]) == ("TLS-001", "critical")
    # Files that end in different seconds get separate findings, each with all commands.
    named = " ".join(each["what"] for each in (first, *others) if each["rule"] == "TLS-001")
    assert all(file in named for file in files), named
    over_ssh, *_ = problems_in(laptop.json_output("doctor", "--host", node.address))
    assert (over_ssh["rule"], over_ssh["commands"]) == (first["rule"], first["commands"])
    follow(node, first)

    wait_until_well(cluster, node)


@only_long  # the kubelet needs a minute or two
def test_a_manifest_that_was_moved_away_is_found_and_put_back(
    cluster: Kubeadm, laptop: Site
) -> None:
    node = cluster.first
    node.run("mv /etc/kubernetes/manifests/etcd.yaml /etc/kubernetes/")
    until(lambda: not node.runs("etcd"), PATIENCE, what="the end of etcd")

    first, *_ = problems_on(node)
    assert first["where"] == node.name and "/etc/kubernetes/etcd.yaml" in first["what"]
    over_ssh, *_ = problems_in(laptop.json_output("doctor", "--host", node.address))
    assert (over_ssh["what"], over_ssh["commands"]) == (first["what"], first["commands"])
    follow(node, first)

    wait_until_well(cluster, node)


@only_long
def test_a_pod_that_crashes_on_its_database_is_explained_and_repaired(
    cluster: Kubeadm, laptop: Site
) -> None:
    node = cluster.first
    cluster.wait_for("create configmap saved --from-literal=word=sesame")
    crash_with_damaged_database(node)

    for look in (
        lambda: problems_on(node),
        lambda: problems_in(laptop.json_output("doctor", "--host", node.address)),
    ):
        # While the pod starts again, its newest log has no panic yet.
        first = until(
            lambda look=look: next((x for x in look()[:1] if "panic: " in x["why"]), None), 90
        )
        assert (first["rule"], first["where"]) == ("DATA-016", node.name)
    follow(node, first)  # the WAL of so young a cluster still has every write

    assert cluster.wait_for("get configmap saved -o jsonpath={.data.word}") == "sesame"
    wait_until_well(cluster, node)


@only_long
def test_a_pod_that_crashes_on_its_wal_is_repaired_from_its_database(cluster: Kubeadm) -> None:
    node = cluster.first
    cluster.wait_for("create configmap kept --from-literal=word=sesame")
    node.run("etcdpilot backup save committed.db", timeout=PATIENCE)  # commits the database
    crash_with_damage(node, "wal/*.wal", 3000, 16)
    wait_for_log(node, '"level":"fatal"')

    first = until(
        lambda: next((x for x in problems_on(node)[:1] if x["rule"] == "DATA-017"), None), 90
    )
    install_etcdutl(cluster, node)
    follow(node, first)

    assert cluster.wait_for("get configmap kept -o jsonpath={.data.word}") == "sesame"
    wait_until_well(cluster, node)


@only_long
def test_repair_puts_manifests_back(cluster: Kubeadm, tmp_path: Path) -> None:
    node = cluster.first
    before = manifests_of([node])
    node.run("mv /etc/kubernetes/manifests/*.yaml /etc/kubernetes/")
    until(lambda: not node.runs("etcd"), PATIENCE)
    repair(cluster, tmp_path, [node])
    assert manifests_of([node]) == before and "kube-root-ca.crt" in config_maps(node)


@only_long
@pytest.mark.parametrize("is_adopted", [False, True])
def test_an_expired_ca_is_rescued_together_with_the_certificate_of_the_api_server(
    cluster: Kubeadm, tmp_path: Path, is_adopted: bool
) -> None:
    node, pki = cluster.first, cluster.first.root / PKI
    key, serving = (pki / "etcd/ca.key").read_bytes(), pki / "apiserver.crt"
    serving.write_bytes(redated(serving.read_bytes(), (pki / "ca.key").read_bytes(), -1))
    let_all_expire([node], "etcd/ca.crt")

    if is_adopted:
        site, advice = adopt(cluster, tmp_path, [node])
        assert "etcdpilot repair" in advice
        kill_and_repeat(site, "after:6", "pki", "rescue", "--yes")
    else:
        assert "the new ca.crt" in repair(cluster, tmp_path, [node], killed_at="after:1")

    assert "kube-root-ca.crt" in config_maps(node) and (pki / "etcd/ca.key").read_bytes() == key
    assert "<invalid>" not in node.output_of("kubeadm certs check-expiration")


@only_long
def test_a_node_that_has_booted_with_a_damaged_database_is_restored(
    cluster: Kubeadm, laptop: Site, tmp_path: Path
) -> None:
    """A kubelet that has not seen an API server since its start ends no pod by itself."""
    node = cluster.first
    cluster.wait_for("create configmap before-damage")
    laptop.run("backup", "save", "etcd.db", "--host", node.address)
    crash_with_damaged_database(node)
    node.kill("kube-apiserver")
    node.run("systemctl restart kubelet")

    repair(cluster, tmp_path, [node], "--backup", "etcd.db", "--rebuild", killed_at="after:12")

    assert "before-damage" in config_maps(node)
    wait_until_well(cluster, node)


@only_long
def test_a_damaged_wal_is_salvaged(cluster: Kubeadm, tmp_path: Path) -> None:
    node = cluster.first
    site, _ = adopt(cluster, tmp_path, [node])
    cluster.wait_for("create configmap salvaged")
    site.run("backup", "save")
    crash_with_damage(node, "wal/*.wal", 3000, 16)
    wait_for_log(node, '"level":"fatal"')

    site.run("recover", "data", "--accept-data-loss", *MEANT, timeout=2 * PATIENCE)

    assert "salvaged" in config_maps(node)
    wait_until_well(cluster, node)


@only_long
def test_down_up_and_restart_leave_kubernetes_working(cluster: Kubeadm, tmp_path: Path) -> None:
    node = cluster.first
    site, _ = adopt(cluster, tmp_path, [node])
    site.run("down", *MEANT, timeout=PATIENCE)
    assert not node.runs("etcd") and not node.runs("kube-apiserver")
    site.run("up", timeout=2 * PATIENCE)
    assert "kube-root-ca.crt" in config_maps(node)
    site.run("restart", "--yes", timeout=2 * PATIENCE)
    wait_until_well(cluster, node)


@only_long  # the kubelet's back-off takes minutes
def test_a_kubelet_that_stops_etcd_again_and_again_is_reported(cluster: Kubeadm) -> None:
    node = cluster.first

    def is_reported() -> bool:
        cluster.wait_for_api(node)
        if "CLU-037" in (each["rule"] for each in problems_on(node)):
            return True
        node.kill("etcd", signal.SIGTERM)
        return False

    until(is_reported, 2 * PATIENCE)
    first = problems_on(node)[0]
    assert "stops it with a signal" in first["what"] and "cgroup" in first["remedy"]
    assert node.run("etcdpilot repair --yes", check=False, timeout=PATIENCE).returncode == 1
    follow(node, first)

    node.run("touch /etc/kubernetes/manifests/etcd.yaml")
    wait_until_well(cluster, node)
