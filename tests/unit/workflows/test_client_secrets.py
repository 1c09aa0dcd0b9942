"""Which programs get a Secret in Kubernetes, and the Helm values that use it."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from etcdpilot.hosts.secret_host import rollout_lack
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.consumers import Program
from etcdpilot.workflows.clients.client_settings import values_for
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_file import interpret

IN_PODS = """\
name: prod
etcd: {version: 3.6.18}
hosts: {kind: kubernetes, kubernetes: {namespace: etcd}}
members: 3
"""
ON_HOSTS = "name: prod\netcd: {version: 3.6.18}\nmembers: [{name: a, host: a.example.org}]\n"


def selected(text: str, folder: Path) -> Cluster:
    path = folder / "cluster.yaml"
    return Cluster(path, interpret(text, path)[0], folder, ())


def values(text: str, program: Program, folder: Path) -> tuple[dict, str]:
    lines, needed = values_for(selected(text, folder), program)
    return yaml.safe_load("\n".join(lines)), str(needed)


def test_each_entry_and_each_other_user_has_a_secret_of_its_own(tmp_path: Path):
    text = IN_PODS + (
        "auth: {users: [{name: Jo Doe}, {name: jo-doe}, {name: shop}, {name: billing}]}\n"
        "consumers:\n"
        "  - {program: apisix, namespace: gateway, secret: etcd}\n"
        "  - {program: other, name: shop, etcd-user: billing}\n"
        "  - {program: patroni, hosts: [db1, db2]}\n"
    )
    found = [str(each.secret) for each in selected(text, tmp_path).wanted.consumers]
    assert found[:4] == ["gateway/etcd", "etcd/prod-client-shop", "None", "None"]
    assert len(set(found[4:]) - set(found[:4])) == 3
    assert "etcd/prod-client-jo-doe" in found


@pytest.mark.parametrize(
    ("start", "consumers", "problem"),
    [
        (ON_HOSTS, "{program: apisix, secret: etcd}", "needs members in pods"),
        (ON_HOSTS, "{program: milvus}", "needs members in pods"),
        (IN_PODS, "{program: apisix, secret: etcd, hosts: [a]}", "keep one"),
        (IN_PODS, "{program: apisix, secret: s}, {program: milvus, secret: s}", "another consumer"),
        (IN_PODS, "{program: apisix, workloads: [apisix]}", "deployment/NAME"),
        (IN_PODS, "{program: apisix, namespace: Gate_way}", "not a namespace"),
    ],
)
def test_entries_that_cannot_work_are_refused(
    start: str, consumers: str, problem: str, tmp_path: Path
):
    with pytest.raises(SpecError, match=problem):
        selected(f"{start}consumers: [{consumers}]\n", tmp_path)


def test_apisix_takes_its_password_and_its_certificate_from_the_secret(tmp_path: Path):
    text = IN_PODS + "auth: {}\nconsumers: [{program: apisix, namespace: gateway}]\n"
    found, needed = values(text, Program.APISIX, tmp_path)
    assert found["externalEtcd"] == {
        "host": ["https://prod-client.etcd.svc:2379"],
        "user": "apisix",
        "existingSecret": "prod-client-apisix",
        "secretPasswordKey": "password",
    }
    assert found["etcd"]["enabled"] is False
    assert found["etcd"]["auth"]["tls"]["sni"] == "prod-client.etcd.svc"
    assert found["apisix"]["ssl"]["existingCASecret"] == "prod-client-apisix"
    assert "namespace gateway" in needed


def test_without_users_apisix_does_not_log_in_as_the_root_of_its_chart(tmp_path: Path):
    found, needed = values(IN_PODS + "tls: {mode: off}\n", Program.APISIX, tmp_path)
    assert found["externalEtcd"] == {"host": ["http://prod-client.etcd.svc:2379"], "user": ""}
    assert found.keys() == {"externalEtcd", "etcd"}
    assert needed == ""


def test_milvus_reads_the_files_where_they_are_mounted(tmp_path: Path):
    found, needed = values(IN_PODS, Program.MILVUS, tmp_path)
    assert found["externalEtcd"] == {"enabled": True, "endpoints": ["prod-client.etcd.svc:2379"]}
    ssl = yaml.safe_load(found["extraConfigFiles"]["user.yaml"])["etcd"]["ssl"]
    assert ssl["tlsKey"] == found["volumeMounts"][0]["mountPath"] + "/tls.key"
    assert "does not exist yet" in needed


def test_for_members_on_hosts_the_user_creates_the_secret(tmp_path: Path):
    found, needed = values(ON_HOSTS, Program.MILVUS, tmp_path)
    assert found["externalEtcd"]["endpoints"] == ["a.example.org:2379"]
    assert "kubectl create secret generic prod-client-milvus --from-file ca.crt=" in needed


@pytest.mark.parametrize(
    ("status", "is_done"),
    [
        ({"observedGeneration": 2, "replicas": 2, "updatedReplicas": 2}, False),
        (
            {"observedGeneration": 2, "replicas": 3, "updatedReplicas": 2, "availableReplicas": 2},
            False,
        ),
        (
            {"observedGeneration": 1, "replicas": 2, "updatedReplicas": 2, "availableReplicas": 2},
            False,
        ),
        (
            {"observedGeneration": 2, "replicas": 2, "updatedReplicas": 2, "availableReplicas": 2},
            True,
        ),
    ],
)
def test_a_rollout_is_done_when_no_old_pod_is_left(status: dict, is_done: bool):
    workload = {"kind": "Deployment", "metadata": {"generation": 2}, "spec": {"replicas": 2}}
    assert (not rollout_lack(workload | {"status": status})) is is_done


def test_addresses_and_names_stay_texts_in_the_values(tmp_path: Path):
    found, _ = values(ON_HOSTS.replace("a.example.org", "'2001:db8::1'"), Program.MILVUS, tmp_path)
    assert found["externalEtcd"]["endpoints"] == ["[2001:db8::1]:2379"]
    text = IN_PODS + "consumers: [{program: apisix, secret: '0123'}]\n"
    assert values(text, Program.APISIX, tmp_path)[0]["apisix"]["ssl"]["existingCASecret"] == "0123"
