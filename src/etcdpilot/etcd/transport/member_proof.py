"""Asks who answers at an address, without sending a password or a token.

Over http, no certificate shows that an address from the member list leads to that member. Members
often advertise `localhost`, where this machine may run another program, or another cluster.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.connection_problems import not_sent
from etcdpilot.etcd.transport.failures import TryFailed
from etcdpilot.model.addresses import is_own_machine

type HeaderAt = Callable[[Endpoint], Awaitable[pb.Header]]

TRIES, PAUSE_SECONDS = 5, 0.05  # for a follower that is some writes behind


async def require_listed_member(
    header_at: HeaderAt, endpoint: Endpoint, named: Sequence[Endpoint]
) -> None:
    """Raise TryFailed unless the member that advertises this endpoint answers there.

    All clusters that start with the same options have the same IDs. So on this machine, the member
    must also be as far as one at the endpoints that the user has `named`.
    """
    header = await header_at(endpoint)
    if header.member_id != endpoint.listed_as:
        why = f"the member {header.member_id:x} answers there, not {endpoint.listed_as:x}"
    elif is_own_machine(endpoint.host) and not await is_in_step(header_at, endpoint, named):
        why = "it may be of another cluster with the same IDs"
    else:
        return
    text = f"{why}, so it gets no password over http unless you name it in the endpoints"
    raise TryFailed(not_sent(endpoint, text))


async def is_in_step(header_at: HeaderAt, endpoint: Endpoint, named: Sequence[Endpoint]) -> bool:
    """Tell whether the member there has the term and the revision of a named one.

    Under load, each of the two must reach the revision that the other had before.
    """
    for reference in named:
        reached = 0
        with suppress(TryFailed):
            for _ in range(TRIES):
                own = await header_at(endpoint)
                other = await header_at(reference)
                reached = reached or max(own.revision, other.revision)
                is_same = (own.cluster_id, own.raft_term) == (other.cluster_id, other.raft_term)
                if is_same and min(own.revision, other.revision) >= reached:
                    return True
                await asyncio.sleep(PAUSE_SECONDS)
    return False
