"""A cluster with one member on each node, while nodes are drained, rebooted and lost."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from lab.hosts.kubernetes.namespaces import Namespace
from lab.support.extent import only_long
from tests.kubernetes.pods.pod_cluster import MEMBERS, PodCluster, until

pytestmark = [only_long, pytest.mark.three_nodes]


@pytest.fixture
def cluster(namespace: Namespace) -> Iterator[PodCluster]:
    yield PodCluster(namespace).describe(one_per_node=True).build()


def nodes_of(cluster: PodCluster) -> dict[str, str]:
    return {name: pod["spec"]["nodeName"] for name, pod in cluster.pods().items()}


def test_each_member_has_a_node_of_its_own(cluster: PodCluster) -> None:
    assert len(set(nodes_of(cluster).values())) == 3


@pytest.mark.disturbs_nodes
def test_draining_each_node_in_turn_never_costs_the_quorum(cluster: PodCluster) -> None:
    """The next drain does not wait for the member: the budget has to. Only members are evicted,
    because the test Kubernetes has a single DNS server."""
    ids, kubectl = cluster.ids(), cluster.namespace.playground.kubectl
    with cluster.writer():
        for node in nodes_of(cluster).values():
            try:
                kubectl("drain", node, f"--pod-selector={MEMBERS}", "--timeout=120s")
            finally:
                kubectl("uncordon", node)
        cluster.wait_until_healthy()
    assert cluster.ids() == ids


@pytest.mark.disturbs_nodes
def test_the_cluster_comes_back_by_itself_after_all_nodes_have_rebooted(
    cluster: PodCluster,
) -> None:
    """One of them with an empty disk. Its member must not vote."""
    ids, playground = cluster.ids(), cluster.namespace.playground
    volume = cluster.namespace.volume_of(cluster.claim_of("etcd-1"))
    with cluster.writer(keeps_quorum=False):
        cluster.namespace.kubectl("delete", "pods", "-l", MEMBERS, "--wait=false")
        for node in playground.nodes:
            node.power_cut()
        (directory,) = volume.glob("prod-*")
        directory.rename(volume / "gone")
        for node in playground.nodes:
            node.power_on()
        playground.wait_until_ready()
        until(lambda: "lost-its-data" in json.dumps(cluster.pods().get("etcd-1")), 300)
        cluster.namespace.wait_until_ready(2, MEMBERS)
    assert not (directory / "data").exists()
    cluster.follow(cluster.run("apply", "--yes", code=3), "etcdpilot member replace")
    assert {name for name, now in cluster.ids().items() if now != ids[name]} == {"etcd-1"}


@pytest.mark.disturbs_nodes
def test_a_member_on_a_lost_node_is_replaced_on_another_one(namespace: Namespace) -> None:
    cluster = PodCluster(namespace).describe().build()
    node = namespace.playground.nodes[2]
    (member,) = (name for name, where in nodes_of(cluster).items() if where == node.name)
    old = cluster.ids()[member]
    try:
        with cluster.writer(keeps_quorum=False):
            node.power_cut()
            namespace.wait_until_ready(2, MEMBERS)
            assert "does not report to Kubernetes" in cluster.run("plan")
            cluster.run("member", "replace", member, "--yes")
        assert nodes_of(cluster)[member] != node.name
    finally:
        node.power_on()
        namespace.playground.wait_until_ready()
    cluster.wait_until_healthy()
    assert cluster.ids()[member] != old
