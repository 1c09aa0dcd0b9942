"""Finds out whether an endpoint is a member, a load balancer, a proxy or a forwarded port.

An endpoint is asked only if the member list does not explain it. Several connections are opened at
once, and the ID in each answer tells where it has led.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.etcd.cluster_connection import ClusterConnection, time_to_connect
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.model.addresses import is_address, is_own_machine
from etcdpilot.model.errors import ClusterFailed, SpecError
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.state.indirect_endpoints import Entrance, EntranceKind, Sighting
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

type Entries = Known[tuple[MemberEntry, ...]] | Unknown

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
    """Find the endpoints that are balancers, proxies or forwarded ports, and return them.

    The second result has, for each endpoint that is only another name of a member, that member's
    own address. `answering` has the member ID that has answered at each endpoint.
    """
    within = time_to_answer(connection, ANSWER_SECONDS)

    async def classify(name: str) -> Entrance | Endpoint | None:
        """Return what this endpoint is: an entrance, a member's own address, or None if neither."""
        if await is_other_name(connection.endpoints[name], answering.get(name), entries):
            return None
        entrance = await classify_endpoint(connection, name, entries, within)
        return entrance and (await own_address(entrance, entries, connection) or entrance)

    names = [
        name
        for name in listening
        if not is_explained(connection.endpoints[name], answering.get(name), entries)
    ]
    classified = dict(zip(names, await asyncio.gather(*map(classify, names)), strict=True))
    return (
        tuple(each for each in classified.values() if isinstance(each, Entrance)),
        {name: each for name, each in classified.items() if isinstance(each, Endpoint)},
    )


def is_explained(endpoint: Endpoint, member_id: int | None, entries: Entries) -> bool:
    """Tell whether the member list shows what this endpoint is, so that it needs no probe.

    It does if one member advertises it and no other has answered there, or if a stranger has.
    `member_id` is of the one that answered.
    """
    if isinstance(entries, Unknown):
        return entries != HIDDEN_BY_PROXY
    owners = [entry.id for entry in owners_of(endpoint, entries.value)]
    # One that has never started here can have the same ID in a cluster of its own.
    started = {entry.id for entry in entries.value if entry.client_urls}
    is_stranger = member_id is not None and member_id not in started
    return is_stranger or (len(owners) == 1 and member_id in (None, owners[0]))


def owners_of(endpoint: Endpoint, entries: Sequence[MemberEntry]) -> list[MemberEntry]:
    """Return the members that advertise the host and port of this endpoint, with any scheme.

    For a loopback endpoint that none advertises, they are those of this machine: kubeadm's members
    listen on 127.0.0.1 too, at the port that they advertise.
    """
    hosts = {entry: list(advertised_hosts(entry, endpoint.port)) for entry in entries}
    exact = [entry for entry, own in hosts.items() if endpoint.host in own or endpoint.name in own]
    # Members that serve only the loopback address, as those of k0s, differ in their peer URLs.
    beside = []
    for entry, own in hosts.items():
        is_loopback_only = own and all(map(is_own_machine, own))
        if is_loopback_only and any(is_peer_on_host(endpoint.host, url) for url in entry.peer_urls):
            beside.append(entry)
    if len(exact) != 1 and len(beside) == 1:
        return beside
    if exact or not is_own_machine(endpoint.host):
        return exact
    return [entry for entry, own in hosts.items() if any(map(is_this_machine, own))]


def is_peer_on_host(host: str, peer_url: str) -> bool:
    """Tell whether the peer URL is on that host, and is not itself on the loopback address."""
    try:
        peer = Endpoint.parse(peer_url).host
    except SpecError:
        return False
    if is_own_machine(peer):
        return False
    return peer == host or (is_own_machine(host) and is_this_machine(peer))


def advertised_hosts(entry: MemberEntry, port: int) -> Iterator[str]:
    """Yield the host of each client URL that this member advertises with that port."""
    for url in entry.client_urls:
        with suppress(SpecError):
            if (own := Endpoint.parse(url)).port == port:
                yield own.host


async def is_other_name(endpoint: Endpoint, member_id: int | None, entries: Entries) -> bool:
    """Tell whether the endpoint is only another DNS name for the member that has answered there."""
    listed = entries.value if isinstance(entries, Known) else ()
    urls = [entry.client_urls[0] for entry in listed if entry.id == member_id and entry.client_urls]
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
    """Tell whether the host is loopback, or an IP address of this machine."""
    from etcdpilot.observing.installed.local_consumers import is_here

    return is_own_machine(host) or (is_address(host) and is_here(host))


async def classify_endpoint(
    connection: ClusterConnection, name: str, entries: Entries, within: float
) -> Entrance | None:
    """Tell by several connections whether an endpoint is a balancer, a proxy or a forwarded port.

    Return None if no member of this cluster answers there.
    """
    endpoint = connection.endpoints[name]
    listed = entries.value if isinstance(entries, Known) else ()
    count = min(LINES_FOR_EACH_MEMBER * (len(listed) or USUAL_MEMBERS), MOST_LINES)
    connections = [endpoint, endpoint, *(replace(endpoint, line=each) for each in range(1, count))]
    answers = await asyncio.gather(*(sighting(connection, each, within) for each in connections))
    ids = {entry.id for entry in listed}
    members = one_for_each_member(
        answer for answer in answers if answer and (not ids or answer.status.member_id in ids)
    )
    if not members:
        return None
    hides_members = entries == HIDDEN_BY_PROXY
    kind = EntranceKind.BALANCER if len(members) > 1 else EntranceKind.FORWARDED
    if (
        hides_members or len(one_for_each_member(filter(None, answers[:2]))) > 1
    ):  # on one connection
        kind = EntranceKind.PROXY
    return Entrance(name, str(endpoint), kind, members, hides_members=hides_members)


async def metrics_behind(
    entrances: Sequence[Entrance], connection: ClusterConnection, within: float
) -> tuple[MemberMetrics, ...]:
    """Fetch metrics through each balancer or proxy, once for each member that it has shown.

    Each page names the member that it comes from.
    """
    from etcdpilot.observing.probes.http_pages import metrics_at

    endpoints = []
    for entrance in entrances:
        endpoints += [connection.endpoints[entrance.name]] * len(entrance.sightings)
    pages = await asyncio.gather(*(metrics_at(each, connection, within) for each in endpoints))
    return tuple(page.value for page in pages if isinstance(page, Known))


async def own_address(
    entrance: Entrance, entries: Entries, connection: ClusterConnection
) -> Endpoint | None:
    """Return the own endpoint of the only member behind an entrance, if it answers there too.

    The entrance then hides nothing: it is another name of that member.
    """
    member_id = entrance.sightings[0].status.member_id
    listed = entries.value if isinstance(entries, Known) else ()
    entry = next((each for each in listed if each.id == member_id and each.client_urls), None)
    if entrance.is_shared or entry is None:
        return None
    given = connection.endpoints[entrance.name]
    try:
        own = await client_endpoint(entry)
    except SpecError:
        return None
    own = replace(own, secure=own.secure or given.secure)
    return replace(own, listed_as=0) if await is_one_process(own, given, connection) else None


async def is_one_process(own: Endpoint, given: Endpoint, connection: ClusterConnection) -> bool:
    """Tell whether two endpoints lead to the same etcd process, by start time, ID and raft index.

    The IDs alone do not prove it: etcd derives them from the peer URLs and the token, so all that
    start with the defaults have the same. The metrics come first, because they need no password.
    """
    from etcdpilot.observing.probes.http_pages import metrics_at

    if await time_to_connect(own, scaled(CONNECT_SECONDS)) is None:
        return False
    within = time_to_answer(connection, DECIDING_SECONDS)
    pages = await asyncio.gather(*(metrics_at(each, connection, within) for each in (own, given)))
    start_times = {page.value.started if isinstance(page, Known) else None for page in pages}
    if len(start_times) > 1:
        return False
    try:
        answers = []
        for endpoint in (own, given, own):
            answers.append(await own_status(connection.client().at(endpoint), within))
    except ClusterFailed:
        return False
    indexes = [answer.raft_index for answer in answers]
    return len({answer.member_id for answer in answers}) == 1 and indexes == sorted(indexes)


async def answers_at(endpoint: Endpoint, member_id: int, connection: ClusterConnection) -> bool:
    """Tell whether the member with this ID gives its status at that endpoint."""
    if await time_to_connect(endpoint, scaled(CONNECT_SECONDS)) is None:
        return False
    try:
        status = await own_status(connection.client().at(endpoint), scaled(ANSWER_SECONDS))
    except ClusterFailed:
        return False
    return status.member_id == member_id


async def sighting(connection: ClusterConnection, line: Endpoint, within: float) -> Sighting | None:
    """Ask over one connection which member answers, and whether it reads. None if none answers.

    The read follows the status: a proxy that takes members in turn would else give all requests of
    one kind to the same members.
    """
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


def one_for_each_member(sightings: Iterable[Sighting]) -> tuple[Sighting, ...]:
    """Keep one sighting of each member, sorted by ID, and prefer one with a successful read."""
    by_id = {each.status.member_id: each for each in sorted(sightings, key=lambda each: each.reads)}
    return tuple(by_id[each] for each in sorted(by_id))


def member_ids_behind(
    entrances: Sequence[Entrance], pages: Iterable[MemberMetrics]
) -> dict[int, bool]:
    """Return the IDs of the members behind a proxy, each with whether it is known as a learner.

    They come from statuses and metrics. Metrics also name removed members, so only connected ones
    count.
    """
    from etcdpilot.observing.probes.http_pages import HEX_ID

    statuses = []
    for entrance in entrances:
        statuses += [sighting.status for sighting in entrance.sightings]
    named = [status.leader for status in statuses if status.leader]
    for metrics in pages:
        for peer, is_connected in metrics.connected:
            if is_connected and HEX_ID.fullmatch(peer):
                named.append(int(peer, 16))
    return dict.fromkeys(named, False) | {each.member_id: each.is_learner for each in statuses}


async def client_endpoint(entry: MemberEntry) -> Endpoint:
    """Return the endpoint at which this machine asks a listed member, usually its first client URL.

    If that URL is loopback, or does not resolve here, the host of its peer URL is used instead.
    """
    client = replace(Endpoint.parse(entry.client_urls[0]), listed_as=entry.id)
    peer = Endpoint.parse(next(iter(entry.peer_urls), entry.client_urls[0]))
    if is_own_machine(client.host):
        return client if is_own_machine(peer.host) else replace(client, host=peer.host)
    if peer.host != client.host and not await resolved(client) and await resolved(peer):
        return replace(client, host=peer.host, name=client.host)
    return client


async def resolved(endpoint: Endpoint) -> frozenset[str]:
    """Return the IP addresses that this machine finds for the endpoint's host, or none."""
    try:
        records = await asyncio.get_running_loop().getaddrinfo(endpoint.host, endpoint.port)
    except OSError:
        return frozenset()
    return frozenset(str(each[4][0]) for each in records)
