"""Finds the members that cannot call their leader, by requests about a lease.

Raft needs a connection in only one direction, so such a member still reads and writes. But only the
leader knows how long a lease has, and a follower asks it through a connection of its own.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.etcd.call_errors import Rejected
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import MemberEvidence
from etcdpilot.model.reports.health_answers import Proof, ProofOf
from etcdpilot.observing.members.entrance_probes import client_endpoint
from etcdpilot.observing.members.member_status import DECIDING_SECONDS, read_a_key

if TYPE_CHECKING:
    from etcdpilot.etcd.core_client import CoreClient

FIRST_SECONDS = 1.0
ANY_LEASE = 1  # the leader answers for a lease that does not exist, too

# Sends one request about a lease to a member, with a timeout.
type LeaseRequest = Callable[[CoreClient, float], Awaitable[object]]


async def ask_for_time_to_live(client: CoreClient, seconds: float) -> None:
    """Send the request that takes the way of a renewal, and changes nothing."""
    await client.leases.time_to_live(ANY_LEASE, timeout=seconds)


async def try_leader_calls(
    connection: ClusterConnection,
    members: Sequence[MemberEvidence],
    request: LeaseRequest = ask_for_time_to_live,
) -> tuple[Proof, ...]:
    """Send the request to each voter that can be asked directly, and return a result for each.

    Nothing is sent unless one of them is the leader, which tells a fault from a slow cluster.
    """
    voters = [each for each in members if each.is_voter and each.answers and each.signs.reads]
    voters = [each for each in voters if not (each.is_indirect or each.is_foreign)]
    leader = next(filter(is_leader, voters), None)
    if leader is None:
        return ()
    leader_client = await client_of(leader, connection)

    async def try_member(member: MemberEvidence) -> Proof:
        client = await client_of(member, connection)
        return await try_leader_call(member.name, client, leader_client, request)

    return tuple(await asyncio.gather(*map(try_member, voters)))


def is_leader(member: MemberEvidence) -> bool:
    return isinstance(member.status, Known) and member.status.value.is_leader


async def client_of(member: MemberEvidence, connection: ClusterConnection) -> CoreClient:
    """Return a client for the endpoint at which this member has answered."""
    assert member.entry is not None
    endpoint = next((x for x in connection.endpoints.values() if str(x) == member.url), None)
    if endpoint is None:
        listed = await client_endpoint(member.entry)
        endpoint = replace(listed, secure=listed.secure or member.url.startswith("https:"))
    return connection.client().at(endpoint)


async def try_leader_call(
    name: str, member: CoreClient, leader: CoreClient, request: LeaseRequest
) -> Proof:
    """Judge one member. It has failed only if it leaves the request unanswered twice, while it
    answers a linearizable read and the leader answers the same request."""
    seconds = scaled(DECIDING_SECONDS)
    try:
        if await is_answered(request(member, scaled(FIRST_SECONDS))):
            return Proof(ProofOf.RENEWAL, name, True)
        await read_a_key(member, seconds)
        if await is_answered(request(member, seconds)):
            return Proof(ProofOf.RENEWAL, name, True)
        await asyncio.gather(read_a_key(member, seconds), request(leader, seconds))
    except ClusterFailed as error:
        return Proof(ProofOf.RENEWAL, name, False, error.what.removesuffix("."), checked=False)
    return Proof(ProofOf.RENEWAL, name, False, f"no answer within {seconds:g} s")


async def is_answered(request: Awaitable[object]) -> bool:
    """Tell whether the request has succeeded. Raises Rejected if etcd refuses it."""
    try:
        await request
    except Rejected:
        raise
    except ClusterFailed:
        return False
    return True
