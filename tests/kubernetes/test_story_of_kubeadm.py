"""A kubeadm cluster with one node goes through an outage, with the commands of its guide.

The other tests use the same cluster, because building one takes longer than most of them.
"""

from __future__ import annotations

import json
import re
import shlex
import shutil
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import pytest

from etcdpilot.pki.certificate_parser import read_certificate
from lab.hosts.kubernetes.cluster import PATIENCE, Kubeadm
from lab.hosts.kubernetes.machine_settings import changed_since
from lab.hosts.site import Site
from lab.support.waits import happens, until
from tests.kubernetes.nodes import (
    PKI,
    Finding,
    crash_with_damaged_database,
    output_on,
    problems_in,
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
from tests.support.guides import Guide
from tests.support.redating import redated
from tests.support.way_back import printed_way_back


@pytest.fixture(scope="module")
def cluster(settings_before: dict[str, str]) -> Iterator[Kubeadm]:
    with Kubeadm.up() as built:
        yield built


@pytest.fixture
def laptop(cluster: Kubeadm, tmp_path: Path) -> Site:
    """It has no cluster file and no certificates, only SSH."""
    return Site(cluster.lab, tmp_path)


class Ledger:
    """Remembers the ConfigMaps that the API server has acknowledged."""

    def __init__(self, cluster: Kubeadm) -> None:
        self.cluster = cluster
        self.values: dict[str, str] = {}

    def write_and_verify(self, stage: str) -> None:
        name = f"ledger-{len(self.values)}"
        entry = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
        self.cluster.kubectl("create -f -", stdin=json.dumps(entry | {"data": {"stage": stage}}))
        self.values[name] = stage
        # The API server could answer from its cache, so etcd is asked.
        stored = output_on(
            self.cluster.first, "kv get --prefix /registry/configmaps/default/ledger-"
        )
        entries = [each["kubernetes"]["object"] for each in stored["kvs"]]
        assert {x["metadata"]["name"]: x["data"]["stage"] for x in entries} == self.values


@pytest.mark.timeout(1800)
def test_an_outage_loses_no_write(cluster: Kubeadm, laptop: Site) -> None:
    nodes = {"10.0.1.10 admin@10.0.1.11 admin@10.0.1.12": cluster.first.address}
    guide, ledger = Guide("deploy/kubeadm", nodes), Ledger(cluster)

    check_health(cluster, guide)
    ledger.write_and_verify("before the backup")
    back_up(cluster, laptop, guide)
    ledger.write_and_verify("after the backup")
    crash_with_damaged_database(cluster.first)
    diagnose_the_crash(cluster, guide)
    repair_over_ssh(cluster, laptop, guide)
    ledger.write_and_verify("after the repair")


def doctor_on_node(cluster: Kubeadm, guide: Guide) -> list[Finding]:
    command = guide.command("sudo etcdpilot doctor")
    done = cluster.first.run(f"{command} -o json", check=False, timeout=PATIENCE)
    assert done.stdout, done.stderr
    return problems_in(json.loads(done.stdout))


def check_health(cluster: Kubeadm, guide: Guide) -> None:
    assert doctor_on_node(cluster, guide) == []


def back_up(cluster: Kubeadm, laptop: Site, guide: Guide) -> None:
    command = guide.command("sudo etcdpilot backup save")
    assert "verified" in cluster.first.run(f"cd /root && {command}", timeout=PATIENCE).stdout
    shutil.copy(cluster.first.root / "root/etcd.db", laptop.folder)


def diagnose_the_crash(cluster: Kubeadm, guide: Guide) -> None:
    def panics() -> list[Finding]:
        return [each for each in doctor_on_node(cluster, guide)[:1] if "panic: " in each["why"]]

    (first,) = until(panics, PATIENCE)  # while the pod starts again, its newest log has no panic
    assert (first["rule"], first["where"]) == ("DATA-016", cluster.first.name)


def repair_over_ssh(cluster: Kubeadm, laptop: Site, guide: Guide) -> None:
    manifests = manifests_of([cluster.first])
    words = (*guide.arguments("etcdpilot repair --host"), "--etcd-dir", str(cluster.etcd))
    consent = guide.command("--yes --rebuild").split()
    assert "Repaired" in laptop.run(*words, *consent, timeout=2 * PATIENCE).stdout
    wait_until_well(cluster, cluster.first)
    assert manifests_of([cluster.first]) == manifests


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


def test_a_backup_is_restored_although_the_command_is_killed(
    cluster: Kubeadm, laptop: Site, tmp_path: Path
) -> None:
    node = cluster.first
    cluster.wait_for("create configmap in-backup")
    laptop.run("backup", "save", "etcd.db", "--host", node.address)
    cluster.kubectl("create configmap too-late")
    cluster.kubectl("create configmap stays-missing")  # otherwise --only-missing has nothing to do
    version = "get configmap too-late -o jsonpath={.metadata.resourceVersion}"
    revision, before = int(cluster.kubectl(version)), manifests_of([node])

    site, _ = adopt(cluster, tmp_path, [node])
    (tmp_path / "colleague").mkdir()
    colleague = Site(cluster.lab, tmp_path / "colleague").write(site.file.read_text())
    colleague.run("backup", "save")
    # etcd runs with the restored keys, and the control plane is still stopped.
    restored = kill_and_repeat(site, "after:13", "restore", "etcd.db", *MEANT)

    assert "in-backup" in config_maps(node) and "too-late" not in config_maps(node)
    cluster.kubectl("create configmap too-late")
    assert int(cluster.kubectl(version)) > revision

    way = printed_way_back(restored.stdout)
    instead = re.search(r"etcdpilot (backup diff .*)", site.run(*way.keys, code=3).stderr)[1]
    assert "/registry/configmaps/default/stays-missing" in site.run(*shlex.split(instead)).stdout
    site.run(*way.restore, "--yes", timeout=2 * PATIENCE)
    assert int(cluster.kubectl(version)) == revision
    assert manifests_of([node]) == before and site.has_nothing_to_do()
    wait_until_well(cluster, node)

    refusal = colleague.run("backup", "prune", "--keep-last", "1", "--yes", code=3).stderr
    assert "is outdated" in refusal
    new_id = re.search(r"adopted\.cluster-id\W+to\W+(\w+)", refusal)[1]
    colleague.write(
        re.sub(r"cluster-id: [^\s,}]+", f'cluster-id: "{new_id}"', site.file.read_text())
    )
    assert colleague.has_nothing_to_do()


def test_expired_certificates_are_rescued_with_their_names(
    cluster: Kubeadm, tmp_path: Path
) -> None:
    node = cluster.first

    def names() -> list[object]:
        facts = (read_certificate((node.root / PKI / file).read_bytes()) for file in OF_ETCD)
        return [(x.subject, x.issuer, set(x.hosts), set(x.extended_usages)) for x in facts]

    before = names()
    let_all_expire([node])

    repair(cluster, tmp_path, [node])

    assert "kube-root-ca.crt" in config_maps(node) and names() == before
    assert "<invalid>" not in node.output_of("kubeadm certs check-expiration")
    # If etcd was not restarted, its gateway connects again after a pause of up to two minutes.
    laptop, doctor = Site(cluster.lab, tmp_path), ("doctor", "--host", f"admin@{node.address}")
    happens(lambda: not problems_in(laptop.json_output(*doctor)), 150)
    assert problems_in(laptop.json_output(*doctor)) == []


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


def test_kubernetes_changes_nothing_on_this_machine(
    cluster: Kubeadm, settings_before: dict[str, str]
) -> None:
    cluster.wait_for("-n kube-system rollout status daemonset/kube-proxy --timeout=10s")
    assert {"/proc/sys/vm/overcommit_memory", "/proc/sys/kernel/panic"} <= settings_before.keys()
    assert changed_since(settings_before) == {}
