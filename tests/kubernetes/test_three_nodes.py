"""etcdpilot on a kubeadm cluster with three control plane nodes. The last tests lose nodes."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab import Host
from lab.kubernetes.cluster import PATIENCE, Kubeadm
from lab.probes import until
from lab.site import Site
from tests.extent import only_long
from tests.kubernetes.nodes import Finding, output_on, printed, problems_in, problems_on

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
    node.run(printed(advice, "delete node"), timeout=PATIENCE)
    key = node.output_of(printed(advice, "upload-certs")).split()[-1]
    join = node.output_of(printed(advice, "--print-join-command"))
    joining = printed(advice, "--control-plane").replace("kubeadm join …", join).replace("KEY", key)
    new.run(joining, timeout=2 * PATIENCE)
    cluster.settle(new)

    until(lambda: not others_on(new), PATIENCE, what="a healthy cluster")
    members = output_on(new, "status")["members"]
    assert sorted(each["name"] for each in members) == ["h1", "h2", "h4"]
    assert cluster.kubectl("get nodes -o name").split() == ["node/h1", "node/h2", "node/h4"]


def test_a_lost_quorum_is_recovered_by_the_printed_steps(cluster: Kubeadm) -> None:
    node, *others = cluster.lab.hosts
    cluster.kubectl("create configmap last --from-literal=word=sesame")
    cluster.kubectl("get configmap last")  # so that this node's member has applied it
    for other in others:
        other.power_cut()
        other.unplug()
    wait_for_first_finding(node, "CLU-003", "cluster")

    advice = node.run("etcdpilot recover quorum", check=False).stderr
    node.run(printed(advice, "backup save"), timeout=PATIENCE)
    node.run(printed(advice, "manifests/kube-apiserver.yaml"))
    until(lambda: not node.runs("etcd") and not node.runs("kube-apiserver"), PATIENCE)
    node.run("mv /var/lib/etcd /var/lib/etcd.old")
    node.put(cluster.etcd / "etcdutl", "/usr/local/bin/etcdutl", 0o755)
    peer = f"https://{node.address}:2380"
    values = {
        "SNAPSHOT": "before-recovery.db",
        "DIR": "/var/lib/etcd",
        "NAME": node.name,
        "PEER-URL": peer,
        "MEMBERS": f"{node.name}={peer}",
    }
    node.run(" ".join(values.get(word, word) for word in printed(advice, "etcdutl").split()))
    node.run(printed(advice, "kubernetes/kube-apiserver.yaml"))
    node.run(printed(advice, "systemctl restart"))

    assert cluster.wait_for("get configmap last -o jsonpath={.data.word}") == "sesame"
    assert problems_on(node, "doctor --deep") == []
