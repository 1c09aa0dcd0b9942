"""`kv watch` loses no event when members fail, and reports events that were compacted."""

from __future__ import annotations

import json

import pytest

from etcdpilot.etcd.api.txn import Aspect, If, Put
from etcdpilot.etcd.call_errors import Unavailable, UnknownOutcome
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.testing.local_cluster import LocalCluster
from lab.support.extent import only_long
from tests.local.kv.helping import Running, call_with_client, run

pytestmark = pytest.mark.local


async def write_once(client: CoreClient, key: str) -> None:
    """Write a key exactly once. After an unknown outcome, it is written again only if it does not
    exist."""
    for _ in range(20):
        try:
            await client.kv.txn([If(key, Aspect.VERSION, "=", 0)], [Put(key, "x")], timeout=15)
            return
        except UnknownOutcome, Unavailable:
            continue
    raise AssertionError(f"{key} could not be written")


@only_long
def test_a_watch_misses_no_event_while_each_member_is_killed_in_turn(
    etcd_cluster: LocalCluster,
) -> None:
    first = call_with_client(
        etcd_cluster, lambda client: client.kv.put("/w/first", "0")
    ).header.revision
    with Running.begin(
        etcd_cluster, "kv", "watch", "/w/", "--prefix", "--revision", str(first), "-o", "json"
    ) as seen:
        seen.until(lambda watch: len(watch.lines) == 1)
        for turn, member in enumerate(etcd_cluster.members):

            async def some(client: CoreClient, turn: int = turn) -> None:
                for number in range(50):
                    await write_once(client, f"/w/{turn}-{number}")

            etcd_cluster.kill(member.name)
            call_with_client(etcd_cluster, some)
            etcd_cluster.restart(member.name)
        seen.until(lambda watch: len(watch.lines) >= 151)
    keys = [json.loads(line)["kv"]["key_text"] for line in seen.lines]
    assert keys == [
        "/w/first",
        *(f"/w/{turn}-{number}" for turn in range(3) for number in range(50)),
    ]


def test_kv_watch_reports_compacted_changes_and_continues(
    etcd_cluster: LocalCluster,
) -> None:
    first = call_with_client(etcd_cluster, lambda client: client.kv.put("/c", "1")).header.revision
    second = call_with_client(etcd_cluster, lambda client: client.kv.put("/c", "2")).header.revision
    call_with_client(etcd_cluster, lambda client: client.kv.compact(second))
    with Running.begin(
        etcd_cluster, "kv", "watch", "/c", "--revision", str(first), "-o", "json"
    ) as seen:
        seen.until(lambda watch: len(watch.lines) >= 2)
    lost, event = map(json.loads, seen.lines[:2])
    assert lost == {"type": "COMPACTED", "from": first, "compact_revision": second}
    assert event["kv"]["value_text"] == "2"


def test_after_an_interruption_the_message_names_the_command_to_continue(
    etcd_cluster: LocalCluster,
) -> None:
    revision = call_with_client(
        etcd_cluster, lambda client: client.kv.put("/i", "1")
    ).header.revision
    with Running.begin(etcd_cluster, "kv", "watch", "/i", "--revision", str(revision)) as seen:
        seen.until(lambda watch: len(watch.lines) == 1)
        assert seen.interrupt() == 130
    assert any(f"--revision {revision + 1}".encode() in line for line in seen.said)


def test_a_watch_without_a_key_is_refused(etcd_cluster: LocalCluster) -> None:
    assert b"KEY is missing" in run(etcd_cluster, "kv", "watch", code=2).stderr
