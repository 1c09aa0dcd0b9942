"""The failures around data that users report most, repaired from a laptop.

The tests share one cluster, and each leaves it healthy.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from lab.hosts.kubernetes.playground import Playground
from lab.support.extent import only_long
from tests.kubernetes.pods.pod_cluster import until
from tests.kubernetes.pods.with_data import CONFIRMED, ClusterWithData

pytestmark = only_long
QUOTA = 6 << 20


@pytest.fixture(scope="module")
def cluster(
    kubernetes: Playground, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ClusterWithData]:
    with kubernetes.namespace(tmp_path_factory.mktemp("pods")) as namespace:
        made = ClusterWithData(namespace)
        made.laptop.edit(("quota-backend-bytes: 2GiB", f"quota-backend-bytes: {QUOTA}"))
        yield made.build()


def test_a_restore_waits_for_a_person_and_then_reaches_every_member(
    cluster: ClusterWithData,
) -> None:
    cluster.run("kv", "put", "color", "green")
    cluster.run("backup", "save")
    cluster.run("kv", "put", "color", "red")
    before = cluster.claims()
    with cluster.client():
        assert "--yes-i-mean prod" in cluster.run("restore", "latest", "--yes", code=3)
    assert cluster.claims() == before

    cluster.kill_at("after:1+1.5", "restore", "latest", *CONFIRMED)
    assert "prod is restored and verified" in cluster.run("restore", "latest", *CONFIRMED)
    assert "green" in cluster.run("kv", "get", "color")
    claims = cluster.claims()
    assert {claims.pop(name) for name in before if before[name] == "current"} == {"aside"}
    assert [x for x in claims.values() if x != "aside"] == ["current"] * 3
    until(lambda: not cluster.helpers(), 120)


def test_a_lost_quorum_comes_back_from_the_survivor_with_every_write(
    cluster: ClusterWithData,
) -> None:
    """The members fail one after the other, so the survivor has all that was acknowledged."""
    with cluster.client():
        cluster.lose_volume("etcd-0")
        until(
            lambda: cluster.laptop.run("kv", "put", "two", "left", code=None).returncode == 0, 120
        )
        cluster.lose_volume("etcd-1")
        kept = cluster.claim_of("etcd-2")
        assert "etcdpilot repair" in cluster.run("apply", "--yes", code=3)
        assert f"pvc/{kept}" in cluster.run("recover", "quorum", *CONFIRMED)
        cluster.wait_until_healthy()
    assert (cluster.namespace.volume_of(kept)).exists()
    cluster.require_nothing_to_do()


def test_a_full_database_takes_writes_again(cluster: ClusterWithData) -> None:
    for pod in cluster.pods().values():
        assert "--auto-compaction-retention=1h" in pod["spec"]["containers"][0]["args"]

    def is_full() -> bool:
        done = cluster.laptop.run("ctl", "--", "put", "large", stdin="x" * 1400_000, code=None)
        return "database space exceeded" in done.stderr

    with cluster.client():
        until(is_full, 300)
        assert "etcdpilot recover nospace" in cluster.run("status", "-o", "json", code=1)
        cluster.run("recover", "nospace", "--keep-history", "0", "--yes")
        cluster.run("kv", "put", "after", "all")
