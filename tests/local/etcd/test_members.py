"""Adding and removing members."""

from __future__ import annotations

import asyncio

import pytest

from etcdpilot.etcd.call_errors import NotFound, NotYet, Rejected, Unavailable
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.model.etcd.answers import MemberAdded
from lab.support.local.etcd_clients import eventually
from lab.support.local.raw_etcd import RawCluster


async def test_a_fourth_member_is_added_as_a_learner_promoted_and_removed(
    cluster: RawCluster, client: CoreClient
) -> None:
    fourth = cluster.new_member("d")
    try:
        added = await _added(client, fourth.peer_url)
        assert (
            added.member.is_learner
            and not added.member.name
            and added.member.id in {m.id for m in added.members}
        )
        await _await_applied(cluster, client)
        with pytest.raises(NotYet, match="in sync with leader"):
            await client.cluster.promote(added.member.id)
        await _await_applied(cluster, client)
        with pytest.raises(Rejected, match="already exist"):
            await client.cluster.add([fourth.peer_url])

        fourth.start(cluster.initial_cluster, "existing")
        await fourth.up()
        await _check_requests_to_learner(client, fourth.client_url)
        await eventually(lambda: _promoted(client, added.member.id))

        await eventually(lambda: _voters(client, 4))
        await client.kv.put("four", "4")
        await eventually(lambda: _reads(client, fourth.client_url))
        new_url = fourth.peer_url.replace("127.0.0.1", "localhost")
        await _await_applied(cluster, client)
        changed = await client.cluster.update(added.member.id, [new_url])
        assert {m.peer_urls for m in changed.members if m.id == added.member.id} == {(new_url,)}
        await _await_applied(cluster, client)
        left = await client.cluster.remove(added.member.id)
        assert added.member.id not in {member.id for member in left.members}
        await _await_applied(cluster, client)
        with pytest.raises(NotFound):
            await client.cluster.remove(added.member.id)
    finally:
        fourth.kill()
        del cluster.members["d"]
    await eventually(lambda: _reads(client, cluster.endpoints[0]))


async def _await_applied(cluster: RawCluster, client: CoreClient) -> None:
    """Raft silently drops a change of the members until the leader has finished the one before.
    A write through each of the first members proves that, whichever of them leads."""
    for name in "abc":
        await client.at(cluster.members[name].client_url).kv.put("applied", name)


async def _added(client: CoreClient, peer_url: str) -> MemberAdded:
    """Add a learner. Tries again while etcd refuses, because its members must have been connected
    for five seconds before it changes them."""
    added: list[MemberAdded] = []

    async def accepted() -> bool:
        try:
            added.append(await client.cluster.add_learner([peer_url]))
        except NotYet as wait:
            assert "unhealthy cluster" in wait.text
        return bool(added)

    await eventually(accepted)
    return added[0]


async def _check_requests_to_learner(client: CoreClient, url: str) -> None:
    learner = client.at(url)

    async def learns() -> bool:
        status = await learner.maintenance.status()
        return status.is_learner and not status.is_leader

    await eventually(learns)
    with pytest.raises(Unavailable, match="not supported for learner"):
        await learner.kv.get("a")
    # With other endpoints, the call succeeds.
    async with CoreClient(
        [url, *(str(endpoint) for endpoint in client.endpoints)], client._connections._tls
    ) as wide:
        await wide.kv.put("a", "1")


async def _voters(client: CoreClient, number: int) -> bool:
    """Whether the cluster has `number` voters. Ask again if not: etcd 3.4 answers with the members
    that the asked member knows so far."""
    return sum(not member.is_learner for member in (await client.cluster.list()).members) == number


async def _promoted(client: CoreClient, member_id: int) -> bool:
    return not any(
        m.is_learner for m in (await client.cluster.promote(member_id)).members if m.id == member_id
    )


async def _reads(client: CoreClient, url: str) -> bool:
    await client.at(url).kv.get("four", timeout=1)
    return True


async def test_every_member_lists_the_same_members(cluster: RawCluster, client: CoreClient) -> None:
    lists = await asyncio.gather(
        *(
            client.at(url).cluster.list(linearizable=linear)
            for url in cluster.endpoints
            for linear in (True, False)
        )
    )
    assert len({frozenset(one.members) for one in lists}) == 1
    assert {member.name for member in lists[0].members} == {"a", "b", "c"}
    assert {member.client_urls for member in lists[0].members} == {
        (url,) for url in cluster.endpoints
    }
    assert {member.peer_urls for member in lists[0].members} == {
        (m.peer_url,) for m in cluster.members.values()
    }
