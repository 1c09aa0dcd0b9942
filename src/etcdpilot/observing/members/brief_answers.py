"""Asks the members once, which takes about a second even if some are down."""

import asyncio
from collections.abc import Iterable
from copy import replace
from datetime import UTC, datetime

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.evidence import ClusterEvidence, Inquiry
from etcdpilot.model.spec.cluster_spec import Roster
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.observing.members.inquiry import inquire
from etcdpilot.observing.members.member_status import ask
from etcdpilot.observing.probes.listeners import HANDSHAKE_SECONDS, certificate_end

BUSY_HANDSHAKE_SECONDS = 5.0


async def ask_briefly(
    roster: Roster, connection: ClusterConnection, recorded: RecordedState
) -> ClusterEvidence:
    """Return the answers of every member of the roster or the member list, as a plan gets them."""

    async def answers() -> ClusterEvidence:
        observed = await ask(connection)
        return as_evidence(roster, observed, await inquire(roster, connection, observed, recorded))

    direct = [name for name, endpoint in connection.endpoints.items() if not endpoint.behind]
    evidence, ends = await asyncio.gather(
        answers(), certificate_ends(connection, connection.endpoints)
    )
    if any(connection.endpoints[name].behind for name in direct):  # a tunnel was opened meanwhile
        ends = await certificate_ends(connection, connection.endpoints)
    # A member that has answered does not hang, so it is worth waiting for.
    busy = (x.name for x in evidence.members if x.answers and isinstance(ends.get(x.name), Unknown))
    ends |= await certificate_ends(connection, busy, BUSY_HANDSHAKE_SECONDS)
    secure = {name: end for name, end in ends.items() if connection.endpoints[name].secure}
    members = (replace(each, certificate_end=secure.get(each.name)) for each in evidence.members)
    return replace(evidence, members=tuple(members))


def as_evidence(roster: Roster, observed: EtcdObservation, inquiry: Inquiry) -> ClusterEvidence:
    return ClusterEvidence(
        name=roster.cluster,
        now=datetime.now(UTC),
        members=inquiry.members,
        entries=observed.members,
        alarms=observed.unread_alarms or Known(observed.alarms),
        returned=observed.returned,
        entrances=inquiry.entrances,
        depth=Depth.ANSWERS,
    )


async def certificate_ends(
    connection: ClusterConnection, members: Iterable[str], seconds: float = HANDSHAKE_SECONDS
) -> dict[str, Known[datetime] | Unknown]:
    own = connection.credentials
    if own is None:
        return {}
    names = [name for name in members if connection.endpoints[name].secure]
    found = await asyncio.gather(
        *(certificate_end(connection.endpoints[name], own, seconds) for name in names)
    )
    return dict(zip(names, found, strict=True))
