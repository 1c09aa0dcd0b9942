"""Kept copies are listed and fetched from claims: our own, and those of a chart."""

import subprocess

import pytest

from lab.hosts.installations.chart_release import ChartRelease
from lab.hosts.kubernetes.helm import needs_helm
from lab.support.extent import only_long
from tests.kubernetes.pods.pod_cluster import until
from tests.kubernetes.pods.with_data import CONFIRMED, ClusterWithData

pytestmark = [only_long, pytest.mark.timeout(1500)]


def test_a_claim_that_was_set_aside_gives_its_keys_back(namespace):
    cluster = ClusterWithData(namespace).build()
    cluster.run("backup", "save")
    cluster.run("kv", "put", "later", "write")
    revision, claim = cluster.revision(), cluster.claim_of("etcd-1")
    cluster.run("restore", "latest", *CONFIRMED)

    listed = cluster.laptop.json_output("backup", "list")
    copies = {each["name"]: each for each in listed["kept_copies"]}
    assert len(copies) == 3 and not listed["not_searched"], listed
    copy = copies[f"etcd-1:pvc/{claim}"]
    assert (copy["revision"] or 0) >= revision and copy["reason"] == "restore", listed
    cluster.run("kv", "undo", "", "--backup", copy["name"], "--only-missing", "--yes")
    assert "write" in cluster.run("kv", "get", "later")
    until(lambda: not cluster.helpers(), 120)


@needs_helm
def test_a_copy_on_the_volume_of_a_chart_is_read_also_while_its_pod_fails(namespace):
    release = ChartRelease(namespace, 10)
    release.install("replicaCount=1")
    laptop, volume = namespace.laptop, namespace.volume_of("data-etcd-0")
    subprocess.run(["cp", "-a", volume / "data", volume / "friday"], check=True)
    (copy,) = laptop.json_output("backup", "list", *release.selection)["kept_copies"]
    assert copy["name"] == "etcd-0:/bitnami/etcd/friday"

    for file in (volume / "data/member/snap/db", *volume.glob("data/member/wal/*.wal")):
        file.write_bytes(b"damaged" * 4096)
    release.crash(0)
    release.first_finding("etcd-0")
    release.repair("--rebuild", "--accept-data-loss", "--backup", copy["name"])
    release.require_key()
