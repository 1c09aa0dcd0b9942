"""Who answers at the endpoints of a cluster that no file describes, and how each member is reached
from here."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from etcdpilot.etcd.cluster_connection import time_to_connect
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.errors import Denied
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.values import dataclass
from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.cluster import PLAIN_NAME, Roster, RosterEntry
from etcdpilot.observing.members import ANSWER_SECONDS, ask

if TYPE_CHECKING:
    from etcdpilot.etcd.cluster_connection import ClusterConnection
    from etcdpilot.model.etcd.answers import MemberEntry, MemberStatus

    Statuses = tuple[tuple[str, Known[MemberStatus] | Unknown], ...]

CONNECT_SECONDS = 0.3


@dataclass(frozen=True, slots=True)
class FoundCluster:
    """`endpoints` has no member that never started: it has no URL yet, and is only listed."""

    roster: Roster
    endpoints: Mapping[str, Endpoint]

    @property
    def members(self) -> tuple[RosterEntry, ...]:
        """Without endpoints that were given and lead to no member."""
        return tuple(entry for entry in self.roster.entries if entry.id)


async def find_cluster(connection: ClusterConnection) -> FoundCluster:
    """The cluster that answers at these endpoints. Raises ClusterFailed if no member answers."""
    listed = await connection.client().cluster.list(linearizable=False)
    statuses = (await ask(connection)).statuses
    answering = {
        status.value.member_id: connection.endpoints[name]
        for name, status in statuses
        if isinstance(status, Known)
    }
    if not answering:
        await require_permission(connection)
    for entry in listed.members:
        if entry.id in answering:
            answering[entry.id] = await own_endpoint(entry, answering[entry.id], connection)
    ways = await endpoints_of(listed.members, answering, connection.endpoints)
    names = names_of(listed.members)
    entries = tuple(
        RosterEntry(names[entry.id], entry.peer_urls, entry.client_urls, id=as_hex(entry.id))
        for entry in sorted(listed.members, key=lambda entry: names[entry.id])
    )
    others = tuple(strays(listed.members, statuses))
    return FoundCluster(
        Roster(
            as_hex(listed.header.cluster_id),
            (*entries, *(RosterEntry(name, (), (name,)) for name in others)),
        ),
        {names[member_id]: way for member_id, way in ways.items()}
        | {name: connection.endpoints[name] for name in others},
    )


async def own_endpoint(
    entry: MemberEntry, given: Endpoint, connection: ClusterConnection
) -> Endpoint:
    """The endpoint that was given may be a load balancer, which leads to another member next time.
    So the address that the member itself advertises is preferred, if it answers there."""
    if str(given) in entry.client_urls or not entry.client_urls:
        return given
    way = await way_to(entry)
    way = replace(way, secure=way.secure or given.secure)
    if way == given or await time_to_connect(way, CONNECT_SECONDS) is None:
        return given
    try:
        status = await connection.client().at(way).maintenance.status(timeout=ANSWER_SECONDS)
    except ClusterFailed:
        return given
    return way if status.member_id == entry.id else given


async def require_permission(connection: ClusterConnection) -> None:
    """Denied if this user may not see the state of members: they would look as if they were down.
    Some releases (3.5.28, 3.6.9) show it only to users with the role root."""
    try:
        await connection.client().maintenance.status()
    except Denied:
        raise
    except ClusterFailed:
        return


async def endpoints_of(
    members: tuple[MemberEntry, ...],
    answering: Mapping[int, Endpoint],
    given: Mapping[str, Endpoint],
) -> dict[int, Endpoint]:
    """By ID, where each member is asked: at the given endpoint where it was `answering`, or as it
    advertises itself.

    If all given endpoints are https, every member is asked over https, whatever it advertises. Some
    advertise http://localhost:2379 by mistake: any user of this machine may listen there, and would
    get the password.
    """
    others = [entry for entry in members if entry.client_urls and entry.id not in answering]
    ways = await asyncio.gather(*(way_to(entry) for entry in others))
    secure = all(each.secure for each in given.values())
    advertised = {
        entry.id: replace(way, secure=way.secure or secure)
        for entry, way in zip(others, ways, strict=True)
    }
    both = advertised | dict(answering)
    return {entry.id: both[entry.id] for entry in members if entry.id in both}


def names_of(members: tuple[MemberEntry, ...]) -> dict[int, str]:
    """By ID. etcd lets several members have one name, such as `default`, which it gives itself:
    their IDs distinguish them. So is one that has not started and has no name yet."""
    times = Counter(entry.name for entry in members)
    return {
        entry.id: entry.name
        if times[entry.name] == 1 and PLAIN_NAME.fullmatch(entry.name)
        else as_hex(entry.id)
        for entry in members
    }


def strays(members: tuple[MemberEntry, ...], statuses: Statuses) -> Iterator[str]:
    """A row for each given endpoint that does not lead to a member of this cluster."""
    ids = {entry.id for entry in members}
    advertised = {url for entry in members for url in entry.client_urls}
    for url, status in statuses:
        if (
            status.value.member_id not in ids
            if isinstance(status, Known)
            else url not in advertised
        ):
            yield url


async def way_to(entry: MemberEntry) -> Endpoint:
    """Its client URL. If that names its own machine, or a host that is unknown here, the address at
    which the other members reach it, with the port for clients."""
    client = Endpoint.parse(entry.client_urls[0])
    peer = Endpoint.parse(next(iter(entry.peer_urls), entry.client_urls[0]))
    if is_own_machine(client.host):
        return client if is_own_machine(peer.host) else replace(client, host=peer.host)
    if peer.host != client.host and not await can_resolve(client) and await can_resolve(peer):
        return replace(client, host=peer.host, name=client.host)
    return client


async def can_resolve(endpoint: Endpoint) -> bool:
    """Whether this machine finds an address for the host."""
    loop = asyncio.get_running_loop()
    try:
        await loop.getaddrinfo(endpoint.host, endpoint.port)
    except OSError:
        return False
    return True
