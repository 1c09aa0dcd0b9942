"""Asks further questions about members that give no status, all at once: the other members, whether
they are connected to them, and their own ports. If all answer, nothing is asked.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from copy import replace
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.endpoints import HTTP2_GREETING, Endpoint
from etcdpilot.etcd.transport.dialer import answer_to, client_hello, is_opaque
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import Inquiry, MemberEvidence, MemberMetrics
from etcdpilot.model.state.member_state import Port
from etcdpilot.model.state.observation import OfFormerCluster
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members.entrance_probes import classify_endpoint
from etcdpilot.observing.members.member_status import ANSWER_SECONDS, CROSSINGS, time_to_answer
from etcdpilot.observing.members.signs import Hosts, first_inquiry, with_reported_signs

if TYPE_CHECKING:
    from etcdpilot.model.spec.cluster_spec import Roster
    from etcdpilot.model.state.indirect_endpoints import Entrance
    from etcdpilot.model.state.observation import EtcdObservation
    from etcdpilot.model.state.recorded_state import RecordedState
    from etcdpilot.observing.probes.ports import PeerAnswer

    Pages = Sequence[tuple[Endpoint, MemberMetrics]]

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
    """Find out why members gave no status, and return what is then known about all members.

    This completes an observation for `status` or a plan. `hosts` are those that were observed.
    """
    entrances = await entrances_of(connection, observed)
    first = first_inquiry(roster, observed, recorded, hosts, entrances)
    silent = [member for member in first.members if member.entry and member.signs.is_unexplained]
    if not silent:
        return first
    is_indirect = any(each.is_entrance for each in connection.endpoints.values())
    patience = ANSWER_SECONDS if is_indirect else SECOND_CHANCE_SECONDS
    inquirer = Inquirer(
        connection,
        roster,
        client_endpoint=lambda member: connection.endpoints.get(member.name),
        within=scaled(patience) + CROSSINGS * connection.distance,
        recorded_id=recorded.cluster_id,
    )
    metrics = all_metrics(connection, observed, entrances)
    return Inquiry(await inquirer.explain(silent, first.members, metrics), entrances)


class Inquirer(Struct, frozen=True):
    """Finds out why members give no status, for `status`, plans and `doctor`."""

    connection: ClusterConnection
    roster: Roster | None
    client_endpoint: Callable[[MemberEvidence], Endpoint | None]
    within: float  # seconds for each question to a port
    recorded_id: str = ""  # of the cluster, for the case that no member tells it

    async def explain(
        self,
        silent: Sequence[MemberEvidence],
        members: Sequence[MemberEvidence],
        metrics: Awaitable[Pages] | None = None,
    ) -> tuple[MemberEvidence, ...]:
        """Probe the `silent` members' ports, add what their peers say of them, and return all
        members.

        `metrics` fetches the pages that the members do not carry already.
        """
        answers = (each.signs.answer for each in members if each.entry and each.signs.answer)
        cluster_id = next((as_hex(answer.cluster_id) for answer in answers), self.recorded_id)
        probing = asyncio.gather(*(self.with_ports(member, cluster_id) for member in silent))
        pages, probed = await asyncio.gather(metrics or asyncio.sleep(0, ()), probing)
        dead = await self.unheard_among(probed, members, pages)
        further = [page.disconnected_from(dead) for _, page in pages]
        explained = [without_connections(member, dead) for member in members]
        for before, after in zip(silent, probed, strict=True):
            member = without_connections(after, dead)
            explained[members.index(before)] = with_reported_signs(member, explained, further)
        return tuple(explained)

    async def with_ports(self, member: MemberEvidence, cluster_id: str) -> MemberEvidence:
        """Probe the client and peer ports of a silent member, and add the results to its signs."""
        if member.denied:
            return member
        client, peer = await asyncio.gather(self.client_port(member), self.peer_port(member))
        peer = peer.expecting(cluster_id)
        signs = replace(member.signs, client_port=client, peer_port=peer.port, version=peer.version)
        return replace(member, signs=signs)

    async def client_port(self, member: MemberEvidence) -> Port:
        """Return whether the member's client port responds, hangs or refuses. Probe if needed."""
        from etcdpilot.observing.probes.ports import knock

        endpoint = self.client_endpoint(member)
        if endpoint is None or member.signs.client_port is not Port.NOT_ASKED:
            return member.signs.client_port
        if member.no_answer not in (NoAnswer.SILENT, NoAnswer.HANGING):
            return Port.RESPONDS
        if member.no_answer is NoAnswer.SILENT and is_opaque(endpoint):
            return Port.NO_CONNECTION
        port = await knock(endpoint, self.within)
        if not port.accepts:
            return port
        # On a busy machine a call can time out although the port is served.
        greeting = client_hello(endpoint) if endpoint.secure else HTTP2_GREETING
        return Port.RESPONDS if await answer_to(greeting, endpoint, self.within) else Port.HANGS

    async def peer_port(self, member: MemberEvidence) -> PeerAnswer:
        """Probe the member's peer port, unless that was done, or it cannot be reached from here.

        Behind a bare tunnel, the peer URL means nothing to this machine.
        """
        from etcdpilot.observing.probes.ports import PeerAnswer, ask_peer

        endpoint = self.client_endpoint(member)
        entry = member.entry or (self.roster.entry(member.name) if self.roster else None)
        was_asked = member.signs.peer_port is not Port.NOT_ASKED
        if was_asked or entry is None or not entry.peer_urls or (endpoint and is_opaque(endpoint)):
            return PeerAnswer(port=member.signs.peer_port)
        return await ask_peer(entry.peer_urls[0], self.connection.credentials, self.within)

    async def unheard_among(
        self, silent: Sequence[MemberEvidence], members: Sequence[MemberEvidence], pages: Pages
    ) -> frozenset[str]:
        """Return the IDs of silent members that the leader counts as connected, but hears nothing
        from.
        """
        from etcdpilot.observing.members.silent_members import unheard

        suspects = [
            as_hex(member.entry.id)
            for member in silent
            if member.entry and not (member.denied or member.signs.peer_port.accepts)
        ]
        carried = {}
        for member in members:
            endpoint = self.client_endpoint(member)
            if endpoint and isinstance(member.metrics, Known):
                carried[endpoint] = member.metrics.value
        return await unheard(suspects, carried | dict(pages), self.connection)


def without_connections(member: MemberEvidence, dead: Collection[str]) -> MemberEvidence:
    """Return the member with metrics in which the peers with the `dead` IDs are not connected."""
    if not isinstance(member.metrics, Known):
        return member
    return replace(member, metrics=Known(member.metrics.value.disconnected_from(dead)))


async def entrances_of(
    connection: ClusterConnection, observed: EtcdObservation
) -> tuple[Entrance, ...]:
    """Probe the endpoints that are marked as balancers or proxies, and return what each hides."""
    names = [name for name, each in connection.endpoints.items() if each.is_entrance]
    if not names:
        return ()
    within = time_to_answer(connection, ANSWER_SECONDS)
    entrances = await asyncio.gather(
        *(classify_endpoint(connection, name, observed.members, within) for name in names)
    )
    return tuple(filter(None, entrances))


async def all_metrics(
    connection: ClusterConnection,
    observed: EtcdObservation,
    entrances: Sequence[Entrance],
) -> Pages:
    """Fetch the metrics from every endpoint that has responded. They need no login."""
    from etcdpilot.observing.probes.http_pages import metrics_at

    shared = {entrance.name: len(entrance.sightings) for entrance in entrances}
    awake = [
        name
        for name, status in observed.statuses
        if not (isinstance(status, Unknown) and status.kind in WITHOUT_METRICS)
        and not isinstance(status, OfFormerCluster)
    ]
    within = scaled(ANSWER_SECONDS) + CROSSINGS * connection.distance
    endpoints = []
    for name in awake:
        endpoints += [connection.endpoints[name]] * shared.get(name, 1)
    pages = await asyncio.gather(*(metrics_at(each, connection, within) for each in endpoints))
    answers = zip(endpoints, pages, strict=True)
    return [(endpoint, page.value) for endpoint, page in answers if isinstance(page, Known)]
