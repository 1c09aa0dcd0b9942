"""Who answers at the endpoints of a cluster that no file describes, and how each member is reached
from here."""

import asyncio
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.errors import Denied, Unavailable
from etcdpilot.etcd.probe_deadlines import scaled
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.values import dataclass
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import MemberEntry, MemberList, MemberStatus
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.cluster import PLAIN_NAME, Roster, RosterEntry
from etcdpilot.model.state.entrances import Entrance
from etcdpilot.model.state.member_state import DoesNotRead
from etcdpilot.observing.members.entrances import (
    answers_at,
    client_endpoint,
    known_to,
    metrics_behind,
    recognise,
)
from etcdpilot.observing.members.member_status import ANSWER_SECONDS, SILENT, ask, entries_in


@dataclass(frozen=True, slots=True)
class DiscoveredCluster:
    """`endpoints` has no member that never started: it has no URL yet, and is only listed. A load
    balancer or a proxy is in it under its URL, and not under the name of a member."""

    roster: Roster
    endpoints: Mapping[str, Endpoint]

    @property
    def members(self) -> tuple[RosterEntry, ...]:
        """Without endpoints that were given and lead to no member."""
        return tuple(entry for entry in self.roster.entries if entry.id)


async def find_cluster(connection: ClusterConnection) -> DiscoveredCluster:
    """The cluster that answers at these endpoints. Raises ClusterFailed if no member answers."""
    listed = await member_list_of(connection)
    entries = entries_in(listed)
    statuses = (await ask(connection)).statuses
    answers = {name: answer for name, status in statuses if (answer := answer_in(status))}
    if not answers:
        await require_permission(connection)
    ids = {name: each.member_id for name, each in answers.items()}
    listening = [name for name, status in statuses if status != SILENT]
    entrances, aliases = await recognise(connection, listening, ids, entries)
    members, cluster_id = listed.members, listed.header.cluster_id
    if isinstance(entries, Unknown) and entrances:
        members = await members_behind(entrances, connection)
        cluster_id = entrances[0].sightings[0].status.cluster_id
    given = dict(connection.endpoints) | aliases
    given |= {each.name: replace(given[each.name], is_entrance=True) for each in entrances}
    shared = {each.url: given.pop(each.name) for each in entrances if each.is_shared}
    ids |= {each.name: each.sightings[0].status.member_id for each in entrances}
    direct_last = sorted(given.keys() & ids, key=lambda name: (not given[name].is_entrance, name))
    answering = {ids[name]: given[name] for name in direct_last}
    ways = await endpoints_of(members, answering, connection.endpoints)
    names = names_of(members)
    found = tuple(
        RosterEntry(
            names[each.id], each.peer_urls, each.client_urls, "", as_hex(each.id), each.is_learner
        )
        for each in sorted(members, key=lambda entry: names[entry.id])
    )
    others = tuple(strays(members, {name: ids.get(name) for name in given}))
    own = {member_id: way for member_id, way in ways.items() if str(way) not in shared}
    seen = {x.status.member_id for each in entrances if each.is_shared for x in each.sightings}
    if seen <= own.keys() and all(
        await asyncio.gather(*(answers_at(own[each], each, connection) for each in seen))
    ):
        shared = {}  # they hide nothing
    return DiscoveredCluster(
        Roster(as_hex(cluster_id), (*found, *(RosterEntry(name, (), (name,)) for name in others))),
        {names[member_id]: way for member_id, way in own.items()}
        | {name: given[name] for name in others}
        | shared,
    )


async def member_list_of(connection: ClusterConnection) -> MemberList:
    """Of any member, also without a quorum."""
    try:
        return await connection.client().cluster.list(linearizable=False)
    except Unavailable:
        from etcdpilot.observing.members.leaderless import list_without_quorum

        if listed := await list_without_quorum(connection):
            return listed
        raise


def answer_in(status: Known[MemberStatus] | Unknown) -> MemberStatus | None:
    if isinstance(status, Known):
        return status.value
    return status.answer if isinstance(status, DoesNotRead) else None


async def members_behind(
    entrances: Sequence[Entrance], connection: ClusterConnection
) -> tuple[MemberEntry, ...]:
    """Those that a proxy shows. Their names and their own URLs are not known."""
    metrics = await metrics_behind(entrances, connection, scaled(ANSWER_SECONDS))
    return tuple(
        MemberEntry(member_id, "", (), (entrances[0].url,), is_learner)
        for member_id, is_learner in known_to(entrances, metrics).items()
    )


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
    ways = await asyncio.gather(*(client_endpoint(entry) for entry in others))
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


def strays(members: tuple[MemberEntry, ...], answering: Mapping[str, int | None]) -> Iterator[str]:
    """A row for each given endpoint that does not lead to a member of this cluster. `answering`:
    the ID that answers at each."""
    ids = {entry.id for entry in members}
    advertised = {url for entry in members for url in entry.client_urls}
    for url, member_id in answering.items():
        if url not in advertised if member_id is None else member_id not in ids:
            yield url
