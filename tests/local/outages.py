"""The outages of docs/recover/outage.md, in an order in which one cluster can go through them."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from dataclasses import dataclass

from tests.local.pki.certified_cluster import NAMES, Certified
from tests.local.restoring import Restoring


@dataclass(frozen=True)
class Outage:
    """What breaks the cluster, and the headings above the commands that repair it."""

    cause: Callable[[Certified], None]
    sections: tuple[str, ...] = ("What to do in an outage",)


def delete_keys(cluster: Certified) -> None:
    """The page exports revision 9, so the key exists then."""
    for _ in range(8):
        cluster.run("kv", "put", "/app/name", "Corner Shop")
    cluster.run("backup", "save")
    cluster.run("kv", "del", "/app", "--prefix")


def stop_two_members(cluster: Certified) -> None:
    cluster.kill("etcd-1")
    cluster.kill("etcd-2")


def damage(cluster: Certified, member: str) -> None:
    cluster.kill(member)
    with (cluster.state / "members" / member / "data/member/snap/db").open("r+b") as database:
        database.write(b"\xff" * 16384)


def damage_one_member(cluster: Certified) -> None:
    damage(cluster, "etcd-1")


def damage_all_members(cluster: Certified) -> None:
    for member in NAMES:
        damage(cluster, member)


def fill_the_database(cluster: Certified) -> None:
    """Most of it with revisions that are older than the 1,000 which the repair keeps."""

    async def write_history(client) -> None:
        for value in (*["x" * 100_000] * 40, *["x"] * 1000):
            await client.kv.put("/large", value, timeout=60)

    cluster.edit("etcd:\n", "etcd:\n  options: {quota-backend-bytes: 8MiB}\n")
    cluster.run("apply", "--yes")
    Restoring.run_with_client(cluster, write_history)
    for _ in range(40):
        if cluster.run("kv", "put", "/large", stdin="x" * 1_000_000, code=None).code:
            break
    assert "NOSPACE" in cluster.run("status", code=1).out


def expire_certificates(cluster: Certified) -> None:
    cluster.expire_all_certificates()
    cluster.restart_all_and_expect_unhealthy()


def lose_two_members(cluster: Certified) -> None:
    stop_two_members(cluster)
    for member in ("etcd-1", "etcd-2"):
        shutil.rmtree(cluster.state / "members" / member / "data")


OUTAGES = (
    Outage(delete_keys, ("Keys were deleted",)),
    Outage(stop_two_members),
    Outage(damage_one_member),
    Outage(damage_all_members),
    Outage(fill_the_database),
    Outage(expire_certificates),
    Outage(lose_two_members),
)
