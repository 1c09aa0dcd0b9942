"""Probes further for `doctor`, if the members' client URLs do not explain everything."""

import asyncio
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from copy import replace

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.dialer import DETOURS, MUTE, is_opaque
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import ClusterFailed, SpecError
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import MemberEvidence, MemberMetrics
from etcdpilot.model.spec.cluster_spec import Roster
from etcdpilot.model.state.indirect_endpoints import Entrance, Sighting
from etcdpilot.model.state.member_state import Port, Signs
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members.entrance_probes import Entries, metrics_behind, recognise
from etcdpilot.observing.members.member_status import ANSWER_SECONDS, read_a_key, time_to_answer
from etcdpilot.observing.members.signs import with_sighting
from etcdpilot.observing.probes.http_pages import metrics_at

NOT_ONE_BY_ONE = Unknown("the members cannot be reached one by one from here")

PAUSES = (0.0, 0.1, 0.3, 0.6)  # seconds; together etcd's default election timeout
# The IDs that this observation has listened for in vain.
UNHEARD: ContextVar[frozenset[str]] = ContextVar("unheard", default=frozenset())


async def entrances_among(
    given: Sequence[MemberEvidence],
    entries: Entries,
    connection: ClusterConnection,
    roster: Roster | None,
) -> tuple[Entrance, ...]:
    """Find which of the given endpoints are balancers, proxies or forwarded ports.

    With a roster, the connection knows already which endpoints are not those of members.
    """
    names = [
        each.name
        for each in given
        if (roster is None or connection.endpoints[each.name].is_entrance) and not is_hanging(each)
    ]
    answering = {x.name: x.status.value.member_id for x in given if isinstance(x.status, Known)}
    entrances, _ = await recognise(connection, names, answering, entries)
    return entrances


@contextmanager
def without_waiting_again(members: Sequence[MemberEvidence]) -> Iterator[None]:
    """Within this block, let probes fail at once at ports where these members have just timed out.

    This is for the rest of a diagnosis, and for trial plans. A real plan asks again.
    """
    mute = dict(MUTE.get({}))
    for member in members:
        if member.answers or member.denied:
            continue
        peer_urls = member.entry.peer_urls[:1] if member.entry else ()
        ports = dict.fromkeys(peer_urls, member.signs.peer_port)
        ports[member.url] = member.signs.client_port
        for url, port in ports.items():
            if port in (Port.HANGS, Port.NO_CONNECTION):
                with suppress(SpecError):
                    endpoint = Endpoint.parse(url)
                    mute[endpoint.host, endpoint.port] = port.accepts
    unheard = (as_hex(x.entry.id) for x in members if x.entry and x.signs.is_connected is False)
    tokens = MUTE.set(mute), UNHEARD.set(frozenset(unheard))
    try:
        yield
    finally:
        MUTE.reset(tokens[0])
        UNHEARD.reset(tokens[1])


def is_hanging(member: MemberEvidence) -> bool:
    """Tell whether the request for the member's status has timed out."""
    return member.no_answer is NoAnswer.HANGING


async def without_quorum(
    given: Sequence[MemberEvidence], entries: Unknown, connection: ClusterConnection
) -> tuple[list[MemberEvidence], Entries]:
    """Try to get the member list from leaderless members, without a login or from their peer ports.

    Return the members, with what their peer ports showed, and the list, or else `entries`. It tries
    only if a member may be waiting for a leader, or if only learners answer. Those give no list,
    and go on naming a leader that is gone.
    """
    pages = (member.metrics.value for member in given if isinstance(member.metrics, Known))
    may_wait = any(map(is_hanging, given)) or any(page.has_leader is False for page in pages)
    if not may_wait and not any(x.answers and isinstance(x.read, Unknown) for x in given):
        return list(given), entries
    from etcdpilot.observing.members.leaderless import list_in, list_without_login, peers_of

    listed, peers = await asyncio.gather(list_without_login(connection), peers_of(connection))
    listed = listed or list_in(peers)
    members = []
    for member in given:
        if member.name in peers:
            member = replace(member, signs=Signs(peer_port=peers[member.name].port))
        members.append(member)
    return members, Known(listed.members) if listed else entries


async def with_peer_listeners(
    members: Sequence[MemberEvidence],
    endpoints: Mapping[str, Endpoint],
    connection: ClusterConnection,
) -> list[MemberEvidence]:
    """Add what the peer port of each running member shows, if one of them is cut off from the rest.

    All are probed, so that their certificates and schemes can be compared.
    """
    running = [x for x in members if x.entry and (x.answers or x.signs.peer_port is Port.RESPONDS)]
    if len(running) < 2 or not is_any_isolated(running):
        return list(members)
    from etcdpilot.observing.probes.peer_ports import peer_listener

    async def with_listener(member: MemberEvidence) -> MemberEvidence:
        """Add what this member's peer port shows, if it runs and can be probed from here."""
        endpoint = endpoints.get(member.url)
        urls = member.entry.peer_urls if member.entry else ()
        is_hidden = member.is_indirect or (endpoint and is_opaque(endpoint))
        if member not in running or not urls or is_hidden:
            return member
        return replace(member, peer=await peer_listener(urls[0], connection.credentials))

    return list(await asyncio.gather(*map(with_listener, members)))


def is_any_isolated(running: Sequence[MemberEvidence]) -> bool:
    """Tell whether two running members are not connected, or a running voter answers no read."""
    ids = {as_hex(member.entry.id) for member in running if member.entry}
    pages = (member.metrics.value for member in running if isinstance(member.metrics, Known))
    for metrics in pages:
        if any(peer in ids and not is_connected for peer, is_connected in metrics.connected):
            return True
    return any(member.is_voter and isinstance(member.read, Unknown) for member in running)


def with_connections(member: MemberEvidence, endpoint: Endpoint | None) -> MemberEvidence:
    """Add the number of open client connections, for a member on this machine that hangs."""
    if (
        endpoint is None
        or endpoint.behind
        or not member.signs.client_port.accepts
        or not is_hanging(member)
    ):
        return member
    from etcdpilot.observing.installed.local_consumers import is_here
    from etcdpilot.observing.probes.sockets import connections_at

    if DETOURS or not is_here(endpoint.host):  # with --host, even 127.0.0.1 is another machine
        return member
    return replace(member, connections=connections_at(endpoint.host, endpoint.port))


def sightings_by_member_id(entrances: Sequence[Entrance]) -> dict[int, Sighting]:
    """Return the answers that have come through balancers and proxies, by member ID."""
    sightings: dict[int, Sighting] = {}
    for entrance in entrances:
        if entrance.is_shared:
            sightings |= {sighting.status.member_id: sighting for sighting in entrance.sightings}
    return sightings


def is_only_sighted(member: MemberEvidence, sightings: Mapping[int, Sighting]) -> bool:
    """Tell whether the member has answered through a balancer or proxy, but not at its own URL."""
    if member.entry is None or member.entry.id not in sightings:
        return False
    return not member.answers or member.is_foreign


async def with_sightings(
    members: Sequence[MemberEvidence],
    entrances: Sequence[Entrance],
    connection: ClusterConnection,
    within: float,
) -> list[MemberEvidence]:
    """Add the status and metrics of members that answer only through a balancer or a proxy."""
    sightings = sightings_by_member_id(entrances)
    listless = next((entrance for entrance in entrances if entrance.hides_members), None)
    if listless is None and not any(is_only_sighted(member, sightings) for member in members):
        return list(members)
    pages = {x.member_id: x for x in await metrics_behind(entrances, connection, within)}

    def sighted(
        name: str, url: str, entry: MemberEntry | None, sighting: Sighting
    ) -> MemberEvidence:
        """Make the evidence of a member from its answer through a balancer or a proxy."""
        page = pages.get(as_hex(sighting.status.member_id))
        return replace(
            with_sighting(MemberEvidence(name, url, entry), sighting),
            hash=NOT_ONE_BY_ONE,
            metrics=Known(page) if page else NOT_ONE_BY_ONE,
            arguments=NOT_ONE_BY_ONE,
        )

    if listless is not None:
        behind = [sighted(as_hex(id_), listless.url, None, sightings[id_]) for id_ in sightings]
        return [*members, *behind]
    completed = []
    for member in members:
        if member.entry and is_only_sighted(member, sightings):
            member = sighted(member.name, member.url, member.entry, sightings[member.entry.id])
        completed.append(member)
    return completed


# Asks the leader whether members that give no sign of life still answer its heartbeats.
#
# When a machine loses power or its network, nothing closes its connections. The metric
# `etcd_network_active_peers` of the other members counts them until TCP gives up, minutes later. A
# member can also count a connection twice, and then goes on listing a peer that has stopped.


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
