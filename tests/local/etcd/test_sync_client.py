"""The client without asyncio, for programs with threads."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator

import pytest

from etcdpilot import Lost, Put, SyncClient
from lab.support.local.etcd_clients import newest_release, tls_of
from lab.support.local.raw_etcd import RawCluster

pytestmark = newest_release


@pytest.fixture
def etcd(cluster: RawCluster) -> Iterator[SyncClient]:
    with SyncClient(cluster.endpoints, tls_of(cluster)) as opened:
        yield opened
        opened.delete("", prefix=True)


def test_keys_are_written_read_scanned_and_watched(etcd: SyncClient) -> None:
    with etcd.watch("s/", prefix=True) as events:
        etcd.txn(then=[Put(f"s/{number:03}", "x") for number in range(100)])
        etcd.delete("s/007")
        assert [next(events).kv.key for _ in range(101)][-1] == b"s/007"
        with pytest.raises(TimeoutError):
            events.next(timeout=0.05)
    assert list(events) == []
    assert len(list(etcd.scan("s/"))) == 99
    assert etcd.create("s/new", "1") and not etcd.create("s/new", "2")
    assert etcd.replace("s/new", "1", "2") and not etcd.replace("s/new", "1", "3")
    found = etcd.get("s/new")
    assert found is not None and found.value == b"2"


def test_the_parts_of_a_client_and_single_members_can_be_used(
    etcd: SyncClient, cluster: RawCluster
) -> None:
    assert len(etcd.cluster.list().members) == 3
    leaders = [etcd.at(url).maintenance.status().is_leader for url in cluster.endpoints]
    assert leaders.count(True) == 1
    with etcd.leases.keep(5) as lease, etcd.mirror("l/") as mirror:
        etcd.put("l/1", "x", lease=lease)
        mirror.changed(timeout=5)
        etcd.put("l/2", "x")
    assert etcd.get("l/1") is None


def test_threads_have_a_lock_one_after_the_other(etcd: SyncClient) -> None:
    inside: list[int] = []
    most: list[int] = []

    def work(number: int) -> None:
        with etcd.lock("threads"):
            inside.append(number)
            most.append(len(inside))
            time.sleep(0.02)
            inside.remove(number)

    threads = [threading.Thread(target=work, args=(number,)) for number in range(5)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert most == [1] * 5


def test_a_thread_that_lost_its_lock_can_do_nothing_more_with_the_client(etcd: SyncClient) -> None:
    with pytest.raises(Lost), etcd.lock("lost") as held:
        with pytest.raises(Lost):
            for _ in range(100):
                etcd.delete(held.key)
                time.sleep(0.05)
        assert held.lost
        with pytest.raises(Lost):
            etcd.put("late", "1")
    assert etcd.get("late") is None


def test_the_end_of_a_block_says_that_its_lock_was_lost(etcd: SyncClient) -> None:
    other = SyncClient(etcd.endpoints, etcd._wrapped._connections._tls)
    with other, pytest.raises(Lost), etcd.lock("quiet") as held:
        other.delete(held.key)
        while not held.lost:
            time.sleep(0.01)
