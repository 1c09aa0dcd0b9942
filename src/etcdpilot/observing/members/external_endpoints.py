"""Finds the members of a cluster that no file describes, and the endpoint that reaches each."""

import asyncio
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from copy import replace

from msgspec import Struct

from etcdpilot.etcd.call_errors import Denied, Unavailable
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import MemberEntry, MemberList, MemberStatus
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.cluster_spec import PLAIN_NAME, Roster, RosterEntry
from etcdpilot.model.state.indirect_endpoints import Entrance
from etcdpilot.model.state.member_state import DoesNotRead
from etcdpilot.observing.members.entrance_probes import (
    answers_at,
    client_endpoint,
    member_ids_behind,
    metrics_behind,
    recognise,
)
from etcdpilot.observing.members.member_status import ANSWER_SECONDS, SILENT, ask, entries_in


class DiscoveredCluster(Struct, frozen=True):
    """Holds the members that were found behind some endpoints, and how each is reached.

    `endpoints` has no member that never started: it has no URL yet, and is only listed. A load
    balancer or a proxy is in it under its URL, and not under the name of a member.
    """

    roster: Roster
    endpoints: Mapping[str, Endpoint]

    @property
    def members(self) -> tuple[RosterEntry, ...]:
        """Return the entries of real members, without given endpoints that lead to none."""
        return tuple(entry for entry in self.roster.entries if entry.id)


async def find_cluster(connection: ClusterConnection) -> DiscoveredCluster:
    """Find all members of the cluster behind these endpoints, and an endpoint for each.

    Raises ClusterFailed if no member answers.
    """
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
    ids |= {entrance.name: entrance.sightings[0].status.member_id for entrance in entrances}
    direct_last = sorted(given.keys() & ids, key=lambda name: (not given[name].is_entrance, name))
    answering = {ids[name]: given[name] for name in direct_last}
    endpoints = await endpoints_of(members, answering, connection.endpoints)
    own = {member_id: each for member_id, each in endpoints.items() if str(each) not in shared}
    if await are_reached_directly(entrances, own, connection):
        shared = {}  # they hide nothing
    others = tuple(strays(members, {name: ids.get(name) for name in given}))
    names = names_of(members)
    by_name = {names[member_id]: endpoint for member_id, endpoint in own.items()}
    by_name |= {name: given[name] for name in others}
    return DiscoveredCluster(make_roster(cluster_id, members, others), by_name | shared)


async def are_reached_directly(
    entrances: Sequence[Entrance], own: Mapping[int, Endpoint], connection: ClusterConnection
) -> bool:
    """Tell whether each member behind a balancer or a proxy also answers at its `own` endpoint."""
    behind: set[int] = set()
    for entrance in entrances:
        if entrance.is_shared:
            behind |= {sighting.status.member_id for sighting in entrance.sightings}
    if not behind <= own.keys():
        return False
    return all(await asyncio.gather(*(answers_at(own[each], each, connection) for each in behind)))


def make_roster(
    cluster_id: int, members: tuple[MemberEntry, ...], stray_urls: Sequence[str]
) -> Roster:
    """Make a roster of the members, sorted by name, and then the endpoints that lead to none."""
    names = names_of(members)
    entries = []
    for member in sorted(members, key=lambda entry: names[entry.id]):
        urls = member.peer_urls, member.client_urls
        entries.append(
            RosterEntry(names[member.id], *urls, "", as_hex(member.id), member.is_learner)
        )
    entries += [RosterEntry(url, (), (url,)) for url in stray_urls]
    return Roster(as_hex(cluster_id), tuple(entries))


async def member_list_of(connection: ClusterConnection) -> MemberList:
    """Get the member list from any member, also without a quorum. Raises Unavailable if none has
    it.
    """
    try:
        return await connection.client().cluster.list(linearizable=False)
    except Unavailable:
        from etcdpilot.observing.members.leaderless import list_without_quorum

        if listed := await list_without_quorum(connection):
            return listed
        raise


def answer_in(status: Known[MemberStatus] | Unknown) -> MemberStatus | None:
    """Return the status that a member gave, also if it answers no reads. None if it gave none."""
    if isinstance(status, Known):
        return status.value
    return status.answer if isinstance(status, DoesNotRead) else None


async def members_behind(
    entrances: Sequence[Entrance], connection: ClusterConnection
) -> tuple[MemberEntry, ...]:
    """Make up entries for the members behind a proxy that hides the member list.

    Their IDs come from answers and metrics. Their names and their own URLs are not known.
    """
    metrics = await metrics_behind(entrances, connection, scaled(ANSWER_SECONDS))
    return tuple(
        MemberEntry(member_id, "", (), (entrances[0].url,), is_learner)
        for member_id, is_learner in member_ids_behind(entrances, metrics).items()
    )


async def require_permission(connection: ClusterConnection) -> None:
    """Raise Denied if this user may not see the status of members, which would then seem down.

    Some releases (3.5.28, 3.6.9) show it only to users with the role root.
    """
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
    """Return the endpoint of each member by ID: the one where it was `answering`, or its own URL.

    If all given endpoints are https, every member is asked over https, whatever it advertises. Some
    advertise http://localhost:2379 by mistake: any user of this machine may listen there, and would
    get the password.
    """
    others = [entry for entry in members if entry.client_urls and entry.id not in answering]
    endpoints = await asyncio.gather(*(client_endpoint(entry) for entry in others))
    secure = all(each.secure for each in given.values())
    advertised = {
        entry.id: replace(endpoint, secure=endpoint.secure or secure)
        for entry, endpoint in zip(others, endpoints, strict=True)
    }
    both = advertised | dict(answering)
    return {entry.id: both[entry.id] for entry in members if entry.id in both}


def names_of(members: tuple[MemberEntry, ...]) -> dict[int, str]:
    """Return a unique name for each member, by ID: its own name, or else its ID in hex.

    etcd lets several members have one name, such as `default`. One that has not started has none.
    """
    times = Counter(entry.name for entry in members)
    names = {}
    for entry in members:
        is_usable = times[entry.name] == 1 and PLAIN_NAME.fullmatch(entry.name)
        names[entry.id] = entry.name if is_usable else as_hex(entry.id)
    return names


def strays(members: tuple[MemberEntry, ...], answering: Mapping[str, int | None]) -> Iterator[str]:
    """Yield the given endpoints that lead to no member of this cluster.

    `answering` has the member ID that answers at each, or None if nothing does.
    """
    ids = {entry.id for entry in members}
    advertised: set[str] = set()
    for entry in members:
        advertised.update(entry.client_urls)
    for url, member_id in answering.items():
        is_of_member = url in advertised if member_id is None else member_id in ids
        if not is_of_member:
            yield url
