"""etcdpilot on a kubeadm cluster with three control plane nodes. The last tests lose nodes."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.hosts import Host
from lab.hosts.kubernetes.cluster import PATIENCE, Kubeadm, use_api_server
from lab.hosts.site import Site
from lab.support.extent import only_long
from lab.support.waits import until
from tests.kubernetes.nodes import (
    Finding,
    crash_with_damaged_database,
    output_on,
    printed,
    problems_in,
    problems_on,
    wait_until_well,
)

pytestmark = only_long
# kubeadm's first member would start a new cluster if it lost its data.
FIRST_MEMBER = "CLU-016"


@pytest.fixture(scope="module")
def cluster(settings_before: dict[str, str]) -> Iterator[Kubeadm]:
    with Kubeadm.up(nodes=3, spare=1) as built:
        yield built


def others_on(node: Host, words: str = "doctor") -> list[Finding]:
    return [each for each in problems_on(node, words) if each["rule"] != FIRST_MEMBER]


def wait_for_first_finding(node: Host, rule: str, where: str) -> None:
    """The members need some seconds to notice a fault, and to elect a leader."""

    def is_first() -> bool:
        return [(each["rule"], each["where"]) for each in others_on(node)[:1]] == [(rule, where)]

    until(is_first, PATIENCE, what=f"{rule} as the first finding")


def delete_node(working: Host, advice: str) -> None:
    """With sudo, root has no kubeconfig."""
    working.run(f"HOME=/nowhere {printed(advice, 'delete node')}", timeout=PATIENCE)


def join(cluster: Kubeadm, new: Host, advice: str) -> None:
    key = cluster.first.output_of(printed(advice, "upload-certs")).split()[-1]
    start = cluster.first.output_of(printed(advice, "--print-join-command"))
    joining = printed(advice, "--control-plane").replace("KEY", key)
    new.run(joining.replace("kubeadm join …", start), timeout=2 * PATIENCE)
    cluster.settle(new)


def test_a_healthy_cluster_has_no_error_on_any_node(cluster: Kubeadm) -> None:
    for node in cluster.lab.hosts[:3]:
        for words in ("doctor", "doctor --deep"):
            found = [(each["rule"], each["severity"]) for each in problems_on(node, words)]
            assert found == [(FIRST_MEMBER, "warning")]


def test_one_host_gives_the_same_diagnosis_as_all(cluster: Kubeadm, tmp_path: Path) -> None:
    laptop = Site(cluster.lab, tmp_path)
    addresses = [node.address for node in cluster.lab.hosts[:3]]
    for hosts in (addresses, addresses[1:2]):
        found = problems_in(laptop.json_output("doctor", "--deep", "--host", *hosts))
        assert [each["rule"] for each in found] == [FIRST_MEMBER]
    said = laptop.run("defrag", "--all", "--yes", "--host", addresses[1])
    assert all(f"] defragment {name}" in said.stdout + said.stderr for name in ("h1", "h2", "h3"))


def test_a_pod_reaches_a_service_on_another_node_by_its_name(cluster: Kubeadm) -> None:
    def start(name: str, node: str, command: str) -> None:
        placed = shlex.quote(json.dumps({"spec": {"nodeName": node}}))
        options = f"--image={cluster.etcd_image} --restart=OnFailure --overrides={placed}"
        cluster.wait_for(f"run {name} {options} --command -- {command}")

    urls = "--listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://store:2379"
    start("store", "h2", f"etcd {urls}")
    cluster.kubectl("expose pod store --port=2379")
    start("writer", "h3", "etcdctl --endpoints=http://store:2379 put word sesame")
    cluster.wait_for("wait pod/writer --for=jsonpath={.status.phase}=Succeeded --timeout=10s")
    assert cluster.kubectl("exec store -- etcdctl get word").split() == ["word", "sesame"]
    cluster.kubectl("delete pod/writer pod/store service/store")


def test_a_node_with_a_damaged_database_joins_again(cluster: Kubeadm) -> None:
    node = cluster.lab.host("h3")
    crash_with_damaged_database(node)
    wait_for_first_finding(node, "DATA-016", node.name)
    advice = others_on(node)[0]["remedy"]
    use_api_server(node, cluster.first)

    node.run(f"{printed(advice, 'member remove')} --yes", timeout=PATIENCE)
    delete_node(cluster.first, advice)
    assert "`kubeadm reset`" in advice
    node.run("echo y | kubeadm reset", timeout=PATIENCE)
    join(cluster, node, advice)

    wait_until_well(cluster, node, FIRST_MEMBER)
    assert output_on(node, "status")["cluster"]["tolerance"] == 1


def test_a_dead_node_is_replaced_by_the_printed_commands(cluster: Kubeadm) -> None:
    node, _, dead, new = cluster.lab.hosts
    dead.power_cut()
    dead.unplug()
    cluster.wait_for_api()

    wait_for_first_finding(node, "CLU-004", dead.name)
    advice = node.run("etcdpilot doctor", check=False).stdout
    # A learner that kubeadm does not know would block the join.
    assert node.run("etcdpilot member replace h3 --yes", check=False).returncode == 3

    node.run(f"{printed(advice, 'member remove')} --yes", timeout=PATIENCE)
    delete_node(node, advice)
    join(cluster, new, advice)

    wait_until_well(cluster, new, FIRST_MEMBER)
    members = output_on(new, "status")["members"]
    assert sorted(each["name"] for each in members) == ["h1", "h2", "h4"]
    assert cluster.kubectl("get nodes -o name").split() == ["node/h1", "node/h2", "node/h4"]


def test_without_a_quorum_the_advice_leads_to_repair(cluster: Kubeadm) -> None:
    node, *others = cluster.lab.hosts
    for other in others:
        other.power_cut()
        other.unplug()
    wait_for_first_finding(node, "CLU-003", "cluster")

    refusal = node.run("etcdpilot recover quorum", check=False).stderr
    adoption = printed(refusal, "adopt")
    assert node.address in adoption.split() and adoption.endswith(" > cluster.yaml")
    assert printed(others_on(node)[0]["remedy"], "repair") == "etcdpilot repair"
