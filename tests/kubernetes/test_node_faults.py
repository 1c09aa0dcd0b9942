"""A node of kubeadm gets wrong manifests, then a new address. The printed advice cures them."""

from __future__ import annotations

import shlex
import signal
from collections.abc import Iterator

import pytest

from etcdpilot.hosts.foreign.static_pods import STOP_CONTROL_PLANE, STOP_ETCD
from etcdpilot.model.spec.managers import MANIFEST
from lab.hosts.installations.distributions import second_address
from lab.hosts.kubernetes.cluster import PATIENCE, Kubeadm
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.printed_remedies import edit_files
from tests.kubernetes.nodes import follow, output_on, problems_on, wait_for_log, wait_until_well


@pytest.fixture(scope="module")
def cluster(settings_before: dict[str, str]) -> Iterator[Kubeadm]:
    with Kubeadm.up() as built:
        yield built


def wait_for_option(cluster: Kubeadm, option: str) -> None:
    search = f"grep -qa {option} /proc/$(pidof -s etcd)/cmdline"
    until(lambda: cluster.first.run(search, check=False).returncode == 0, PATIENCE, what=option)


@only_long
def test_a_copy_of_the_manifest_is_named_and_no_pod_is_stopped_beside_it(cluster: Kubeadm) -> None:
    node = cluster.first
    edit = f"cp {MANIFEST} {MANIFEST}.backup; sed -i 's/snapshot-count=.*/snapshot-count=7777/' {MANIFEST}"
    node.run(f"systemctl stop kubelet; {edit}; systemctl start kubelet")
    cluster.wait_for_api()

    first, *_ = problems_on(node)
    assert first["rule"] == "CLU-073" and "etcd.yaml.backup" in first["what"], first
    for script in (STOP_ETCD, STOP_CONTROL_PLANE):
        assert "etcd.yaml.backup" in node.run(f"sh -c {shlex.quote(script)}", check=False).stderr
    repair = node.run("etcdpilot repair --yes", check=False, timeout=PATIENCE)
    assert repair.returncode and first["commands"][0]["line"] in repair.stdout + repair.stderr
    wait_for_option(cluster, "snapshot-count=10000")  # a new kubelet may briefly run the original
    follow(node, first)

    wait_for_option(cluster, "snapshot-count=7777")
    wait_until_well(cluster, node)


@only_long
def test_a_data_directory_outside_all_volumes_is_critical(cluster: Kubeadm) -> None:
    node, restored = cluster.first, "/var/lib/etcd-from-backup"
    cluster.wait_for("create configmap earlier --from-literal=word=sesame")
    assert output_on(node, "doctor")["health"]["questions"]["restart"]["answer"] == "yes"
    node.kill("etcd", signal.SIGSTOP)
    node.run(f"cp -a /var/lib/etcd {restored}")
    node.run(f"sed -i 's,--data-dir=.*,--data-dir={restored},' {MANIFEST}")
    node.kill("etcd")
    wait_for_option(cluster, restored)
    until(lambda: node.run("etcdpilot kv put /new 1", check=False).returncode == 0, PATIENCE)

    assert output_on(node, "doctor")["health"]["questions"]["data"]["answer"] == "no"
    first, *_ = problems_on(node)
    assert (first["rule"], first["severity"]) == ("DATA-023", "critical"), first
    repair = node.run("etcdpilot repair --yes --accept-guess", check=False, timeout=PATIENCE)
    assert repair.returncode == 1 and "backup save" in repair.stdout + repair.stderr, repair
    follow(node, first)
    edit_files(first, node)

    read = "etcdpilot kv get /registry/configmaps/default/earlier | grep -aq earlier"
    until(lambda: node.run(read, check=False).returncode == 0, PATIENCE)
    assert output_on(node, "doctor")["health"]["questions"]["restart"]["answer"] == "yes"
    node.kill("kube-apiserver")
    cluster.wait_for_api()


def change_address(cluster: Kubeadm) -> None:
    node = cluster.first
    node.run(f"ip address del {node.address}/24 dev eth0")
    cluster.lab.add_second_address(node, second_address(node))
    node.run("ip route replace default via 10.77.0.1")
    for program in ("etcd", "kube-apiserver"):  # as after a boot
        node.kill(program)
    node.run("systemctl restart kubelet")
    wait_for_log(node, "cannot assign requested address")


@only_long
def test_a_node_with_a_new_address_serves_its_old_objects(cluster: Kubeadm) -> None:
    node, new = cluster.first, second_address(cluster.first)
    cluster.wait_for("create configmap kept --from-literal=word=sesame")
    change_address(cluster)

    first, *_ = problems_on(node)
    assert first["rule"] == "CLU-074" and new in first["what"], first
    *steps, repair = (each["line"] for each in first["commands"])
    given_up = node.run(f"{repair} --yes", check=False, timeout=PATIENCE)
    assert given_up.returncode and steps[-2] in given_up.stdout + given_up.stderr, given_up
    for line in steps:
        node.run(line, timeout=PATIENCE)
    until(lambda: new in node.output_of("ss -Hltn sport = 2379"), PATIENCE)
    node.run(f"{repair} --yes", timeout=PATIENCE)

    read = f"--server https://{new}:6443 get configmap kept -o jsonpath={{.data.word}}"
    assert cluster.wait_for(read) == "sesame"
    until(lambda: new in cluster.wait_for("get nodes -o wide"), PATIENCE)
    wait_until_well(cluster, node)
