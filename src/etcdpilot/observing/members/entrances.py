"""Finds out whether an endpoint is a member, a load balancer, a proxy or a forwarded port.

An endpoint is asked only if the member list does not explain it. Several connections are opened at
once, and the ID in each answer tells where it has led.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from etcdpilot.etcd.cluster_connection import ClusterConnection, time_to_connect
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.probe_deadlines import scaled
from etcdpilot.model.addresses import is_address, is_own_machine
from etcdpilot.model.errors import ClusterFailed, SpecError
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.state.entrances import Entrance, EntranceKind, Sighting
from etcdpilot.observing.members.member_status import (
    ANSWER_SECONDS,
    DECIDING_SECONDS,
    HIDDEN_BY_PROXY,
    own_status,
    read_a_key,
    time_to_answer,
)

if TYPE_CHECKING:
    from etcdpilot.model.etcd.answers import MemberEntry
    from etcdpilot.model.reports.evidence import MemberMetrics

    Entries = Known[tuple[MemberEntry, ...]] | Unknown

# A balancer that takes members in turn shows all in one round. One that draws them at random
# misses a given member in one of 40 looks, and the others are then connected to that one.
LINES_FOR_EACH_MEMBER, USUAL_MEMBERS, MOST_LINES = 3, 3, 21
CONNECT_SECONDS = 0.3


async def recognise(
    connection: ClusterConnection,
    listening: Iterable[str],
    answering: Mapping[str, int],
    entries: Entries,
) -> tuple[tuple[Entrance, ...], dict[str, Endpoint]]:
    """The entrances among the endpoints. Also the member's own address for each endpoint that is
    only another name of it. `answering`: the member ID that has answered at each endpoint."""
    within = time_to_answer(connection, ANSWER_SECONDS)

    async def of(name: str) -> Entrance | Endpoint | None:
        if await is_other_name(connection.endpoints[name], answering.get(name), entries):
            return None
        entrance = await classify_endpoint(connection, name, entries, within)
        return entrance and (await own_address(entrance, entries, connection) or entrance)

    names = [
        name
        for name in listening
        if not is_explained(connection.endpoints[name], answering.get(name), entries)
    ]
    found = dict(zip(names, await asyncio.gather(*map(of, names)), strict=True))
    return (
        tuple(each for each in found.values() if isinstance(each, Entrance)),
        {name: each for name, each in found.items() if isinstance(each, Endpoint)},
    )


def is_explained(endpoint: Endpoint, member_id: int | None, entries: Entries) -> bool:
    """Whether one member advertises this endpoint, and no other has answered there. `member_id`:
    of the one that answered."""
    if isinstance(entries, Unknown):
        return entries != HIDDEN_BY_PROXY
    owners = [entry.id for entry in owners_of(endpoint, entries.value)]
    # One that has never started here can have the same ID in a cluster of its own.
    started = {entry.id for entry in entries.value if entry.client_urls}
    is_stranger = member_id is not None and member_id not in started
    return is_stranger or (len(owners) == 1 and member_id in (None, owners[0]))


def owners_of(endpoint: Endpoint, entries: Sequence[MemberEntry]) -> list[MemberEntry]:
    """Those that advertise it, with any scheme. If none does, those of this machine: kubeadm's
    members listen on 127.0.0.1 too, at the port that they advertise."""
    hosts = {entry: list(advertised_hosts(entry, endpoint.port)) for entry in entries}
    exact = [x for x, own in hosts.items() if endpoint.host in own or endpoint.name in own]
    # Members that serve only the loopback address, as those of k0s, differ in their peer URLs.
    inward = [x for x, own in hosts.items() if own and all(map(is_own_machine, own))]
    beside = [x for x in inward if any(is_at(endpoint.host, url) for url in x.peer_urls)]
    if len(exact) != 1 and len(beside) == 1:
        return beside
    if exact or not is_own_machine(endpoint.host):
        return exact
    return [entry for entry, own in hosts.items() if any(map(is_this_machine, own))]


def is_at(host: str, peer_url: str) -> bool:
    """Whether the peer URL is on that host, and is not itself on the loopback address."""
    try:
        peer = Endpoint.parse(peer_url).host
    except SpecError:
        return False
    if is_own_machine(peer):
        return False
    return peer == host or (is_own_machine(host) and is_this_machine(peer))


def advertised_hosts(entry: MemberEntry, port: int) -> Iterator[str]:
    for url in entry.client_urls:
        with suppress(SpecError):
            if (own := Endpoint.parse(url)).port == port:
                yield own.host


async def is_other_name(endpoint: Endpoint, member_id: int | None, entries: Entries) -> bool:
    """Whether DNS leads only to where the member that has answered says it is, and no other."""
    listed = entries.value if isinstance(entries, Known) else ()
    urls = [url for each in listed if each.id == member_id for url in each.client_urls[:1]]
    if not urls or sum(urls[0] in each.client_urls for each in listed) > 1:
        return False
    try:
        own = Endpoint.parse(urls[0])
    except SpecError:
        return False
    if own.port != endpoint.port:
        return False
    given, advertised = await asyncio.gather(resolved(endpoint), resolved(own))
    return bool(given) and given <= advertised


def is_this_machine(host: str) -> bool:
    from etcdpilot.observing.installed.consumers import is_here

    return is_own_machine(host) or (is_address(host) and is_here(host))


async def classify_endpoint(
    connection: ClusterConnection, name: str, entries: Entries, within: float
) -> Entrance | None:
    """Find out what is behind an endpoint. None if no member of this cluster answers there."""
    endpoint = connection.endpoints[name]
    listed = entries.value if isinstance(entries, Known) else ()
    count = min(LINES_FOR_EACH_MEMBER * (len(listed) or USUAL_MEMBERS), MOST_LINES)
    connections = [endpoint, endpoint, *(replace(endpoint, line=each) for each in range(1, count))]
    found = await asyncio.gather(*(sighting(connection, each, within) for each in connections))
    ids = {entry.id for entry in listed}
    seen = distinct(each for each in found if each and (not ids or each.status.member_id in ids))
    if not seen:
        return None
    hides_members = entries == HIDDEN_BY_PROXY
    kind = EntranceKind.BALANCER if len(seen) > 1 else EntranceKind.FORWARDED
    if hides_members or len(distinct(filter(None, found[:2]))) > 1:  # on one connection
        kind = EntranceKind.PROXY
    return Entrance(name, str(endpoint), kind, seen, hides_members=hides_members)


async def metrics_behind(
    entrances: Sequence[Entrance], connection: ClusterConnection, within: float
) -> tuple[MemberMetrics, ...]:
    """As many pages as each has shown members. A page names the member that it comes from."""
    from etcdpilot.observing.probes.pages import metrics_at

    pages = await asyncio.gather(
        *(
            metrics_at(connection.endpoints[each.name], connection, within)
            for each in entrances
            for _ in each.sightings
        )
    )
    return tuple(each.value for each in pages if isinstance(each, Known))


async def own_address(
    entrance: Entrance, entries: Entries, connection: ClusterConnection
) -> Endpoint | None:
    """Where the only member behind an entrance answers at its own URL. Then the entrance hides
    nothing: it is another name of that member."""
    member_id = entrance.sightings[0].status.member_id
    listed = entries.value if isinstance(entries, Known) else ()
    entry = next((each for each in listed if each.id == member_id and each.client_urls), None)
    if entrance.is_shared or entry is None:
        return None
    given = connection.endpoints[entrance.name]
    try:
        way = await client_endpoint(entry)
    except SpecError:
        return None
    way = replace(way, secure=way.secure or given.secure)
    return way if await is_one_process(way, given, connection) else None


async def is_one_process(way: Endpoint, given: Endpoint, connection: ClusterConnection) -> bool:
    """The IDs do not prove it: etcd derives them from the peer URLs and the token, so all that
    start with the defaults have the same. The metrics come first, because they need no password."""
    from etcdpilot.observing.probes.pages import metrics_at

    if await time_to_connect(way, scaled(CONNECT_SECONDS)) is None:
        return False
    within = time_to_answer(connection, DECIDING_SECONDS)
    pages = await asyncio.gather(*(metrics_at(x, connection, within) for x in (way, given)))
    if len({each.value.started if isinstance(each, Known) else None for each in pages}) > 1:
        return False
    try:
        answers = [await own_status(connection.client().at(x), within) for x in (way, given, way)]
    except ClusterFailed:
        return False
    indexes = [each.raft_index for each in answers]
    return len({each.member_id for each in answers}) == 1 and indexes == sorted(indexes)


async def answers_at(way: Endpoint, member_id: int, connection: ClusterConnection) -> bool:
    if await time_to_connect(way, scaled(CONNECT_SECONDS)) is None:
        return False
    try:
        status = await own_status(connection.client().at(way), scaled(ANSWER_SECONDS))
    except ClusterFailed:
        return False
    return status.member_id == member_id


async def sighting(connection: ClusterConnection, line: Endpoint, within: float) -> Sighting | None:
    """The read follows the status: a proxy that takes members in turn would else give all requests
    of one kind to the same members."""
    pinned = connection.client().at(line)
    try:
        status = await own_status(pinned, within)
    except ClusterFailed:
        return None
    try:
        if status.leader and not status.is_learner:
            await read_a_key(pinned, within)
            return Sighting(status, reads=True)
    except ClusterFailed:
        pass
    return Sighting(status, reads=False)


def distinct(sightings: Iterable[Sighting]) -> tuple[Sighting, ...]:
    """One for each member: one with a read, if there is any."""
    by_id = {each.status.member_id: each for each in sorted(sightings, key=lambda x: x.reads)}
    return tuple(by_id[each] for each in sorted(by_id))


def known_to(entrances: Sequence[Entrance], pages: Iterable[MemberMetrics]) -> dict[int, bool]:
    """For a hidden member list: by ID, whether a member is a learner, as far as is known. Metrics
    also name removed members, so only those count that are connected."""
    from etcdpilot.observing.probes.metrics import HEX_ID

    seen = [each.status for entrance in entrances for each in entrance.sightings]
    named = [each.leader for each in seen if each.leader]
    named += [
        int(other, 16)
        for metrics in pages
        for other, connected in metrics.connected
        if connected and HEX_ID.fullmatch(other)
    ]
    return dict.fromkeys(named, False) | {each.member_id: each.is_learner for each in seen}


async def client_endpoint(entry: MemberEntry) -> Endpoint:
    """Its client URL. If that names its own machine, or a host that is unknown here, the address at
    which the other members reach it, with the port for clients."""
    client = Endpoint.parse(entry.client_urls[0])
    peer = Endpoint.parse(next(iter(entry.peer_urls), entry.client_urls[0]))
    if is_own_machine(client.host):
        return client if is_own_machine(peer.host) else replace(client, host=peer.host)
    if peer.host != client.host and not await resolved(client) and await resolved(peer):
        return replace(client, host=peer.host, name=client.host)
    return client


async def resolved(endpoint: Endpoint) -> frozenset[str]:
    """The addresses that this machine finds for the host."""
    try:
        found = await asyncio.get_running_loop().getaddrinfo(endpoint.host, endpoint.port)
    except OSError:
        return frozenset()
    return frozenset(str(each[4][0]) for each in found)
