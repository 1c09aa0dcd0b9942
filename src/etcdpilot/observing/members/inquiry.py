"""Asks further questions about members that give no status, all at once: the other members, whether
they are connected to them, and their own ports. If all answer, nothing is asked.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from etcdpilot.etcd.cluster_connection import answer_to, client_hello
from etcdpilot.etcd.endpoints import HTTP2_GREETING
from etcdpilot.etcd.probe_deadlines import scaled
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import with_reports
from etcdpilot.model.state.member_state import Inquiry, Port, Signs
from etcdpilot.model.state.returned import OfFormerCluster
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members.member_status import (
    ANSWER_SECONDS,
    CROSSINGS,
    Hosts,
    first_inquiry,
    known_members,
    time_to_answer,
)

if TYPE_CHECKING:
    from etcdpilot.etcd.cluster_connection import ClusterConnection
    from etcdpilot.etcd.endpoints import Endpoint
    from etcdpilot.model.etcd.answers import MemberEntry
    from etcdpilot.model.reports.evidence import MemberMetrics
    from etcdpilot.model.spec.cluster import Roster
    from etcdpilot.model.state.entrances import Entrance
    from etcdpilot.model.state.observation import EtcdObservation
    from etcdpilot.model.state.recorded_state import RecordedState

# For a member that has had its time at the client port already: `status` must not wait twice.
SECOND_CHANCE_SECONDS = 0.25
WITHOUT_METRICS = (NoAnswer.SILENT, NoAnswer.HANGING, NoAnswer.OTHER_PROGRAM, NoAnswer.TLS_FAILED)


async def inquire(
    roster: Roster,
    connection: ClusterConnection,
    observed: EtcdObservation,
    recorded: RecordedState,
    hosts: Hosts = (),
) -> Inquiry:
    """`hosts`: those that were observed."""
    entries = known_members(roster, observed, recorded)
    entrances = await entrances_of(connection, observed)
    signs = dict(first_inquiry(roster, observed, recorded, hosts, entrances).signs)
    silent = {name: entries[name] for name, each in signs.items() if each.is_unexplained}
    if not silent:
        return Inquiry(signs, entrances)
    cluster_id = next(
        (as_hex(each.answer.cluster_id) for each in signs.values() if each.answer),
        recorded.cluster_id,
    )
    metrics, ports = await asyncio.gather(
        all_metrics(connection, observed, entrances),
        asyncio.gather(
            *(
                at_ports(name, entry, signs[name], connection, observed, cluster_id)
                for name, entry in silent.items()
            )
        ),
    )
    from etcdpilot.observing.members.heartbeats import unheard

    suspects = [
        as_hex(x.id)
        for x, at in zip(silent.values(), ports, strict=True)
        if not at.peer_port.accepts
    ]
    dead = await unheard(suspects, dict(metrics), connection)
    ours = [each.disconnected_from(dead) for _, each in metrics if is_of(each, entries.values())]
    answering = tuple(signs.values())
    for (name, entry), found in zip(silent.items(), ports, strict=True):
        signs[name] = with_reports(found, entry.id, ours, answering)
    return Inquiry(signs, entrances)


async def entrances_of(
    connection: ClusterConnection, observed: EtcdObservation
) -> tuple[Entrance, ...]:
    names = [name for name, each in connection.endpoints.items() if each.is_entrance]
    if not names:
        return ()
    from etcdpilot.observing.members.entrances import look_through

    within = time_to_answer(connection, ANSWER_SECONDS)
    found = await asyncio.gather(
        *(look_through(connection, name, observed.members, within) for name in names)
    )
    return tuple(filter(None, found))


async def all_metrics(
    connection: ClusterConnection,
    observed: EtcdObservation,
    entrances: Sequence[Entrance],
) -> list[tuple[Endpoint, MemberMetrics]]:
    """From every endpoint that has not let this client wait. They need no login."""
    from etcdpilot.observing.probes.pages import metrics_at

    shared = {each.name: len(each.sightings) for each in entrances}
    awake = [
        name
        for name, status in observed.statuses
        if not (isinstance(status, Unknown) and status.kind in WITHOUT_METRICS)
        and not isinstance(status, OfFormerCluster)
    ]
    within = scaled(ANSWER_SECONDS) + CROSSINGS * connection.distance
    ways = [connection.endpoints[name] for name in awake for _ in range(shared.get(name, 1))]
    pages = await asyncio.gather(*(metrics_at(way, connection, within) for way in ways))
    return [(way, x.value) for way, x in zip(ways, pages, strict=True) if isinstance(x, Known)]


async def at_ports(
    name: str,
    entry: MemberEntry,
    signs: Signs,
    connection: ClusterConnection,
    observed: EtcdObservation,
    cluster_id: str,
) -> Signs:
    """Behind a tunnel, the peer URL means nothing to this machine."""
    from etcdpilot.observing.probes.ports import PeerAnswer, ask_peer, knock

    endpoint, status = connection.endpoints.get(name), observed.status(name)
    is_indirect = any(each.is_entrance for each in connection.endpoints.values())
    patience = ANSWER_SECONDS if is_indirect else SECOND_CHANCE_SECONDS
    within = scaled(patience) + CROSSINGS * connection.distance

    async def client_port() -> Port:
        if endpoint is None or signs.client_port is not Port.NOT_ASKED:
            return signs.client_port
        kind = status.kind if isinstance(status, Unknown) else None
        if kind not in (NoAnswer.SILENT, NoAnswer.HANGING):
            return Port.RESPONDS
        if kind is NoAnswer.SILENT and endpoint.behind:
            return Port.NO_CONNECTION
        port = await knock(endpoint, within)
        if not port.accepts:
            return port
        # On a busy machine a call can time out although the port is served.
        greeting = client_hello(endpoint) if endpoint.secure else HTTP2_GREETING
        return Port.RESPONDS if await answer_to(greeting, endpoint, within) else Port.HANGS

    async def peer_port() -> PeerAnswer:
        if not entry.peer_urls or (endpoint is not None and endpoint.behind):
            return PeerAnswer()
        answer = await ask_peer(entry.peer_urls[0], connection.credentials, within)
        return answer.expecting(cluster_id)

    client, peer = await asyncio.gather(client_port(), peer_port())
    return replace(signs, client_port=client, peer_port=peer.port, version=peer.version)


def is_of(metrics: MemberMetrics, entries: Collection[MemberEntry]) -> bool:
    return not metrics.member_id or any(as_hex(each.id) == metrics.member_id for each in entries)
