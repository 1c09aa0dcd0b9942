"""Members in pods, their state and lock, and the failures that users of charts report most.

The tests share one cluster, and each leaves it healthy. The namespace enforces `restricted`.
"""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from lab.hosts.kubernetes.playground import Playground
from lab.support.extent import only_long
from tests.kubernetes.pods.pod_cluster import MEMBERS, PodCluster, until
from tests.kubernetes.pods.with_data import ClusterWithData


@pytest.fixture(scope="module")
def built(kubernetes: Playground, tmp_path_factory: pytest.TempPathFactory) -> Iterator[PodCluster]:
    with kubernetes.namespace(tmp_path_factory.mktemp("pods")) as namespace:
        yield ClusterWithData(namespace).build()


@pytest.fixture
def cluster(built: PodCluster) -> Iterator[PodCluster]:
    text = built.laptop.file.read_text()
    yield built
    assert built.laptop.file.read_text() == text


def evict(cluster: PodCluster, member: str) -> bool:
    """As `kubectl drain` does. False if the budget refuses it."""
    pod = f"prod-{member}-0"
    path = f"/api/v1/namespaces/{cluster.namespace.name}/pods/{pod}/eviction"
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    words = ("create", "--raw", path, "-f", "-")
    return "Success" in cluster.namespace.kubectl(*words, stdin=json.dumps(eviction), check=False)


def test_a_new_cluster_matches_its_file_and_nothing_restarts_or_removes_a_member(
    cluster: PodCluster,
) -> None:
    cluster.require_nothing_to_do()
    for pod in cluster.pods().values():
        (container,) = pod["spec"]["containers"]
        assert not {"livenessProbe", "startupProbe", "lifecycle"} & container.keys()
        assert "initContainers" not in pod["spec"]
    assert not any("ownerReferences" in x["metadata"] for x in cluster.namespace.list("pvc"))


def test_a_fresh_laptop_manages_the_cluster_and_gets_no_key_of_a_ca(
    cluster: ClusterWithData,
) -> None:
    fresh = cluster.fresh_laptop()
    fresh.require_nothing_to_do()
    assert "start etcd-0" in fresh.run("journal")
    assert " info " in fresh.run("logs", "etcd-0", "--last", "1000")
    assert not fresh.laptop.state.exists()
    fresh.run("ctl", "--", "put", "greeting", "hello")
    files = {path.name for path in fresh.laptop.state.rglob("[!.]*")}
    assert files == {"ca.crt", "client.crt", "client.key"}
    assert "ownerReferences" not in cluster.namespace.get("secret", "prod-state")["metadata"]


def test_two_commands_never_change_the_cluster_at_the_same_time(cluster: ClusterWithData) -> None:
    before = cluster.uids()
    with cluster.locked_by_another():
        said = cluster.run("restart", "--yes", code=3)
    assert "Another etcdpilot is changing this cluster: upgrade 3.7, process" in said
    assert cluster.uids() == before
    assert cluster.namespace.get("lease", "prod-lock") is None


def test_an_evicted_member_comes_back_as_itself_and_the_budget_protects_the_others(
    cluster: PodCluster,
) -> None:
    ids, before = cluster.ids(), cluster.pods()["etcd-0"]
    hold = ("patch", "pod", "prod-etcd-0-0", "--type=merge", "-p")
    with cluster.writer():
        # So that it stays down for as long as the test needs.
        cluster.namespace.kubectl(*hold, '{"metadata": {"finalizers": ["example.com/test"]}}')
        until(lambda: evict(cluster, "etcd-0"), 60)
        assert not evict(cluster, "etcd-1")
        cluster.namespace.kubectl(*hold, '{"metadata": {"finalizers": null}}')
        cluster.wait_until_healthy()
    assert cluster.pods()["etcd-0"]["status"]["podIP"] != before["status"]["podIP"]
    assert cluster.ids() == ids


def test_the_cluster_comes_back_by_itself_when_all_pods_are_deleted(cluster: PodCluster) -> None:
    ids = cluster.ids()
    with cluster.writer(keeps_quorum=False):
        cluster.namespace.kill_pods("-l", MEMBERS)
        cluster.namespace.wait_until_ready(3, MEMBERS)
    assert cluster.ids() == ids


@only_long
def test_a_member_with_an_empty_volume_stays_down_until_it_is_replaced(cluster: PodCluster) -> None:
    """Its container restarts in the pod of its first start, as after a reboot of its node."""
    ids, claim, pod = cluster.ids(), cluster.claim_of("etcd-2"), cluster.pods()["etcd-2"]
    with cluster.writer():
        (directory,) = cluster.namespace.volume_of(claim).glob("prod-*")
        (directory / "data").rename(directory / "gone")
        cluster.kill_container(pod)
        until(lambda: "lost-its-data" in json.dumps(cluster.pods()["etcd-2"]["status"]), 120)
        assert not (directory / "data").exists()
        said = cluster.run("apply", "--yes", code=3)
        assert "The data of etcd-2" in said
        cluster.follow(said, "etcdpilot member replace")
    cluster.wait_until_healthy()
    assert {name for name, now in cluster.ids().items() if now != ids[name]} == {"etcd-2"}
    assert cluster.claims()[claim] == "aside"
    assert cluster.claim_of("etcd-2") != claim


def test_a_missing_image_stops_no_member(cluster: PodCluster) -> None:
    uids, text = cluster.uids(), cluster.laptop.file.read_text()
    cluster.laptop.edit(("lab.invalid/etcd", "lab.invalid/vanished"))
    said = cluster.run("apply", "--yes", code=5)
    cluster.laptop.write(text)
    assert "cannot use the image lab.invalid/vanished" in said
    assert cluster.uids() == uids
    assert len(cluster.namespace.list("pods")) == 3
    cluster.require_nothing_to_do()


def test_destroy_keeps_every_volume(cluster: PodCluster) -> None:
    claims = cluster.claims()
    said = cluster.run("destroy", "--yes-i-mean", "prod")
    assert cluster.claims() == dict.fromkeys(claims, "aside")
    for claim in (name for name, state in claims.items() if state == "current"):
        assert claim in said
        assert list(cluster.namespace.volume_of(claim).glob("*/data/member/wal/*.wal"))
    for kind in ("statefulsets", "services", "pdb", "configmaps"):
        assert cluster.namespace.list(kind, "etcdpilot.invalid/cluster=prod") == []
    assert cluster.namespace.list("secrets", MEMBERS) == []
