"""Quotas and policies of the namespace, which a dry run asks before a member stops."""

from __future__ import annotations

import pytest

from lab.hosts.kubernetes.namespaces import Namespace
from lab.support.extent import only_long
from tests.kubernetes.pods.pod_cluster import PodCluster, until

pytestmark = [only_long, pytest.mark.timeout(1200)]


def set_quota(namespace: Namespace, hard: str) -> None:
    namespace.kubectl("delete", "quota", "own", "--ignore-not-found")
    namespace.kubectl("create", "quota", "own", f"--hard={hard}")
    until(lambda: namespace.get("quota", "own")["status"].get("used"), 120)


def test_no_member_stops_for_a_refused_pod_but_a_full_quota_is_enough(namespace: Namespace):
    cluster = PodCluster(namespace).describe().build()
    running = cluster.uids()
    cluster.laptop.edit(("cpu: 10m", "cpu: 20m"))
    for hard, cause in (("limits.cpu=4", "must specify limits.cpu"), ("cpu=39m", "exceeded quota")):
        set_quota(namespace, hard)
        done = cluster.laptop.run("apply", "--yes", code=None)
        assert done.returncode and cause in " ".join(done.stderr.split())
        assert cluster.uids() == running
    set_quota(namespace, "pods=3,requests.cpu=60m,memory=96Mi")
    cluster.run("apply", "--yes")
    assert not running.items() & cluster.uids().items()
    cluster.require_nothing_to_do()
