"""A cluster works with each type of key that the cluster file offers."""

from typing import get_args

import pytest

from etcdpilot.clusterfile.sections import KeyWord
from etcdpilot.model.spec.certificates import KeyKind
from etcdpilot.pki.certificate_parser import read_certificate
from lab.support.extent import long_case, only_long
from lab.support.local.changing import Cluster, reserve_port_pairs
from lab.support.local.raw_etcd import usual_binaries

pytestmark = [pytest.mark.local, pytest.mark.timeout(600)]

SLOW_KEYS = ("rsa-3072", "rsa-4096")  # they differ from rsa-2048 only in size
KEYS = [long_case(key) if key in SLOW_KEYS else key for key in get_args(KeyWord)]


@pytest.fixture
def cluster(tmp_path):
    here = Cluster.at(tmp_path)
    here.ports = reserve_port_pairs()
    yield here
    here.destroy()


def apply_with(cluster: Cluster, key: str, members: int = 1) -> None:
    release = usual_binaries()[-1]
    (cluster.path / "cluster.yaml").write_text(
        f"name: dev\nhosts: {{kind: local}}\ntls: {{key: {key}}}\n"
        f"etcd: {{version: {release}, source: {{directory: {release.etcd.parent}}}}}\nmembers:\n"
        + "\n".join(map(cluster.line, range(members)))
    )
    cluster.run("apply", "--yes")


def own_key_size(cluster: Cluster) -> int:
    return read_certificate((cluster.state / "client.crt").read_bytes()).key_size


@pytest.mark.parametrize("key", KEYS)
def test_a_cluster_starts_and_is_backed_up(cluster: Cluster, key: str):
    apply_with(cluster, key)
    cluster.run("backup", "save")
    assert own_key_size(cluster) == KeyKind(key).size


@only_long
def test_a_running_cluster_changes_to_a_key_that_grpc_cannot_use_and_back(cluster: Cluster):
    apply_with(cluster, "ecdsa-p256", 3)
    for key in ("ecdsa-p521", "ecdsa-p256"):
        apply_with(cluster, key, 3)
        cluster.run("pki", "renew", "--yes")
        cluster.run("pki", "rotate-ca", "--yes")
        assert own_key_size(cluster) == KeyKind(key).size
        for command in ("status", "pki status", "backup save", "doctor --deep"):
            cluster.run(*command.split())
