"""Asks the leader whether members that give no sign of life still answer its heartbeats.

When a machine loses power or its network, nothing closes its connections. The metric
`etcd_network_active_peers` of the other members counts them until TCP gives up, minutes later.
A member can also count a connection twice, and then goes on listing a peer that has stopped.
"""

import asyncio
from collections.abc import Collection, Mapping
from contextlib import suppress
from contextvars import ContextVar

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import MemberMetrics
from etcdpilot.observing.members.member_status import ANSWER_SECONDS, read_a_key, time_to_answer
from etcdpilot.observing.probes.metrics import metrics_at

PAUSES = (0.0, 0.1, 0.3, 0.6)  # seconds; together etcd's default election timeout
# The IDs that this observation has listened for in vain.
UNHEARD: ContextVar[frozenset[str]] = ContextVar("unheard", default=frozenset())


async def unheard(
    suspects: Collection[str],
    pages: Mapping[Endpoint, MemberMetrics],
    connection: ClusterConnection,
) -> frozenset[str]:
    """Those of these IDs that a member lists as connected, and that no leader hears. Empty if no
    leader can be asked: followers do not talk to each other."""
    connected = {peer for page in pages.values() for peer, is_on in page.connected if is_on}
    listed = frozenset(connected.intersection(suspects))
    leaders = {endpoint: page for endpoint, page in pages.items() if page.is_leader}
    if not (listed and leaders):
        return frozenset()
    if listed <= UNHEARD.get():
        return listed
    listening = (unheard_by(at, page, listed, connection) for at, page in leaders.items())
    return listed.intersection(*await asyncio.gather(*listening))


async def unheard_by(
    leader: Endpoint, before: MemberMetrics, silent: frozenset[str], connection: ClusterConnection
) -> frozenset[str]:
    within = time_to_answer(connection, ANSWER_SECONDS)
    for pause in PAUSES:
        await asyncio.sleep(pause)
        with suppress(ClusterFailed):  # sends a heartbeat at once, whatever their interval is
            await read_a_key(connection.client().at(leader), within)
        later = await metrics_at(leader, connection, within)
        if not isinstance(later, Known) or not later.value.continues_to_lead(before):
            return frozenset()
        silent -= {each for each, _ in set(later.value.received) - set(before.received)}
        if not silent:
            break
    return silent
