"""Locks and elections: there is one holder at a time, also together with etcdctl, and work stops
when the lock is lost."""

from __future__ import annotations

import asyncio
import os
import subprocess
from typing import Any

import pytest

from etcdpilot import Client, Lost, Put, SyncClient
from etcdpilot.etcd.api import leases
from etcdpilot.etcd.recipes.claims import LockClaim
from lab.support.local.etcd_clients import eventually, newest_release, restart_member, tls_of, value
from lab.support.local.raw_etcd import RawCluster


def etcdctl(cluster: RawCluster, *words: str) -> subprocess.Popen[str]:
    assert cluster.pki is not None
    folder = cluster.pki.folder
    environment = {key: value for key, value in os.environ.items() if not key.startswith("ETCD")}
    environment |= {
        "ETCDCTL_ENDPOINTS": ",".join(cluster.endpoints),
        "ETCDCTL_CACERT": str(folder / "ca.pem"),
        "ETCDCTL_CERT": str(folder / "client.pem"),
        "ETCDCTL_KEY": str(folder / "client-key.pem"),
    }
    return subprocess.Popen(
        [str(cluster.members["a"].binaries.etcdctl), *words],
        env=environment,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )


async def wait_for_a_second_claim(client: Client, name: str) -> None:
    async def has_two_claims() -> bool:
        return (await client.range(f"{name}/", prefix=True, count_only=True)).count == 2

    await eventually(has_two_claims)


async def test_a_lock_has_one_holder_at_a_time_in_the_order_of_requests(client: Client) -> None:
    holders: list[int] = []
    most, requests = 0, list[int]()

    async def work(number: int) -> None:
        nonlocal most
        async with client.lock("job") as held:
            requests.append(held.revision)  # at which etcd has received the request
            holders.append(number)
            most = max(most, len(holders))
            await asyncio.sleep(0.02)
            holders.remove(number)

    await asyncio.gather(*map(work, range(8)))
    assert most == 1
    assert len(requests) == 8 and requests == sorted(set(requests))
    assert (await client.range("job/", prefix=True, count_only=True)).count == 0


async def test_a_lock_without_waiting_reports_that_it_is_taken(client: Client) -> None:
    async with client.lock("taken"):
        for wait in (0.0, 0.2):
            with pytest.raises(TimeoutError, match=r"taken is still held by .* not reentrant"):
                async with client.lock("taken", wait=wait):
                    raise AssertionError("two holders")
    async with client.lock("taken", wait=0):
        pass


async def test_locks_of_etcdctl_and_of_the_client_exclude_each_other(
    cluster: RawCluster, client: Client
) -> None:
    async with client.lock("shared") as held:
        other = etcdctl(cluster, "lock", "shared", "sleep", "0.5")
        await wait_for_a_second_claim(client, "shared")
        assert (await client.leader("shared")) == await client.get(held.key)
    async with client.lock("shared"):
        assert await asyncio.to_thread(other.wait) == 0


async def test_elections_of_etcdctl_and_of_the_client_exclude_each_other(
    cluster: RawCluster, client: Client
) -> None:
    leaders = client.leaders("boss")
    assert await anext(leaders) is None
    async with client.lead("boss", "we") as held:
        assert value(await anext(leaders)) == b"we"
        listening = etcdctl(cluster, "elect", "--listen", "boss")
        assert listening.stdout is not None
        shown = [await asyncio.to_thread(listening.stdout.readline) for _ in range(2)]
        assert shown == [f"{held.key}\n", "we\n"]
        listening.kill()
        listening.wait()
        other = etcdctl(cluster, "elect", "boss", "they")
        await wait_for_a_second_claim(client, "boss")
        assert value(await client.leader("boss")) == b"we"
    assert value(await anext(leaders)) == b"they"
    other.terminate()
    other.wait()
    await leaders.aclose()


@newest_release
async def test_a_lock_is_kept_while_each_member_is_killed_in_turn(
    cluster: RawCluster, client: Client
) -> None:
    async with Client(cluster.endpoints, tls_of(cluster)) as holder:
        async with holder.lock("long", ttl=5) as held:
            for name, member in cluster.members.items():
                member.kill()
                await asyncio.sleep(1)
                await restart_member(cluster, client, name)
            assert not held.lost
        async with client.lock("long", wait=5) as after:
            assert after.revision > held.revision


async def test_the_work_under_a_lock_is_cancelled_if_its_lease_cannot_be_renewed(
    cluster: RawCluster, client: Client
) -> None:
    """All members are paused, so that none can renew the lease."""
    async with Client(cluster.endpoints, tls_of(cluster), timeout=2) as holder:
        with pytest.raises(Lost, match="cut could not be kept"):
            async with holder.lock("cut", ttl=2):
                for member in cluster.members.values():
                    member.pause()
                try:
                    await asyncio.sleep(20)
                    pytest.fail("the work was not cancelled")
                finally:
                    for member in cluster.members.values():
                        member.go_on()
    async with client.lock("cut", wait=10):
        pass


async def test_the_work_under_a_lock_is_cancelled_if_its_key_is_deleted(client: Client) -> None:
    with pytest.raises(Lost):
        async with client.lock("broken") as held:
            await client.delete(held.key)
            await asyncio.sleep(10)
    refused = await client.txn([held.condition], [Put("written", "late")])
    assert not refused.succeeded


async def test_work_that_does_not_await_hears_at_its_end_that_the_lock_was_lost(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    started = leases.now
    with pytest.raises(Lost, match="busy could not be kept"):
        async with client.lock("busy"):
            monkeypatch.setattr(leases, "now", lambda: started() + 20)


async def test_a_lock_is_free_even_if_its_owner_is_cancelled_while_it_gives_it_back(
    client: Client,
) -> None:
    done = asyncio.Event()

    async def work() -> None:
        async with client.lock("given back"):
            done.set()

    owner = asyncio.create_task(work())
    await done.wait()
    owner.cancel()
    with pytest.raises(asyncio.CancelledError):
        await owner
    async with client.lock("given back", wait=0):
        pass


async def test_a_name_that_can_never_be_locked_is_refused(client: Client) -> None:
    await client.put("config/colour", "blue")
    with pytest.raises(ValueError, match="config/colour is not a lock"):
        async with client.lock("config"):
            pass
    with pytest.raises(TypeError, match="name must be str, not bytes"):
        async with client.lock(b"config"):  # type: ignore[arg-type]
            pass
    assert [kv.key async for kv in client.scan("config")] == [b"config/colour"]
    async with client.lock("jobs"):
        await client.put("jobs/colour", "blue")
        with pytest.raises(ValueError, match="jobs/colour is not a lock"):
            async with client.lock("jobs", wait=10):
                pass


async def test_errors_and_cancellation_of_the_work_stay_what_they_are(client: Client) -> None:
    with pytest.raises(KeyError):
        async with client.lock("errors"):
            raise KeyError
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.1), client.lock("errors"):
            await asyncio.sleep(10)
    async with client.lock("errors", wait=0):
        pass


@pytest.mark.parametrize("after", ["Lease/LeaseGrant", "KV/Txn", "KV/Range"])
async def test_a_lock_that_is_released_at_any_step_of_acquire_is_taken_and_not_lost(
    client: Client, after: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    owner, unary = LockClaim(client, "handed", "", 30), client._calls.unary
    first = await owner.acquire(None)

    async def releasing(method: Any, *given: Any, **named: Any) -> Any:
        answer = await unary(method, *given, **named)
        if method.name == after:
            await owner.release()
        return answer

    monkeypatch.setattr(client._calls, "unary", releasing)
    async with client.lock("handed", wait=30) as held:
        assert (await client.txn([held.condition], [Put("work", "done")])).succeeded
        assert held.revision > first.revision and not held.lost


async def test_a_lock_that_another_thread_releases_during_acquire_is_not_reported_as_lost(
    cluster: RawCluster, client: Client
) -> None:
    with SyncClient(cluster.endpoints, tls_of(cluster), timeout=10) as blocking:
        first = blocking.lock("passed")

        def lock_twice() -> bool:
            first.__enter__()
            with blocking.lock("passed", wait=30) as second:
                return second.lost

        async def is_queued() -> bool:
            return (await client.range("passed/", prefix=True)).count == 2

        is_lost = asyncio.ensure_future(asyncio.to_thread(lock_twice))
        await eventually(is_queued)
        await asyncio.to_thread(first.__exit__, None, None, None)
        assert not await is_lost
