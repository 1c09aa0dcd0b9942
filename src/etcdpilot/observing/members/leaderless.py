"""Gets the member list of a cluster whose members answer no client.

Without a quorum nobody can log in, and a member that starts then does not serve its client port.
Its peer port still tells who it is.
"""

import asyncio
from copy import replace

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.dialer import DETOURS
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.errors import ClusterFailed, SpecError
from etcdpilot.model.etcd.answers import Header, MemberList
from etcdpilot.model.knowledge import Known
from etcdpilot.model.state.member_state import Port
from etcdpilot.observing.members.member_status import ANSWER_SECONDS, CROSSINGS, entries_in
from etcdpilot.observing.probes.http_pages import (
    metrics_at,
    options_at,
)
from etcdpilot.observing.probes.ports import PeerAnswer, ask_peer
from etcdpilot.observing.probes.sockets import ports_beside


async def list_without_quorum(connection: ClusterConnection) -> MemberList | None:
    listed, peers = await asyncio.gather(list_without_login(connection), peers_of(connection))
    return listed or list_in(peers)


async def is_leaderless_minority(connection: ClusterConnection, voters: int) -> bool:
    """Tell whether all that listen say that they have no leader, and are too few to elect one.

    That needs no login, and no member beyond the endpoints. False proves nothing.
    """
    names, within = await connection.listening(), patience(connection)
    if not names or 2 * len(names) > voters:
        return False
    asking = (metrics_at(connection.endpoints[name], connection, within) for name in names)
    for metrics in await asyncio.gather(*asking):
        if not isinstance(metrics, Known) or metrics.value.has_leader is not False:
            return False
        linked = 1 + sum(is_on for _, is_on in metrics.value.connected)
        if 2 * linked > voters:
            return False
    return True


def list_in(peers: dict[str, PeerAnswer]) -> MemberList | None:
    for each in peers.values():
        if each.members and each.cluster_id:
            return MemberList(Header(int(each.cluster_id, 16), 0, 0, 0), each.members)
    return None


async def list_without_login(connection: ClusterConnection) -> MemberList | None:
    """Releases before 3.5.28 and 3.6.9 give it to everybody, and all to a user's certificate."""
    if not connection.user:
        return None
    anonymous = ClusterConnection(connection.endpoints, connection.credentials)
    try:
        listed = await anonymous.client().cluster.list(
            linearizable=False, timeout=patience(connection)
        )
    except ClusterFailed:
        return None
    finally:
        await anonymous.close()
    return listed if isinstance(entries_in(listed), Known) else None


async def peers_of(connection: ClusterConnection) -> dict[str, PeerAnswer]:
    """What the peer port of the etcd behind each endpoint answers, where one is found."""
    names = sorted(await connection.listening())
    found = await asyncio.gather(*(peer_of(connection.endpoints[x], connection) for x in names))
    return {name: each for name, each in zip(names, found, strict=True) if each is not None}


async def peer_of(endpoint: Endpoint, connection: ClusterConnection) -> PeerAnswer | None:
    within = patience(connection)
    urls = await own_peer_urls(endpoint, connection)
    # Any user of that host could listen at the usual port, and name addresses to log in at.
    if not urls and endpoint.port % 1000 == 379 and (endpoint.secure or not connection.user):
        urls = with_both_schemes(replace(endpoint, port=endpoint.port + 1))
    if not urls and (configured := connection.peer_urls.get(str(endpoint))):
        urls = [configured]
    answers = await asyncio.gather(*(ask_peer(x, connection.credentials, within) for x in urls))
    awake = [each for each in answers if each.port is Port.RESPONDS]
    return max(awake, key=lambda each: (bool(each.members), each.is_tls), default=None)


async def own_peer_urls(endpoint: Endpoint, connection: ClusterConnection) -> list[str]:
    """From the process that has the port on this machine, or from the command line that the member
    shows."""
    is_here = is_own_machine(endpoint.host) and not DETOURS  # with --host, it is another machine
    if is_here and (ports := ports_beside(endpoint.host, endpoint.port)):
        return [url for port in ports for url in with_both_schemes(replace(endpoint, port=port))]
    options = await options_at(endpoint, connection, patience(connection))
    try:
        peer = Endpoint.parse(options.get("initial-advertise-peer-urls", "").split(",")[0])
    except SpecError:
        return []
    return [str(replace(peer, host=endpoint.host) if is_own_machine(peer.host) else peer)]


def with_both_schemes(endpoint: Endpoint) -> list[str]:
    """Peers may use TLS where clients do not, and the reverse."""
    return [str(replace(endpoint, secure=each)) for each in (True, False)]


def patience(connection: ClusterConnection) -> float:
    return scaled(ANSWER_SECONDS) + CROSSINGS * connection.distance
