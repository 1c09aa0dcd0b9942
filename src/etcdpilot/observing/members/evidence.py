"""Asks the members of a cluster for everything that `doctor` judges, at once. Changes nothing."""

from __future__ import annotations

import asyncio
import ssl
import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import TypeVar

from etcdpilot.etcd.authorities import system_authorities
from etcdpilot.etcd.client import CoreClient
from etcdpilot.etcd.cluster_connection import ClusterConnection, listens_behind
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.errors import Denied
from etcdpilot.etcd.http_session import HttpResponse, HttpSession
from etcdpilot.etcd.probe_deadlines import scaled
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import ClusterFailed, SpecError
from etcdpilot.model.etcd.answers import Alarm, AlarmType, MemberEntry, MemberStatus
from etcdpilot.model.etcd.comparison import Digest, Effort
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.client_paths import HttpApis
from etcdpilot.model.reports.evidence import (
    NOT_ASKED,
    ClusterEvidence,
    MemberEvidence,
    MemberMetrics,
)
from etcdpilot.model.reports.handshakes import HandshakeOutcome
from etcdpilot.model.spec.cluster import Roster
from etcdpilot.model.state.returned import OfFormerCluster
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members.client_paths import addresses_of, http_apis
from etcdpilot.observing.members.digests import AnsweringMember, digests_of
from etcdpilot.observing.members.entrances import owners_of, way_to
from etcdpilot.observing.members.external import names_of
from etcdpilot.observing.members.heartbeats import with_heartbeats
from etcdpilot.observing.members.member_status import (
    ANSWER_SECONDS,
    DECIDING_SECONDS,
    LONGEST_SECONDS,
    cause_of,
    denial,
    member_list,
    own_status,
    read_a_key,
    redetect_schemes,
    statuses_of,
    time_to_answer,
    unanswered,
    without_password,
)
from etcdpilot.observing.members.silent_members import (
    entrances_among,
    with_connections,
    with_peer_listeners,
    with_peer_ports,
    with_sightings,
    without_quorum,
)
from etcdpilot.observing.probes.handshake import HandshakeTarget, shake_hands
from etcdpilot.observing.probes.metrics import ahead_by, read_arguments, read_metrics
from etcdpilot.observing.probes.pages import context_of, page, page_in, read_page
from etcdpilot.rendering.process_options import command_line_options

Value = TypeVar("Value")
# How members are reached, by the URLs that messages show: some are behind a tunnel.
Ways = dict[str, Endpoint]
ACCEPT_SECONDS = 0.5
CATCH_UP_SECONDS = 1.0
# What a handshake without our certificate shows of a listener that may answer a patient client.
HANGING = (
    HandshakeOutcome.ACCEPTED,
    HandshakeOutcome.TIMEOUT,
    HandshakeOutcome.CLIENT_OF_ANOTHER_AUTHORITY,
)


async def look_at_members(
    connection: ClusterConnection,
    roster: Roster | None = None,
    *,
    effort: Effort = Effort.BRIEF,
) -> ClusterEvidence:
    """Every endpoint of the connection, and every other member that the cluster lists.

    Without a roster, members are called as they call themselves. `effort`: for comparing data.
    """
    listening = await connection.listening()  # tells how far they are
    within = time_to_answer(connection, ANSWER_SECONDS)
    # While a cluster changes between http and https, a member may use either.
    changing = {x for x in connection.maybe_plain & listening if connection.endpoints[x].secure}
    await redetect_schemes(connection, changing, within)
    found = await look_within(connection, roster, within, effort=effort)
    if roster is not None and await redetect_schemes(
        connection, with_tls(found, connection), within
    ):
        found = await look_within(connection, roster, within, effort=effort)
    unexplained = (each for each in found.members if not says_no_leader(each))
    if isinstance(found.entries, Unknown) and any(map(hangs, unexplained)):
        # The ports accept connections, but no member answers. This machine may be overloaded.
        return await look_within(connection, roster, scaled(LONGEST_SECONDS), effort=effort)
    return found


def with_tls(found: ClusterEvidence, connection: ClusterConnection) -> set[str]:
    """Members that were asked over http, but use TLS."""
    met = {each.name: each.handshake.outcome for each in found.members if each.handshake}
    return {name for name in connection.endpoints if met.get(name) is HandshakeOutcome.SPEAKS_TLS}


def says_no_leader(member: MemberEvidence) -> bool:
    """Then nobody can log in there, however long they wait."""
    return isinstance(member.metrics, Known) and member.metrics.value.has_leader is False


def hangs(member: MemberEvidence) -> bool:
    met = member.handshake
    return member.accepts and (met is None or met.outcome in HANGING)


async def look_within(
    connection: ClusterConnection,
    roster: Roster | None,
    within: float,
    *,
    effort: Effort,
) -> ClusterEvidence:
    client, context = connection.client(), context_of(connection)
    ways: Ways = {}
    returned = await former_members(connection, within)

    async def ask(name: str, endpoint: Endpoint) -> MemberEvidence:
        if name in returned:
            return MemberEvidence(name, str(endpoint), status=returned[name])
        ways[str(endpoint)] = endpoint
        member = await ask_member(name, endpoint, client, context, within)
        if member.denied and isinstance(member.status, Unknown):
            return replace(member, status=denial(member.status.why, connection))
        if member.read == Known(False) and (refused := without_password(connection)):
            why = Unknown("This cluster has users, and no user was given.")
            return replace(member, status=refused, denied=why)
        return member

    asking = asyncio.gather(*(ask(name, way) for name, way in connection.endpoints.items()))
    given, entries, alarms = await asyncio.gather(
        asking,
        list_unless_nobody_answers(asking, connection, within),
        asked(lambda: client.maintenance.alarms(timeout=within)),
    )
    entrances = await entrances_among(given, entries, connection, roster)
    shared = {each.url for each in entrances if each.is_shared}
    members = [each for each in given if each.url not in shared]
    if isinstance(entries, Unknown) and roster is None:
        members, entries = await without_quorum(members, entries, connection)
    if isinstance(entries, Known):
        members = assigned(members, entries.value, roster)
        secure = all(endpoint.secure for endpoint in connection.endpoints.values())
        members = list(
            await asyncio.gather(
                *(
                    other_member(member, ask, secure=secure)
                    if member.status is NOT_ASKED and member.url and member.url not in shared
                    else as_it_is(member)
                    for member in members
                )
            )
        )
    members = await with_sightings(members, entrances, connection, within)
    ways = {url: way for url, way in ways.items() if url not in shared}
    members = await asyncio.gather(*(with_reason(member, ways, connection) for member in members))
    slow = slow_members(members)
    members = await asyncio.gather(
        *(
            asked_again(member, ways[member.url], client, context)
            if member.name in slow
            else as_it_is(member)
            for member in members
        )
    )
    now = datetime.now(UTC)
    members, hashes, addresses = await asyncio.gather(
        with_peer_ports(members, ways, connection, roster, within),
        hashes_of(client, members, ways, effort, alarms),
        asyncio.gather(
            *(addresses_of(x, own_way(x, ways), context, knock, within) for x in members)
        ),
    )
    members = await with_heartbeats(members, ways, connection)
    members = await with_peer_listeners(members, ways, connection)
    members = [with_connections(member, own_way(member, ways)) for member in members]
    return ClusterEvidence(
        name=roster.cluster if roster else cluster_id_of(members),
        now=now,
        members=tuple(
            replace(member, hash=hashed, addresses=tried)
            for member, hashed, tried in zip(members, hashes, addresses, strict=True)
        ),
        entries=entries,
        alarms=alarms,
        entrances=entrances,
        returned=tuple(answer.member(name) for name, answer in returned.items()),
    )


async def list_unless_nobody_answers(
    asking: Awaitable[Sequence[MemberEvidence]], connection: ClusterConnection, within: float
) -> Known[tuple[MemberEntry, ...]] | Unknown:
    """With a password, the request tries to log in at one endpoint after the other. That is not
    waited for if each has just let a login of its own fail."""
    if not connection.user:
        return await member_list(connection, within)
    listing = asyncio.ensure_future(member_list(connection, within))
    try:
        if any(each.answers or each.denied for each in await asking) or listing.done():
            return await listing
        return Unknown("no member answers")
    finally:
        listing.cancel()


def own_way(member: MemberEvidence, ways: Ways) -> Endpoint | None:
    """None if no request can be addressed to this member."""
    return None if member.is_indirect else ways.get(member.url)


async def former_members(
    connection: ClusterConnection, within: float
) -> dict[str, OfFormerCluster]:
    """Those that answer with a former ID of this cluster. They are asked nothing else."""
    if not connection.former_ids:
        return {}
    names, listening = tuple(connection.endpoints), await connection.listening()
    statuses = await statuses_of(connection, names, listening, within, once_it_follows=True)
    return {name: status for name, status in statuses if isinstance(status, OfFormerCluster)}


async def with_reason(
    member: MemberEvidence, ways: Ways, connection: ClusterConnection
) -> MemberEvidence:
    """Why a member does not answer: perhaps it speaks another scheme, or its certificate is not
    accepted."""
    way = ways.get(member.url)  # None if its URL cannot be used from here, such as unix://…
    if way is None or member.answers or member.denied:
        return member
    accepted = await knock(way)
    if accepted is None:
        return member
    if not accepted:
        return replace(member, status=Unknown(NoAnswer.REFUSED.value, kind=NoAnswer.REFUSED))
    own = connection.credentials
    trusted = (own.ca if own else b"") or system_authorities() or b""
    target = HandshakeTarget(str(replace(way, behind="")), trusted, server_name=way.name)
    try:
        met = await shake_hands(target, within=scaled(ANSWER_SECONDS))
    except SpecError:
        return replace(member, accepts=True)
    if met.outcome is HandshakeOutcome.CLIENT_MISSING and own and own.certificate:
        # This handshake showed none; the calls before did.
        met = replace(met, outcome=HandshakeOutcome.CLIENT_OF_ANOTHER_AUTHORITY)
    return replace(member, accepts=True, handshake=met)


async def knock(endpoint: Endpoint) -> bool | None:
    """Whether its port accepts connections; None if nothing comes back. A busy machine may not have
    seen in time that the call before was refused."""
    from etcdpilot.observing.probes import ports

    port = await ports.knock(endpoint, scaled(ACCEPT_SECONDS))
    if not port.accepts:
        return False if port.is_closed else None
    return not endpoint.behind or await listens_behind(endpoint, scaled(ACCEPT_SECONDS))


def slow_members(members: Sequence[MemberEvidence]) -> frozenset[str]:
    """Those that are asked again with more time. This machine or a member may only be slow, and one
    that is called dead by mistake may be replaced; and an election may be under way, if enough
    members answer and none reads."""
    slow = {member.name for member in members if hangs(member) and not member.denied}
    voters = [member for member in members if member.is_voter]
    answering = [member for member in voters if member.answers]
    if len(answering) > len(voters) // 2:
        slow |= {member.name for member in answering if isinstance(member.read, Unknown)}
    return frozenset(slow - {member.name for member in members if member.is_indirect})


async def asked_again(
    member: MemberEvidence, endpoint: Endpoint, client: CoreClient, context: ssl.SSLContext | None
) -> MemberEvidence:
    found = await ask_member(member.name, endpoint, client, context, scaled(DECIDING_SECONDS))
    return replace(
        found,
        entry=member.entry,
        accepts=member.accepts,
        handshake=member.handshake,
        peer_port=member.peer_port,
    )


def assigned(
    members: list[MemberEvidence], entries: tuple[MemberEntry, ...], roster: Roster | None
) -> list[MemberEvidence]:
    """Each with its line of the member list, found by its ID; or else by its name or address, where
    a member of another cluster may answer. Members that were not asked follow."""
    names = {each.id: roster.name_of(each) for each in entries} if roster else names_of(entries)
    found: dict[int, MemberEvidence] = {}
    others = []
    for member in sorted(members, key=lambda each: not each.answers):
        entry = entry_of(member, entries, roster)
        if entry is None or entry.id in found:
            others.append(member)
        else:
            found[entry.id] = replace(member, name=names[entry.id], entry=entry)
    for entry in entries:
        if entry.id not in found:
            url = entry.client_urls[0] if entry.client_urls else ""
            found[entry.id] = MemberEvidence(names[entry.id], url, entry)
    return [*sorted(found.values(), key=lambda member: member.name), *others]


def entry_of(
    member: MemberEvidence, entries: tuple[MemberEntry, ...], roster: Roster | None
) -> MemberEntry | None:
    if isinstance(member.status, Known):
        for entry in entries:
            if member.status.value.member_id == entry.id:
                return entry
    for entry in entries:
        if member.url in entry.client_urls or (roster and roster.name_of(entry) == member.name):
            return entry
    if roster is not None or member.answers or not member.url:
        return None
    # Without a leader it may give no status, and the endpoint may be another of its addresses.
    own = member.metrics.value.member_id if isinstance(member.metrics, Known) else ""
    by_id = [each for each in entries if as_hex(each.id) == own]
    return next(iter(by_id or owners_of(Endpoint.parse(member.url), entries)), None)


async def other_member(
    member: MemberEvidence,
    ask: Callable[[str, Endpoint], Awaitable[MemberEvidence]],
    *,
    secure: bool,
) -> MemberEvidence:
    """A member that was not among the endpoints, at the address that it advertises.

    If all endpoints use https, it is asked over https as well: another program could answer
    http there, and would get the password.
    """
    assert member.entry is not None
    try:
        endpoint = await way_to(member.entry)
    except SpecError as error:
        return replace(member, status=Unknown(f"{error.what} {error.why}"))
    found = await ask(member.name, replace(endpoint, secure=True) if secure else endpoint)
    return replace(found, entry=member.entry)


async def as_it_is(member: MemberEvidence) -> MemberEvidence:
    return member


def cluster_id_of(members: list[MemberEvidence]) -> str:
    return next(
        (
            as_hex(each.status.value.cluster_id)
            for each in members
            if isinstance(each.status, Known)
        ),
        "The cluster",
    )


async def quota_in_metrics(connection: ClusterConnection, name: str) -> int:
    """Of the database of a member, in bytes. 0 if the member does not show it."""
    endpoint, context = connection.endpoints[name], context_of(connection)
    metrics = await page(endpoint, "/metrics", context, scaled(LONGEST_SECONDS))
    found = read_page(metrics, read_metrics)
    if isinstance(found, Known) and found.value.quota:
        return found.value.quota
    variables = await page(endpoint, "/debug/vars", context, scaled(LONGEST_SECONDS))
    words = read_page(variables, read_arguments)
    given = (
        command_line_options(words.value).get("quota-backend-bytes", "")
        if isinstance(words, Known)
        else ""
    )
    return int(given) if given.isdecimal() else 0


async def others_reach(connection: ClusterConnection, name: str, member_id: str) -> bool:
    """Whether another member is connected to this one. Then perhaps only this machine cannot reach
    it. Also true if the others were too slow to tell."""
    context, within = context_of(connection), time_to_answer(connection, ANSWER_SECONDS)
    others = [endpoint for other, endpoint in connection.endpoints.items() if other != name]
    began = time.monotonic()
    pages = await asyncio.gather(*(page(each, "/metrics", context, within) for each in others))
    too_slow = time.monotonic() - began >= within
    metrics = [read_page(each, read_metrics) for each in pages]
    shown = [each.value for each in metrics if isinstance(each, Known)]
    if not shown:
        return too_slow
    return any(dict(each.connected).get(member_id, False) for each in shown)


async def ask_member(
    name: str, endpoint: Endpoint, client: CoreClient, context: ssl.SSLContext | None, within: float
) -> MemberEvidence:
    pinned = client.at(endpoint)
    (status, denied), read, listed, metrics, (variables, apis) = await asyncio.gather(
        status_or_denial(pinned, within),
        reads(pinned, within),
        asked(lambda: pinned.cluster.list(linearizable=False, timeout=within)),
        page(endpoint, "/metrics", context, within),
        variables_and_apis(endpoint, context, within),
    )
    return MemberEvidence(
        name,
        str(endpoint),
        status=status,
        read=read,
        listed=Known(listed.value.members) if isinstance(listed, Known) else listed,
        metrics=await once_watchers_had_time(read_page(metrics, read_metrics), endpoint, context),
        arguments=read_page(variables, read_arguments),
        clock=read_clock(metrics),
        denied=denied,
        gateway=apis.gateway,
        v2=apis.v2,
    )


async def variables_and_apis(
    endpoint: Endpoint, context: ssl.SSLContext | None, within: float
) -> tuple[Known[HttpResponse] | Unknown, HttpApis]:
    """These are quick, so they share one connection. A silent member is waited for only once."""
    with HttpSession(endpoint, context) as session:
        began = time.monotonic()
        variables = await page_in(session, "/debug/vars", within)
        if isinstance(variables, Unknown) and time.monotonic() - began >= within:
            return variables, HttpApis(variables, variables)
        return variables, await http_apis(session, within)


async def once_watchers_had_time(
    metrics: Known[MemberMetrics] | Unknown, endpoint: Endpoint, context: ssl.SSLContext | None
) -> Known[MemberMetrics] | Unknown:
    """A watcher that starts at an old revision counts as slow until it has caught up."""
    if not isinstance(metrics, Known) or not metrics.value.has_watch_backlog:
        return metrics
    await asyncio.sleep(CATCH_UP_SECONDS)
    later = read_page(
        await page(endpoint, "/metrics", context, scaled(LONGEST_SECONDS)), read_metrics
    )
    return later if isinstance(later, Known) else metrics


async def status_or_denial(
    pinned: CoreClient, within: float
) -> tuple[Known[MemberStatus] | Unknown, Unknown | None]:
    """The second says that the member works, but tells this user nothing."""
    try:
        return Known(await own_status(pinned, within)), None
    except Denied as error:
        return Unknown(cause_of(error)), Unknown(error.what, error.advice)
    except ClusterFailed as error:
        return unanswered(error), None


async def asked(call: Callable[[], Awaitable[Value]]) -> Known[Value] | Unknown:
    try:
        return Known(await call())
    except ClusterFailed as error:
        return unanswered(error)


async def reads(client: CoreClient, within: float) -> Known[bool] | Unknown:
    """Known if it answers a linearizable read; False if only to say that it wants a user."""
    try:
        return Known(await read_a_key(client, within))
    except ClusterFailed as error:
        return unanswered(error)


def read_clock(found: Known[HttpResponse] | Unknown) -> Known[float] | Unknown:
    if isinstance(found, Unknown):
        return found
    try:
        ahead = ahead_by(found.value.date, found.value.seen)
    except ValueError:
        ahead = None
    return Unknown("it does not tell the time") if ahead is None else Known(ahead)


async def hashes_of(
    client: CoreClient,
    members: Sequence[MemberEvidence],
    ways: Ways,
    effort: Effort,
    alarms: Known[tuple[Alarm, ...]] | Unknown,
) -> list[Known[Digest] | Unknown]:
    """The hash of the keys of each, at a revision that all of them have."""
    sources = {
        member.name: AnsweringMember(client.at(ways[member.url]), member.status.value)
        for member in members
        if isinstance(member.status, Known) and not member.is_indirect
    }
    if len(sources) < 2:
        alone = Unknown("there is nothing to compare it with")
        return [member.hash if member.is_indirect else alone for member in members]
    raised = alarms.value if isinstance(alarms, Known) else ()
    is_corrupt = any(alarm.type is AlarmType.CORRUPT for alarm in raised)
    digests = await digests_of(sources, effort, writes_are_refused=is_corrupt)
    silent = Unknown("it does not answer")
    return [digests.get(each.name, each.hash if each.is_indirect else silent) for each in members]
