"""What `doctor` asks beyond the client URLs of members, if those do not explain everything."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from etcdpilot.etcd.dialer import DETOURS, MUTE, is_opaque
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import SpecError
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import MemberEvidence
from etcdpilot.model.state.member_state import Port, Signs
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members.entrances import metrics_behind, recognise
from etcdpilot.observing.members.heartbeats import UNHEARD
from etcdpilot.observing.members.signs import with_sighting

if TYPE_CHECKING:
    from etcdpilot.etcd.cluster_connection import ClusterConnection
    from etcdpilot.model.etcd.answers import MemberEntry
    from etcdpilot.model.spec.cluster import Roster
    from etcdpilot.model.state.entrances import Entrance, Sighting
    from etcdpilot.observing.members.entrances import Entries

NOT_ONE_BY_ONE = Unknown("the members cannot be reached one by one from here")


async def entrances_among(
    given: Sequence[MemberEvidence],
    entries: Entries,
    connection: ClusterConnection,
    roster: Roster | None,
) -> tuple[Entrance, ...]:
    """With a roster, the connection knows already which endpoints are not those of members."""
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
    """Let probes fail at once at the ports that have just had their time.

    This is for the rest of a diagnosis, and for trial plans. A real plan asks again.
    """
    mute = dict(MUTE.get({}))
    for member in (each for each in members if not (each.answers or each.denied)):
        peers = member.entry.peer_urls[:1] if member.entry else ()
        ports = dict.fromkeys(peers, member.signs.peer_port) | {
            member.url: member.signs.client_port
        }
        for url, port in ports.items():
            if port in (Port.HANGS, Port.NO_CONNECTION):
                with suppress(SpecError):
                    way = Endpoint.parse(url)
                    mute[way.host, way.port] = port.accepts
    unheard = (as_hex(x.entry.id) for x in members if x.entry and x.signs.is_connected is False)
    tokens = MUTE.set(mute), UNHEARD.set(frozenset(unheard))
    try:
        yield
    finally:
        MUTE.reset(tokens[0])
        UNHEARD.reset(tokens[1])


def is_hanging(member: MemberEvidence) -> bool:
    return member.no_answer is NoAnswer.HANGING


async def without_quorum(
    given: Sequence[MemberEvidence], entries: Unknown, connection: ClusterConnection
) -> tuple[list[MemberEvidence], Entries]:
    """The member list from other sources, if a member may be waiting for a leader, or if only
    learners answer. Those give no list, and go on naming a leader that is gone."""
    pages = (each.metrics.value for each in given if isinstance(each.metrics, Known))
    may_wait = any(map(is_hanging, given)) or any(each.has_leader is False for each in pages)
    if not may_wait and not any(x.answers and isinstance(x.read, Unknown) for x in given):
        return list(given), entries
    from etcdpilot.observing.members.leaderless import list_in, list_without_login, peers_of

    listed, peers = await asyncio.gather(list_without_login(connection), peers_of(connection))
    listed = listed or list_in(peers)
    members = [
        replace(x, signs=Signs(peer_port=peers[x.name].port)) if x.name in peers else x
        for x in given
    ]
    return members, Known(listed.members) if listed else entries


async def with_peer_listeners(
    members: Sequence[MemberEvidence], ways: Mapping[str, Endpoint], connection: ClusterConnection
) -> list[MemberEvidence]:
    """Of all that run, so that they can be compared, and only if one of them is isolated."""
    running = [x for x in members if x.entry and (x.answers or x.signs.peer_port is Port.RESPONDS)]
    if len(running) < 2 or not is_any_isolated(running):
        return list(members)
    from etcdpilot.observing.probes.peers import peer_listener

    async def of(member: MemberEvidence) -> MemberEvidence:
        way, urls = ways.get(member.url), member.entry.peer_urls if member.entry else ()
        if member not in running or not urls or member.is_indirect or (way and is_opaque(way)):
            return member
        return replace(member, peer=await peer_listener(urls[0], connection.credentials))

    return list(await asyncio.gather(*map(of, members)))


def is_any_isolated(running: Sequence[MemberEvidence]) -> bool:
    ids = {as_hex(each.entry.id) for each in running if each.entry}
    pages = (each.metrics.value for each in running if isinstance(each.metrics, Known))
    if any(other in ids and not connected for x in pages for other, connected in x.connected):
        return True
    return any(each.is_voter and isinstance(each.read, Unknown) for each in running)


def with_connections(member: MemberEvidence, way: Endpoint | None) -> MemberEvidence:
    """Of a member on this machine whose client port is mute."""
    if way is None or way.behind or not member.signs.client_port.accepts or not is_hanging(member):
        return member
    from etcdpilot.observing.installed.consumers import is_here
    from etcdpilot.observing.probes.sockets import connections_at

    if DETOURS or not is_here(way.host):  # with --host, even 127.0.0.1 is another machine
        return member
    return replace(member, connections=connections_at(way.host, way.port))


def sightings_by_member_id(entrances: Sequence[Entrance]) -> dict[int, Sighting]:
    return {
        each.status.member_id: each
        for entrance in entrances
        if entrance.is_shared
        for each in entrance.sightings
    }


def is_only_sighted(member: MemberEvidence, seen: Mapping[int, Sighting]) -> bool:
    """Whether it has answered through an entrance, but not at its own URL."""
    if member.entry is None or member.entry.id not in seen:
        return False
    return not member.answers or member.is_foreign


async def with_sightings(
    members: Sequence[MemberEvidence],
    entrances: Sequence[Entrance],
    connection: ClusterConnection,
    within: float,
) -> list[MemberEvidence]:
    """Members get the status and the metrics that have come through a balancer or a proxy."""
    seen = sightings_by_member_id(entrances)
    listless = next((each for each in entrances if each.hides_members), None)
    if listless is None and not any(is_only_sighted(each, seen) for each in members):
        return list(members)
    pages = {x.member_id: x for x in await metrics_behind(entrances, connection, within)}

    def sighted(name: str, url: str, entry: MemberEntry | None, each: Sighting) -> MemberEvidence:
        page = pages.get(as_hex(each.status.member_id))
        return replace(
            with_sighting(MemberEvidence(name, url, entry), each),
            hash=NOT_ONE_BY_ONE,
            metrics=Known(page) if page else NOT_ONE_BY_ONE,
            arguments=NOT_ONE_BY_ONE,
        )

    if listless is not None:
        return [*members, *(sighted(as_hex(x), listless.url, None, seen[x]) for x in seen)]
    return [
        sighted(each.name, each.url, each.entry, seen[each.entry.id])
        if each.entry and is_only_sighted(each, seen)
        else each
        for each in members
    ]
