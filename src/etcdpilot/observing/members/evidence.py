"""Observes the members as `status` does, and adds the further questions of `doctor`.

Those run beside the common ones, so that a member that hangs is not waited for twice.
"""

from __future__ import annotations

import asyncio
import ssl
import time
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial

from etcdpilot.etcd.authorities import system_authorities
from etcdpilot.etcd.client import CoreClient
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.http_session import HttpResponse, HttpSession
from etcdpilot.etcd.probe_deadlines import scaled
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.answers import Alarm, AlarmType, MemberEntry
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
from etcdpilot.model.state.member_state import Port, majority
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.model.state.returned import OfFormerCluster
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members import silent_members
from etcdpilot.observing.members.client_paths import addresses_of, http_apis
from etcdpilot.observing.members.digests import AnsweringMember, digests_of
from etcdpilot.observing.members.entrances import client_endpoint, owners_of
from etcdpilot.observing.members.external import names_of
from etcdpilot.observing.members.inquiry import Inquirer
from etcdpilot.observing.members.member_status import (
    ANSWER_SECONDS,
    DECIDING_SECONDS,
    ELECTION_LOOKS,
    LOGIN_SECONDS,
    LONGEST_SECONDS,
    ask_all,
    outcome,
    read_a_key,
    redetect_schemes,
    status_at,
    time_to_answer,
)
from etcdpilot.observing.members.signs import with_own_signs, with_status
from etcdpilot.observing.probes.handshake import HandshakeTarget, shake_hands
from etcdpilot.observing.probes.metrics import ahead_by, read_arguments, read_metrics
from etcdpilot.observing.probes.pages import context_of, page, page_in, read_page
from etcdpilot.observing.probes.ports import accepts_connections, unverifying_context
from etcdpilot.rendering.process_options import command_line_options

# How members are reached, by the URLs that messages show: some are behind a tunnel.
Ways = dict[str, Endpoint]
NEAR_SECONDS = 0.05
CATCH_UP_SECONDS = 1.0
PASSWORD_SECONDS = 20.0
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
    if connection.distance > NEAR_SECONDS:  # or this process was busy with its imports
        await connection.listening(only=tuple(listening))
    within = time_to_answer(connection, ANSWER_SECONDS)
    # While a cluster changes between http and https, a member may use either.
    changing = {x for x in connection.maybe_plain & listening if connection.endpoints[x].secure}
    await redetect_schemes(connection, changing, within)
    found = await MemberProber(connection, roster, effort, within).evidence()
    if roster is not None and await redetect_schemes(
        connection, with_tls(found, connection), within
    ):
        found = await MemberProber(connection, roster, effort, within).evidence()
    for _ in range(ELECTION_LOOKS):
        if is_electing(found.members):
            found = await MemberProber(connection, roster, effort, within).evidence()
    unexplained = (each for each in found.members if not says_no_leader(each))
    if isinstance(found.entries, Unknown) and any(map(answers_late, unexplained)):
        # No member has given its list in time. This machine may be overloaded.
        await log_in_patiently(connection, found.members)
        return await MemberProber(connection, roster, effort, scaled(LONGEST_SECONDS)).evidence()
    return found


async def log_in_patiently(
    connection: ClusterConnection, members: Sequence[MemberEvidence]
) -> None:
    """Log in once, at a member that has a leader. Busy members are slow to check a password, and
    slower with each login that was given up."""
    for each in members if connection.user else ():
        way = connection.endpoints.get(each.name)
        if way and isinstance(each.metrics, Known) and each.metrics.value.has_leader:
            await outcome(read_a_key(connection.client().at(way), scaled(PASSWORD_SECONDS)))
            return


def is_electing(members: Sequence[MemberEvidence]) -> bool:
    """Tell whether no voter reads, although a majority runs and is connected."""
    voters = [each for each in members if each.is_voter]
    pages = [each.metrics.value for each in voters if isinstance(each.metrics, Known)]
    awake = {each.member_id for each in pages}
    linked = (sum(is_on and x in awake for x, is_on in each.connected) + 1 for each in pages)
    has_majority = max(linked, default=0) >= majority(len(voters))
    return has_majority and not any(each.signs.proves_quorum for each in voters)


def with_tls(found: ClusterEvidence, connection: ClusterConnection) -> set[str]:
    """Members that were asked over http, but use TLS."""
    met = {each.name: each.handshake.outcome for each in found.members if each.handshake}
    return {name for name in connection.endpoints if met.get(name) is HandshakeOutcome.SPEAKS_TLS}


def says_no_leader(member: MemberEvidence) -> bool:
    """Then nobody can log in there, however long they wait."""
    return isinstance(member.metrics, Known) and member.metrics.value.has_leader is False


def hangs(member: MemberEvidence) -> bool:
    met = member.handshake
    return member.signs.client_port.accepts and (met is None or met.outcome in HANGING)


def answers_late(member: MemberEvidence) -> bool:
    """A port that has stayed mute through its second chance needs no third."""
    has_spoken = member.signs.client_port is not Port.HANGS or isinstance(member.metrics, Known)
    return hangs(member) and has_spoken


class MemberProber:
    """Asks all members once. `within`: the seconds for an answer."""

    def __init__(
        self, connection: ClusterConnection, roster: Roster | None, effort: Effort, within: float
    ) -> None:
        self.connection, self.roster, self.effort, self.within = connection, roster, effort, within
        self.context = context_of(connection)
        self.began = datetime.now(UTC)

    async def evidence(self) -> ClusterEvidence:
        """Ask the endpoints, then the other members that they list, then about the silent ones."""
        observed, given = await self.ask_endpoints()
        is_patience_spent = self.within > scaled(DECIDING_SECONDS - ANSWER_SECONDS)
        mute = [each for each in given if is_patience_spent and has_said_nothing(each)]
        ways = self.connection.endpoints
        knocked = await asyncio.gather(*(with_knock(x, ways[x.name]) for x in mute))
        with silent_members.without_waiting_again(knocked):
            return await self.follow_up(observed, given)

    async def follow_up(
        self, observed: EtcdObservation, given: Sequence[MemberEvidence]
    ) -> ClusterEvidence:
        connection, roster, within = self.connection, self.roster, self.within
        entries = observed.members
        alarms = observed.unread_alarms or Known(observed.alarms)
        entrances = await silent_members.entrances_among(given, entries, connection, roster)
        shared = {each.url for each in entrances if each.is_shared}
        members: Sequence[MemberEvidence] = [each for each in given if each.url not in shared]
        ways = {
            each.url: connection.endpoints[each.name]
            for each in members
            if not isinstance(each.status, OfFormerCluster)
        }
        if isinstance(entries, Unknown) and roster is None:
            members, entries = await silent_members.without_quorum(members, entries, connection)
        if isinstance(entries, Known):
            members = assigned(members, entries.value, roster)
            members, further_ways = await self.with_other_members(members, shared)
            ways |= further_ways
        members = await silent_members.with_sightings(members, entrances, connection, within)
        members = await asyncio.gather(
            *(with_handshake(each, ways, connection) for each in members)
        )
        members = await self.with_second_chances(members, ways)
        members = [with_own_signs(each) for each in members]

        now = datetime.now(UTC)
        way_of = partial(own_way, ways=ways)
        silent = [each for each in members if each.signs.answer is None]
        ids = {as_hex(each.entry.id) for each in members if each.entry}
        without_login = within - (scaled(LOGIN_SECONDS) if connection.user else 0)
        members, hashes, lists, addresses = await asyncio.gather(
            Inquirer(connection, roster, way_of, without_login).explain(silent, members),
            hashes_of(connection.client(), members, ways, self.effort, alarms),
            asyncio.gather(*(own_list(x, way_of(x), connection) for x in members)),
            asyncio.gather(
                *(addresses_of(x, way_of(x), self.context, within, ids) for x in members)
            ),
        )
        members = await silent_members.with_peer_listeners(members, ways, connection)
        members = [silent_members.with_connections(each, way_of(each)) for each in members]
        return ClusterEvidence(
            name=roster.cluster if roster else cluster_id_of(members),
            now=now,
            asked_at=self.began,
            members=tuple(
                replace(member, hash=hashed, listed=listed, addresses=tried)
                for member, hashed, listed, tried in zip(
                    members, hashes, lists, addresses, strict=True
                )
            ),
            entries=entries,
            alarms=alarms,
            entrances=entrances,
            returned=observed.returned,
        )

    async def ask_endpoints(self) -> tuple[EtcdObservation, list[MemberEvidence]]:
        """Ask all, also those that do not listen: the errors of the calls tell why."""
        ways, within = self.connection.endpoints, self.within
        unasked = [MemberEvidence(name, str(way)) for name, way in ways.items()]
        observed, with_their_pages = await asyncio.gather(
            ask_all(self.connection, frozenset(ways), within),
            asyncio.gather(*(with_pages(x, ways[x.name], self.context, within) for x in unasked)),
        )
        members = []
        for (name, status), member in zip(observed.statuses, with_their_pages, strict=True):
            if isinstance(status, OfFormerCluster):  # its pages say nothing about this cluster
                members.append(MemberEvidence(name, member.url, status=status))
            else:
                members.append(with_status(member, status))
        return observed, members

    async def ask_member(
        self, member: MemberEvidence, way: Endpoint, within: float
    ) -> MemberEvidence:
        status, member = await asyncio.gather(
            status_at(way, member.name, self.connection, within),
            with_pages(member, way, self.context, within),
        )
        return with_status(replace(member, url=str(way)), status)

    async def with_other_members(
        self, members: Sequence[MemberEvidence], shared: set[str]
    ) -> tuple[list[MemberEvidence], Ways]:
        """Ask those that are not among the endpoints, at client URLs that are not `shared`.

        If all endpoints use https, they are asked over https as well: another program could answer
        http there, and would get the password.
        """
        secure = all(endpoint.secure for endpoint in self.connection.endpoints.values())
        ways: Ways = {}

        async def ask_if_new(member: MemberEvidence) -> MemberEvidence:
            was_asked = member.status is not NOT_ASKED
            if member.entry is None or was_asked or member.url in ("", *shared):
                return member
            try:
                way = await client_endpoint(member.entry)
            except SpecError as error:
                return replace(member, status=Unknown(f"{error.what} {error.why}"))
            way = replace(way, secure=way.secure or secure)
            ways[str(way)] = way
            return await self.ask_member(member, way, self.within)

        return await asyncio.gather(*map(ask_if_new, members)), ways

    async def with_second_chances(
        self, members: Sequence[MemberEvidence], ways: Ways
    ) -> list[MemberEvidence]:
        """For a port that has not even answered a handshake, the seconds of the first try count."""
        slow = slow_members(members)

        async def ask_if_slow(member: MemberEvidence) -> MemberEvidence:
            if member.name not in slow or member.url not in ways:
                return member
            is_mute = member.handshake and member.handshake.outcome is HandshakeOutcome.TIMEOUT
            seconds = scaled(DECIDING_SECONDS) - (self.within if is_mute else 0)
            if seconds < scaled(ANSWER_SECONDS):
                return member
            return await self.ask_member(member, ways[member.url], seconds)

        return await asyncio.gather(*map(ask_if_slow, members))


def has_said_nothing(member: MemberEvidence) -> bool:
    answers = (member.status, member.metrics)
    return all(isinstance(each, Unknown) and each.kind is NoAnswer.HANGING for each in answers)


async def with_knock(member: MemberEvidence, way: Endpoint) -> MemberEvidence:
    accepted = await accepts_connections(way)
    port = {True: Port.HANGS, False: Port.REFUSES, None: Port.NO_CONNECTION}[accepted]
    return replace(member, signs=replace(member.signs, client_port=port))


async def own_list(
    member: MemberEvidence, way: Endpoint | None, connection: ClusterConnection
) -> Known[tuple[MemberEntry, ...]] | Unknown:
    """Ask a member that answers for its own copy of the member list."""
    if way is None or not member.answers:
        return NOT_ASKED
    pinned = connection.client().at(way)
    within = time_to_answer(connection, DECIDING_SECONDS)
    answer = await outcome(pinned.cluster.list(linearizable=False, timeout=within))
    return Known(answer.value.members) if isinstance(answer, Known) else answer


def own_way(member: MemberEvidence, ways: Ways) -> Endpoint | None:
    """None if no request can be addressed to this member."""
    return None if member.is_indirect else ways.get(member.url)


async def with_handshake(
    member: MemberEvidence, ways: Ways, connection: ClusterConnection
) -> MemberEvidence:
    """Why a member does not answer: perhaps it speaks another scheme, or its certificate is not
    accepted."""
    way = ways.get(member.url)  # None if its URL cannot be used from here, such as unix://…
    if member.answers or member.denied:
        return member
    accepted = await accepts_connections(way) if way else None
    port = Port.HANGS if accepted else Port.NO_CONNECTION  # `with_own_signs` refines it
    member = replace(member, signs=replace(member.signs, client_port=port))
    if way is None or accepted is None:
        return member
    if not accepted:
        return replace(member, status=Unknown(NoAnswer.REFUSED.value, kind=NoAnswer.REFUSED))
    own = connection.credentials and connection.credentials.at(way)
    trusted = (own.ca if own else b"") or system_authorities() or b""
    target = HandshakeTarget(str(replace(way, behind="")), trusted, server_name=way.name)
    try:
        met = await shake_hands(target, within=scaled(ANSWER_SECONDS))
    except SpecError:
        return member
    if met.outcome is HandshakeOutcome.CLIENT_MISSING and own and own.certificate:
        # This handshake showed none. The calls before did, but may only have timed out.
        if member.no_answer is not NoAnswer.TLS_FAILED:
            showing = unverifying_context(own)
            met = await shake_hands(target, within=scaled(DECIDING_SECONDS), context=showing)
        if met.outcome is HandshakeOutcome.CLIENT_MISSING:
            met = replace(met, outcome=HandshakeOutcome.CLIENT_OF_ANOTHER_AUTHORITY)
    return replace(member, handshake=met)


def slow_members(members: Sequence[MemberEvidence]) -> frozenset[str]:
    """Those that are asked again with more time. This machine or a member may only be slow, and one
    that is called dead by mistake may be replaced; and an election may be under way, if enough
    members answer and none reads."""
    slow = {member.name for member in members if hangs(member) and not member.denied}
    voters = [member for member in members if member.is_voter]
    answering = [member for member in voters if member.answers]
    if len(answering) >= majority(len(voters)):
        slow |= {member.name for member in answering if isinstance(member.read, Unknown)}
    return frozenset(slow - {member.name for member in members if member.is_indirect})


def assigned(
    members: Sequence[MemberEvidence], entries: tuple[MemberEntry, ...], roster: Roster | None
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


def cluster_id_of(members: Sequence[MemberEvidence]) -> str:
    statuses = (each.status.value for each in members if isinstance(each.status, Known))
    return next((as_hex(each.cluster_id) for each in statuses), "The cluster")


async def quota_in_metrics(connection: ClusterConnection, name: str) -> int:
    """Of the database of a member, in bytes. 0 if the member does not show it."""
    endpoint, context = connection.endpoints[name], context_of(connection)
    metrics = await page(endpoint, "/metrics", context, scaled(LONGEST_SECONDS))
    found = read_page(metrics, read_metrics)
    if isinstance(found, Known) and found.value.quota:
        return found.value.quota
    variables = await page(endpoint, "/debug/vars", context, scaled(LONGEST_SECONDS))
    words = read_page(variables, read_arguments)
    options = command_line_options(words.value) if isinstance(words, Known) else {}
    given = options.get("quota-backend-bytes", "")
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


async def with_pages(
    member: MemberEvidence, endpoint: Endpoint, context: ssl.SSLContext | None, within: float
) -> MemberEvidence:
    """Add what it serves over HTTP, which needs neither a login nor a quorum."""
    asked_at = datetime.now(UTC)
    metrics, (variables, apis) = await asyncio.gather(
        page(endpoint, "/metrics", context, within),
        variables_and_apis(endpoint, context, within),
    )
    return replace(
        member,
        metrics=await once_watchers_had_time(read_page(metrics, read_metrics), endpoint, context),
        arguments=read_page(variables, read_arguments),
        clock=read_clock(metrics, asked_at),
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


def read_clock(found: Known[HttpResponse] | Unknown, asked_at: datetime) -> Known[float] | Unknown:
    if isinstance(found, Unknown):
        return found
    try:
        ahead = ahead_by(found.value.date, found.value.seen)
    except ValueError:
        ahead = None
    if ahead is None:
        return Unknown("it does not report its clock")
    took = (found.value.seen - asked_at).total_seconds()
    is_only_late = -took - 1 < ahead < -1  # the answer has aged on its way
    return Unknown("its answer came too late to compare clocks") if is_only_late else Known(ahead)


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
