"""Mirrors of a prefix, registered services, and clients that find new members."""

from __future__ import annotations

import asyncio

import pytest

from etcdpilot import Client, Delete, Put
from etcdpilot.etcd.call_errors import EtcdError
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport import joined_members
from etcdpilot.etcd.transport.joined_members import JoinedMembers
from lab.support.local.etcd_clients import eventually, newest_release, restart_member, tls_of, value
from lab.support.local.raw_etcd import RawCluster

pytestmark = newest_release


async def test_a_mirror_follows_its_prefix_one_revision_at_a_time(client: Client) -> None:
    await client.put("m/a", "1")
    async with client.mirror("m/") as mirror:
        assert dict(mirror) == {"m/a": b"1"}
        for number in range(50):
            puts = [Put(f"m/{each}", str(number)) for each in "abc"]
            await client.txn(then=puts)
            await mirror.changed()
            assert set(mirror.values()) == {str(number).encode()}
        await client.txn(then=[Delete("m/a"), Put("m/d", "x")])
        await mirror.changed()
        assert sorted(mirror) == ["m/b", "m/c", "m/d"]
        assert "m/a" not in mirror and not mirror.trouble


async def test_a_mirror_is_correct_after_kills_and_a_compaction(
    cluster: RawCluster, client: Client
) -> None:
    async with (
        Client(cluster.endpoints, tls_of(cluster)) as other,
        other.mirror("k/") as mirror,
    ):
        for member in cluster.members.values():
            member.kill()
        for name in ("b", "c"):
            cluster.members[name].start(cluster.initial_cluster)
        await asyncio.gather(*(cluster.members[name].up() for name in ("b", "c")))
        for number in range(20):
            await client.put(f"k/{number % 7}", str(number), timeout=20, repeat=True)
        last = (await client.delete("k/0")).header.revision
        await client.compact(last, physical=True)
        await restart_member(cluster, client, "a")

        async def equal() -> bool:
            return dict(mirror) == {kv.key.decode(): kv.value async for kv in client.scan("k/")}

        await eventually(equal)
        assert len(mirror) == 6


async def test_a_service_is_registered_while_it_runs_and_comes_back(client: Client) -> None:
    async with client.register("services/1", "here", ttl=2):
        found = await client.get("services/1")
        assert found is not None and found.value == b"here"
        await client.leases.revoke(found.lease)

        async def there_again() -> bool:
            again = await client.get("services/1")
            return again is not None and again.lease != found.lease

        await eventually(there_again)
    assert await client.get("services/1") is None


async def test_a_registration_leaves_the_key_to_a_successor_until_that_ends(client: Client) -> None:
    async def has_new_lease() -> bool:
        return bool(set(await client.leases.list()) - leases)

    async with client.register("services/2", "old", ttl=3):
        old = await client.get("services/2")
        async with client.watch("services/2") as events, asyncio.timeout(60):
            async with client.register("services/2", "new", ttl=60):
                leases = set(await client.leases.list())
                await client.leases.revoke(old.lease)
                await eventually(has_new_lease)
            assert [(await anext(events)).kv.text for _ in range(3)] == ["new", "", "old"]


async def test_a_client_uses_members_that_joined_and_outlives_those_it_was_given(
    cluster: RawCluster, client: Client
) -> None:
    given = cluster.members["a"]
    async with Client(given.client_url, tls_of(cluster)) as other:
        members = other._calls.members
        assert isinstance(members, JoinedMembers)
        await other.put("joined", "1")
        await members.refresh()
        assert {str(each) for each in other.endpoints} == set(cluster.endpoints)
        assert str(other.endpoints[0]) == given.client_url
        given.kill()
        assert value(await other.get("joined")) == b"1"
        await restart_member(cluster, client, "a")


async def test_a_search_for_new_members_leads_no_call_away_from_a_member_that_answers(
    cluster: RawCluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """On a busy machine the search may time out. The next member may be one that hangs."""
    async with Client(cluster.endpoints, tls_of(cluster)) as other:
        await other.put("searched", "1")
        members, preferred = other._calls.members, other._calls.current.endpoint
        assert isinstance(members, JoinedMembers)
        monkeypatch.setattr(joined_members, "LIMIT_SECONDS", -1.0)
        for _ in cluster.endpoints[1:]:
            with pytest.raises(EtcdError):
                await members.refresh()
            assert other._calls.current.endpoint == preferred
        monkeypatch.undo()
        cluster.members["a"].kill()
        await members.refresh()
        assert other._calls.current.endpoint != Endpoint.parse(cluster.members["a"].client_url)
        assert value(await other.get("searched")) == b"1"
    await restart_member(cluster, client, "a")
