"""etcdpilot on a kubeadm cluster with one node."""

from __future__ import annotations

import json
import signal
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from etcdpilot.pki.certificate_parser import read_certificate
from lab.hosts.kubernetes.cluster import PATIENCE, Kubeadm
from lab.hosts.kubernetes.machine_settings import changed_since
from lab.hosts.site import Site
from lab.support.extent import only_long
from lab.support.waits import happens, until
from tests.kubernetes.nodes import (
    PKI,
    crash_with_damage,
    crash_with_damaged_database,
    expire,
    follow,
    install_etcdutl,
    output_on,
    problems_in,
    problems_on,
    wait_for_log,
    wait_until_well,
)
from tests.kubernetes.repairs import (
    MEANT,
    OF_ETCD,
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


@pytest.mark.parametrize("words", ["doctor", "doctor --deep"])
def test_a_healthy_cluster_has_no_problem(cluster: Kubeadm, words: str) -> None:
    assert problems_on(cluster.first, words) == []


def test_the_certificates_on_the_node_are_those_that_etcd_shows(cluster: Kubeadm) -> None:
    lines = cluster.first.output_of("etcdpilot pki status").splitlines()
    assert [line.split()[-1] for line in lines if ".crt" in line] == ["ok"] * 5


def test_over_ssh_the_cluster_is_checked_saved_and_defragmented(
    cluster: Kubeadm, laptop: Site
) -> None:
    host = ("--host", f"admin@{cluster.first.address}")
    assert problems_in(laptop.json_output("doctor", "--deep", *host)) == []

    laptop.run("backup", "save", "etcd.db", *host)
    saved = laptop.run("kv", "export", "--backup", "etcd.db", "/registry/minions/").stdout
    assert "/registry/minions/h1" in saved

    database = cluster.first.root / "var/lib/etcd/member/snap/db"
    before = database.stat().st_ino
    laptop.run("defrag", "--all", "--yes", *host)
    assert database.stat().st_ino != before  # etcd has written a new file

    assert [each["name"] for each in laptop.json_output("status", *host)["members"]] == ["h1"]
    assert any(x["level"] == "info" for x in laptop.json_output("logs", "h1", *host)["lines"])
    cluster.wait_for_api()


def test_every_kind_of_object_is_decoded_as_the_api_server_does(cluster: Kubeadm) -> None:
    resources = cluster.kubectl("api-resources --verbs=watch -o name").split()
    listed = cluster.kubectl(f"get {','.join(resources)} -A -o json --show-managed-fields")
    served = {
        each["metadata"]["uid"]: each
        for each in json.loads(listed)["items"]
        if each["apiVersion"] != "events.k8s.io/v1"
    }
    stored = output_on(cluster.first, "kv get --prefix --secrets /registry/")["kvs"]

    compared = set()
    for each in stored:
        decoded = each["kubernetes"]
        assert decoded["whole"] and '"#' not in json.dumps(decoded["object"]), each["key_text"]
        # The API server takes this field from etcd's revision.
        metadata = decoded["object"]["metadata"] | {"resourceVersion": str(each["mod_revision"])}
        original = served.get(metadata.get("uid"))
        if original and original["metadata"]["resourceVersion"] == metadata["resourceVersion"]:
            assert decoded["object"] | {"metadata": metadata} == original
            compared.add(decoded["kind"])
    kinds = {each["kind"] for each in served.values()}
    assert kinds <= {each["kubernetes"]["kind"] for each in stored}
    # These change all the time, so that the two lists may have different versions of them.
    assert kinds - compared <= {"Lease", "Node", "Deployment", "ReplicaSet", "DaemonSet"}
    assert {"Pod", "Secret", "FlowSchema", "ServiceCIDR", "CertificateSigningRequest"} <= compared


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

    first, *_ = problems_on(node)
    assert first["severity"] == "critical" and all(file in json.dumps(first) for file in files)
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


def test_a_backup_is_restored_although_the_command_is_killed(
    cluster: Kubeadm, laptop: Site, tmp_path: Path
) -> None:
    node = cluster.first
    cluster.wait_for("create configmap in-backup")
    laptop.run("backup", "save", "etcd.db", "--host", node.address)
    cluster.kubectl("create configmap too-late")
    version = "get configmap too-late -o jsonpath={.metadata.resourceVersion}"
    revision, before = int(cluster.kubectl(version)), manifests_of([node])

    site, _ = adopt(cluster, tmp_path, [node])
    # The keys are checked, and only the start of the control plane is left.
    kill_and_repeat(site, "after:17", "restore", "etcd.db", *MEANT)

    assert "in-backup" in config_maps(node) and "too-late" not in config_maps(node)
    cluster.kubectl("create configmap too-late")
    assert int(cluster.kubectl(version)) > revision
    assert manifests_of([node]) == before and site.has_nothing_to_do()
    wait_until_well(cluster, node)


def test_expired_certificates_are_rescued_with_their_names(
    cluster: Kubeadm, tmp_path: Path
) -> None:
    node = cluster.first

    def names() -> list[object]:
        facts = (read_certificate((node.root / PKI / file).read_bytes()) for file in OF_ETCD)
        return [(x.subject, x.issuer, set(x.hosts), set(x.extended_usages)) for x in facts]

    before = names()
    let_all_expire([node])

    site, _ = repair(cluster, tmp_path, [node])

    assert "kube-root-ca.crt" in config_maps(node) and names() == before
    assert "<invalid>" not in node.output_of("kubeadm certs check-expiration")
    # If etcd was not restarted, its gateway connects again after a pause of up to two minutes.
    happens(lambda: not problems_in(site.json_output("doctor")), 150)
    assert problems_in(site.json_output("doctor")) == []


@only_long
def test_an_expired_ca_is_rescued_together_with_the_certificate_of_the_api_server(
    cluster: Kubeadm, tmp_path: Path
) -> None:
    node, pki = cluster.first, cluster.first.root / PKI
    key, serving = (pki / "etcd/ca.key").read_bytes(), pki / "apiserver.crt"
    serving.write_bytes(redated(serving.read_bytes(), (pki / "ca.key").read_bytes(), -1))
    let_all_expire([node], "etcd/ca.crt")

    site, advice = adopt(cluster, tmp_path, [node])
    assert "etcdpilot repair" in advice
    kill_and_repeat(site, "after:6", "pki", "rescue", "--yes")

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

    repair(cluster, tmp_path, [node], "--backup", "etcd.db", "--rebuild", killed_at="after:13")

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


def test_upkeep_renews_a_certificate_and_the_node_takes_backups(
    cluster: Kubeadm, tmp_path: Path
) -> None:
    node, pki = cluster.first, cluster.first.root / PKI
    client = pki / "apiserver-etcd-client.crt"
    client.write_bytes(redated(client.read_bytes(), (pki / "etcd/ca.key").read_bytes(), 10))
    site, _ = adopt(cluster, tmp_path, [node])

    site.run("upkeep", "run", code=None, timeout=PATIENCE)  # on a busy machine, `doctor` warns
    assert read_certificate(client.read_bytes()).days_left(datetime.now(UTC)) > 300
    site.run("backup", "drill", timeout=PATIENCE)

    site.run("backup", "schedule", "--on-members", "--yes", timeout=PATIENCE)
    node.run("systemctl start etcd-backup.service", timeout=PATIENCE)
    assert "verified" in site.run("backup", "collect").stdout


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


def test_kubernetes_changes_nothing_on_this_machine(
    cluster: Kubeadm, settings_before: dict[str, str]
) -> None:
    cluster.wait_for("-n kube-system rollout status daemonset/kube-proxy --timeout=10s")
    assert {"/proc/sys/vm/overcommit_memory", "/proc/sys/kernel/panic"} <= settings_before.keys()
    assert changed_since(settings_before) == {}
