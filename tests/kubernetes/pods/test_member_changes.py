"""Changes of a cluster in pods, each with a writer that must lose nothing, and never its quorum.

The tests share one cluster, which begins with etcd 3.5.
"""

from __future__ import annotations

import base64
import json
import posixpath
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

import pytest

from lab.hosts.kubernetes.playground import Playground
from lab.support.extent import only_long
from tests.kubernetes.pods.pod_cluster import MEMBERS, PodCluster, until

pytestmark = only_long


@pytest.fixture(scope="module")
def built(kubernetes: Playground, tmp_path_factory: pytest.TempPathFactory) -> Iterator[PodCluster]:
    with kubernetes.namespace(tmp_path_factory.mktemp("pods")) as namespace:
        yield PodCluster(namespace).describe("3.5").build()


@pytest.fixture
def cluster(built: PodCluster) -> Iterator[PodCluster]:
    yield built
    built.wait_until_healthy()
    built.require_nothing_to_do()


def budget(cluster: PodCluster) -> int:
    return int(cluster.namespace.get("pdb", "prod")["spec"]["minAvailable"])


def test_the_number_of_members_scales_up_and_down_and_no_volume_is_used_again(
    cluster: PodCluster,
) -> None:
    ids = cluster.ids()
    with cluster.writer():
        cluster.laptop.edit(("members: 3", "members: 5"))
        cluster.kill_at("after:5", "apply", "--yes")
        cluster.run("apply", "--yes")
        cluster.wait_until_healthy(5)
        assert budget(cluster) == 3
        old = cluster.claim_of("etcd-3")
        cluster.laptop.edit(("members: 5", "members: 3"))
        shrink = ("apply", "--yes", "--allow-removal", "etcd-3", "--allow-removal", "etcd-4")
        cluster.kill_at("before:4", *shrink)
        cluster.run(*shrink)
        assert (cluster.ids(), budget(cluster)) == (ids, 2)
        for kind in ("statefulsets", "configmaps", "secrets"):
            assert len(cluster.namespace.list(kind, MEMBERS)) == 3
        cluster.run("member", "add", "etcd-3", "--yes")
        assert cluster.claim_of("etcd-3") != old
        cluster.run("member", "remove", "etcd-3", "--yes")
    assert "members: 3\n" in cluster.laptop.file.read_text()
    assert cluster.claims()[old] == "aside"


def test_a_replacement_that_is_killed_at_every_step_finishes_without_an_edit(
    cluster: PodCluster,
) -> None:
    ids, text = cluster.ids(), cluster.laptop.file.read_text()
    words = ("member", "replace", "etcd-1", "--allow-reduced-redundancy", "--yes")
    with cluster.writer():
        for _ in range(12):
            if cluster.ids().get("etcd-1") not in (None, "", ids["etcd-1"]):
                break
            cluster.kill_at("after:2", *words)
        cluster.run(*words)
    assert {name for name, now in cluster.ids().items() if now != ids[name]} == {"etcd-1"}
    assert cluster.claim_of("etcd-1") == "prod-etcd-1-data-2"
    assert cluster.laptop.file.read_text() == text


def test_a_member_whose_claim_was_deleted_is_replaced(cluster: PodCluster) -> None:
    ids, claim = cluster.ids(), cluster.claim_of("etcd-0")
    with cluster.writer():
        cluster.namespace.kubectl("delete", "pvc", claim, "--wait=false")
        assert f"{claim} was deleted" in cluster.run("plan")
        cluster.namespace.kubectl("delete", "pod", "prod-etcd-0-0")
        cluster.follow(cluster.run("apply", "--yes", code=3), "etcdpilot member replace")
    assert cluster.ids()["etcd-0"] != ids["etcd-0"]
    assert cluster.claim_of("etcd-0") != claim


def test_a_member_that_no_node_can_take_gets_its_old_pod_back(cluster: PodCluster) -> None:
    uids, text = cluster.uids(), cluster.laptop.file.read_text()
    cluster.laptop.edit(("# node-selector: {disk: ssd}", "node-selector: {disk: ssd}"))
    with cluster.writer():
        said = cluster.run("apply", "--yes", code=6)
    cluster.laptop.write(text)
    assert "The previous one was restored" in said
    assert "no node can take its pod" in said
    assert len(cluster.uids().items() & uids.items()) == 2


def test_an_upgrade_to_a_missing_release_changes_nothing_and_one_to_3_6_works(
    cluster: PodCluster,
) -> None:
    uids, release = cluster.uids(), cluster.namespace.playground.release("3.6")
    with cluster.writer():
        said = cluster.run("upgrade", "3.5.34", "--yes", code=5)
        assert cluster.uids() == uids
        cluster.follow(said, "etcdpilot upgrade")
        cluster.kill_at("after:7+0.5", "upgrade", release, "--yes")
        cluster.run("upgrade", release, "--yes")
    assert {each["version"] for each in cluster.laptop.json_output("member", "list")} == {release}


def test_certificates_are_renewed_without_a_restart(cluster: PodCluster) -> None:
    uids = cluster.uids()
    cluster.laptop.edit(("{ca: 10y}", "{ca: 10y, leaf: 2y}"))
    with cluster.writer():
        cluster.run("pki", "renew", "--yes")
    assert cluster.uids() == uids
    for member in cluster.laptop.json_output("member", "list"):
        left = datetime.fromisoformat(member["certificate_expires"]) - datetime.now(UTC)
        assert timedelta(days=729) < left < timedelta(days=731)


def test_every_pod_refuses_a_revoked_client(cluster: PodCluster) -> None:
    """The clients' files get into a pod with its member's Secret, at the restart."""
    namespace, files = cluster.namespace, {}
    for name in ("retired", "staying"):
        cluster.run("pki", "client", name, "--out", name)
        for file in (cluster.laptop.folder / name).glob(f"{name}.*"):
            files[file.name] = base64.b64encode(file.read_bytes()).decode()
    namespace.kubectl("patch", "secret", "prod-etcd-0-tls", "-p", json.dumps({"data": files}))
    uids = cluster.uids()
    with cluster.writer():
        cluster.run("pki", "revoke", "retired", "--yes")
    assert set(cluster.uids().values()).isdisjoint(uids.values())

    def reads(name: str, member: str) -> bool:
        flags = dict(
            x.split("=", 1) for x in cluster.pods()[member]["spec"]["containers"][0]["args"]
        )
        stem = f"{posixpath.dirname(flags['--cert-file'])}/{name}"
        login = (
            "--cacert",
            flags["--trusted-ca-file"],
            "--cert",
            f"{stem}.crt",
            "--key",
            f"{stem}.key",
        )
        etcdctl = ("etcdctl", "--endpoints", flags["--advertise-client-urls"], *login)
        words = ("exec", "prod-etcd-0-0", "--", *etcdctl, "get", "any", "-w", "json")
        return '"header"' in namespace.kubectl(*words, check=False)

    for member in uids:
        until(lambda at=member: reads("staying", at), 60)
        assert not reads("retired", member)


def test_a_rotation_of_the_cas_continues_after_a_kill_before_a_restart(cluster: PodCluster) -> None:
    trusted = cluster.laptop.folder / "writer/ca.crt"
    with cluster.writer():
        old = trusted.read_text()
        cluster.kill_at("after:4", "pki", "rotate-ca", "--yes")
        assert "must use the new certificate" in cluster.run("pki", "rotate-ca", "--yes", code=3)
        cluster.run("pki", "delivered", "client")
        cluster.run("pki", "rotate-ca", "--yes")
    assert old not in trusted.read_text()


def test_volumes_grow_without_a_restart_and_never_shrink(cluster: PodCluster) -> None:
    def capacities() -> set[str]:
        claims = cluster.namespace.list("pvc", "etcdpilot.invalid/data=current")
        return {each["status"]["capacity"]["storage"] for each in claims}

    uids = cluster.uids()
    cluster.laptop.edit(("size: 8Gi", "size: 9Gi"))
    cluster.run("apply", "--yes")
    until(lambda: capacities() == {"9Gi"}, 120)
    cluster.laptop.edit(("size: 9Gi", "size: 7Gi"))
    assert "cannot shrink from 9Gi to 7Gi" in cluster.run("apply", "--yes")
    assert (capacities(), cluster.uids()) == ({"9Gi"}, uids)


def test_apply_brings_back_a_deleted_service_budget_and_stateful_set(cluster: PodCluster) -> None:
    ids = cluster.ids()
    cluster.namespace.kubectl("delete", "service/prod-client", "pdb/prod", "sts/prod-etcd-2")
    until(lambda: "etcd-2" not in cluster.pods(), 120)
    cluster.run("apply", "--yes")
    assert (cluster.ids(), budget(cluster)) == (ids, 2)
    assert cluster.namespace.get("service", "prod-client")


def test_authentication_is_enabled_and_the_members_stay_ready(cluster: PodCluster) -> None:
    cluster.laptop.write(cluster.laptop.file.read_text() + "auth: {enabled: true}\n")
    with cluster.writer():
        cluster.run("apply", "--yes")
        cluster.run("restart", "--member", "etcd-0", "--yes")
    assert "Authentication Status: true" in cluster.run("ctl", "--", "auth", "status")


def test_a_stopped_cluster_starts_again_from_inside_a_pod(cluster: PodCluster) -> None:
    ids, namespace = cluster.ids(), cluster.namespace
    with cluster.writer(keeps_quorum=False):
        cluster.run("down", "--yes-i-mean", "prod")
        assert cluster.pods() == {}
        namespace.kubectl("create", "serviceaccount", "tool")
        account = f"--serviceaccount={namespace.name}:tool"
        namespace.kubectl("create", "rolebinding", "tool", "--clusterrole=cluster-admin", account)
        namespace.kubectl("create", "configmap", "file", f"--from-file={cluster.laptop.file}")
        namespace.apply(tool_pod(namespace.playground.image()))
        until(lambda: "terminated" in json.dumps(namespace.get("pod", "tool")["status"]), 400)
        assert "prod is healthy" in namespace.kubectl("logs", "tool")
    assert cluster.ids() == ids


def tool_pod(image: str) -> dict:
    container = {
        "name": "etcdpilot",
        "image": image,
        "args": ["apply", "--yes", "-f", "/file/cluster.yaml", "--state", "/work/state"],
        "env": [
            {"name": "HOME", "value": "/work"},
            {"name": "ETCDPILOT_SAFE_DIRECTORIES", "value": "/file:/work"},
        ],
        "volumeMounts": [{"name": x, "mountPath": f"/{x}"} for x in ("file", "work")],
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }
    spec = {
        "serviceAccountName": "tool",
        "restartPolicy": "Never",
        "containers": [container],
        "securityContext": {
            "runAsNonRoot": True,
            "runAsUser": 65532,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        "volumes": [
            {"name": "file", "configMap": {"name": "file"}},
            {"name": "work", "emptyDir": {}},
        ],
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "tool"}, "spec": spec}


def test_a_first_start_that_is_killed_again_and_again_is_finished(
    kubernetes: Playground, tmp_path_factory: pytest.TempPathFactory
) -> None:
    with kubernetes.namespace(tmp_path_factory.mktemp("pods")) as namespace:
        cluster = PodCluster(namespace).describe()
        for moment in ("after:3+0.1", "before:2", "after:1+0.3", "before:2"):
            cluster.kill_at(moment, "apply", "--yes")
        cluster.build().require_nothing_to_do()
        assert len(cluster.claims()) == 3


def test_a_stopped_member_has_no_pod_until_it_is_started(cluster: PodCluster) -> None:
    with cluster.writer():
        cluster.run("member", "stop", "etcd-1", "--yes")
        cluster.run("apply", "--yes")
        assert "member start etcd-1" in cluster.run("repair", "--yes", code=1)
        said = cluster.run("status", code=1)
        assert "was stopped with" in said and len(cluster.pods()) == 2
        cluster.run("member", "start", "etcd-1", "--yes")
