"""`backup prune --kept-copies` deletes old claims, and copies on volumes that are in use."""

import subprocess

import pytest

from lab.hosts.installations.chart_release import ChartRelease
from lab.hosts.kubernetes.helm import needs_helm
from lab.support.extent import only_long
from tests.kubernetes.pods.with_data import CONFIRMED, ClusterWithData

pytestmark = [only_long, pytest.mark.timeout(1500)]
PRUNE = ("backup", "prune", "--kept-copies", "--yes")


@needs_helm
def test_a_copy_on_the_volume_of_a_chart_is_deleted(namespace):
    release = ChartRelease(namespace, 10)
    release.install("replicaCount=1")
    volume = namespace.volume_of("data-etcd-0")
    subprocess.run(["cp", "-a", volume / "data/member", volume / "data/member.bak"], check=True)
    (copy,) = namespace.laptop.json_output(*PRUNE, *release.selection)["kept_copies"]
    assert copy["deleted"] and not (volume / "data/member.bak").exists(), copy
    release.require_key()


def test_an_old_claim_is_deleted_and_so_is_a_copy_on_a_present_one(namespace):
    cluster = ClusterWithData(namespace).build()
    cluster.run("kv", "put", "earlier", "write")
    cluster.run("backup", "save")
    cluster.run("kv", "put", "later", "write")
    old = cluster.claim_of("etcd-1")
    cluster.run("restore", "latest", *CONFIRMED)
    (member,) = namespace.volume_of(cluster.claim_of("etcd-1")).glob("**/member")
    subprocess.run(["cp", "-a", member, f"{member}.bak"], check=True)

    said = cluster.run(*PRUNE)
    assert f"etcd-1:pvc/{old}" in said and "1 key only here" in said, said
    assert "Deleted 4 kept copies" in said and not list(member.parent.glob("*.bak/*/*")), said
    assert "No kept copies" in cluster.run(*PRUNE)
    cluster.wait_until_healthy()
