"""Observes the members as `status` does, and adds the further questions of `doctor`.

Those run beside the common ones, so that a member that hangs is not waited for twice.
"""

import asyncio
from collections.abc import Sequence
from copy import replace
from datetime import UTC, datetime
from functools import partial

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.etcd.transport.tls_context import system_authorities
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.answers import Alarm, AlarmType, MemberEntry
from etcdpilot.model.etcd.comparison import ALONE, Digest, Effort
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import (
    NOT_ASKED,
    ClusterEvidence,
    MemberEvidence,
)
from etcdpilot.model.reports.handshakes import HandshakeOutcome
from etcdpilot.model.spec.cluster_spec import Roster
from etcdpilot.model.state.member_state import Port, majority
from etcdpilot.model.state.observation import EtcdObservation, OfFormerCluster
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members import silent_members
from etcdpilot.observing.members.client_path_probes import addresses_of
from etcdpilot.observing.members.digests import AnsweringMember, OfferPage, digests_of
from etcdpilot.observing.members.entrance_probes import client_endpoint, owners_of
from etcdpilot.observing.members.external_endpoints import names_of
from etcdpilot.observing.members.inquiry import Inquirer
from etcdpilot.observing.members.member_pages import with_pages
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
from etcdpilot.observing.members.raft_roles import (
    THOROUGH_BYTES,
    learners_in_outage,
    with_raft_roles,
)
from etcdpilot.observing.members.signs import with_own_signs, with_status
from etcdpilot.observing.probes.handshake import HandshakeTarget, shake_hands
from etcdpilot.observing.probes.http_pages import context_of
from etcdpilot.observing.probes.ports import accepts_connections, unverifying_context

# How members are reached, by the URLs that messages show: some are behind a tunnel.
EndpointsByUrl = dict[str, Endpoint]
NEAR_SECONDS = 0.05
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
    offer: OfferPage | None = None,
) -> ClusterEvidence:
    """Collect the evidence for `doctor` from every endpoint, and every other listed member.

    It asks again after a change of scheme, during an election, and with more time if all were slow.
    Without a roster, members are called as they call themselves. `effort` is for comparing data,
    and `offer` gets the keys that this reads.
    """
    prober = partial(MemberProber, connection, roster, effort, offer)
    listening = await connection.listening()  # tells how far they are
    if connection.distance > NEAR_SECONDS:  # or this process was busy with its imports
        await connection.listening(only=tuple(listening))
    within = time_to_answer(connection, ANSWER_SECONDS)
    # While a cluster changes between http and https, a member may use either.
    maybe_plain = connection.maybe_plain & listening
    changing = {name for name in maybe_plain if connection.endpoints[name].secure}
    await redetect_schemes(connection, changing, within)
    evidence = await prober(within).evidence()
    if roster is not None:
        with_tls = unexpectedly_using_tls(evidence, connection)
        if await redetect_schemes(connection, with_tls, within):
            evidence = await prober(within).evidence()
    for _ in range(ELECTION_LOOKS):
        if is_electing(evidence.members):
            evidence = await prober(within).evidence()
    unexplained = (member for member in evidence.members if not says_no_leader(member))
    if isinstance(evidence.entries, Unknown) and any(map(answers_late, unexplained)):
        # No member has given its list in time. This machine may be overloaded.
        await log_in_patiently(connection, evidence.members)
        return await prober(scaled(LONGEST_SECONDS)).evidence()
    return evidence


async def log_in_patiently(
    connection: ClusterConnection, members: Sequence[MemberEvidence]
) -> None:
    """Log in once with a long timeout, at a member that has a leader, if we have a user.

    Busy members are slow to check a password, and slower with each login that was given up.
    """
    if not connection.user:
        return
    for member in members:
        endpoint = connection.endpoints.get(member.name)
        if endpoint and isinstance(member.metrics, Known) and member.metrics.value.has_leader:
            await outcome(read_a_key(connection.client().at(endpoint), scaled(PASSWORD_SECONDS)))
            return


def is_electing(members: Sequence[MemberEvidence]) -> bool:
    """Tell whether no voter reads, although a majority runs and is connected."""
    voters = [member for member in members if member.is_voter]
    pages = [voter.metrics.value for voter in voters if isinstance(voter.metrics, Known)]
    awake = {metrics.member_id for metrics in pages}
    largest_group = 0
    for metrics in pages:
        peers = sum(is_connected and peer in awake for peer, is_connected in metrics.connected)
        largest_group = max(largest_group, peers + 1)
    has_majority = largest_group >= majority(len(voters))
    return has_majority and not any(voter.signs.proves_quorum for voter in voters)


def unexpectedly_using_tls(evidence: ClusterEvidence, connection: ClusterConnection) -> set[str]:
    """Return the names of the members that were asked over http, but use TLS."""
    outcomes = {each.name: each.handshake.outcome for each in evidence.members if each.handshake}
    return {
        name for name in connection.endpoints if outcomes.get(name) is HandshakeOutcome.SPEAKS_TLS
    }


def says_no_leader(member: MemberEvidence) -> bool:
    """Tell whether the member's metrics say that it has no leader, so that no login can succeed."""
    return isinstance(member.metrics, Known) and member.metrics.value.has_leader is False


def hangs(member: MemberEvidence) -> bool:
    """Tell whether the member's client port accepts connections, without a TLS error."""
    handshake = member.handshake
    return member.signs.client_port.accepts and (handshake is None or handshake.outcome in HANGING)


def answers_late(member: MemberEvidence) -> bool:
    """Tell whether a member that hangs has shown signs of life, so that more time may help.

    A port that has stayed mute through its second chance needs no third.
    """
    has_spoken = member.signs.client_port is not Port.HANGS or isinstance(member.metrics, Known)
    return hangs(member) and has_spoken


class MemberProber:
    """Asks all members once, and collects their answers. `within`: the seconds for an answer."""

    def __init__(
        self,
        connection: ClusterConnection,
        roster: Roster | None,
        effort: Effort,
        offer: OfferPage | None,
        within: float,
    ) -> None:
        """Keep the settings, prepare TLS for the HTTP pages, and note when the questions begin."""
        self.connection, self.roster, self.effort, self.within = connection, roster, effort, within
        self.offer, self.context = offer, context_of(connection)
        self.began = datetime.now(UTC)

    async def evidence(self) -> ClusterEvidence:
        """Ask the endpoints, then the other members that they list, then about the silent ones."""
        observed, given = await self.ask_endpoints()
        is_patience_spent = self.within > scaled(DECIDING_SECONDS - ANSWER_SECONDS)
        mute = [member for member in given if is_patience_spent and has_said_nothing(member)]
        endpoints = self.connection.endpoints
        knocked = await asyncio.gather(
            *(with_knock(member, endpoints[member.name]) for member in mute)
        )
        with silent_members.without_waiting_again(knocked):
            return await self.follow_up(observed, given)

    async def follow_up(
        self, observed: EtcdObservation, given: Sequence[MemberEvidence]
    ) -> ClusterEvidence:
        """Complete the first answers to the evidence of the cluster.

        It matches them with the member list, asks the members that were no endpoints, probes the
        silent ones, and fetches the hashes and each member's own list.
        """
        connection, roster, within = self.connection, self.roster, self.within
        entries = observed.members
        alarms = observed.unread_alarms or Known(observed.alarms)
        entrances = await silent_members.entrances_among(given, entries, connection, roster)
        shared = {entrance.url for entrance in entrances if entrance.is_shared}
        members: Sequence[MemberEvidence] = [member for member in given if member.url not in shared]
        endpoints = {
            member.url: connection.endpoints[member.name]
            for member in members
            if not isinstance(member.status, OfFormerCluster)
        }
        if isinstance(entries, Unknown) and roster is None:
            members, entries = await silent_members.without_quorum(members, entries, connection)
        if isinstance(entries, Known):
            members = matched_with_entries(members, entries.value, roster)
            members, further_endpoints = await self.with_other_members(members, shared)
            endpoints |= further_endpoints
        members = await silent_members.with_sightings(members, entrances, connection, within)
        members = await asyncio.gather(
            *(with_handshake(member, endpoints, connection) for member in members)
        )
        members = with_late_answers(await self.with_second_chances(members, endpoints))
        if isinstance(entries, Known):
            entries, members = await self.with_true_roles(entries.value, members, endpoints)
        members = [with_own_signs(member) for member in members]

        now = datetime.now(UTC)
        endpoint_of = partial(own_endpoint, endpoints=endpoints)
        silent = [member for member in members if member.signs.answer is None]
        ids = {as_hex(member.entry.id) for member in members if member.entry}
        without_login = within - (scaled(LOGIN_SECONDS) if connection.user else 0)
        inquirer = Inquirer(connection, roster, endpoint_of, without_login)
        listing = (own_list(member, endpoint_of(member), connection) for member in members)
        trying = (
            addresses_of(each, endpoint_of(each), self.context, within, ids) for each in members
        )
        members, hashes, lists, addresses = await asyncio.gather(
            inquirer.explain(silent, members),
            hashes_of(connection.client(), members, endpoints, self.effort, alarms, self.offer),
            asyncio.gather(*listing),
            asyncio.gather(*trying),
        )
        members = await silent_members.with_peer_listeners(members, endpoints, connection)
        completed = []
        for member, digest, listed, tried in zip(members, hashes, lists, addresses, strict=True):
            member = silent_members.with_connections(member, endpoint_of(member))
            completed.append(replace(member, hash=digest, listed=listed, addresses=tried))
        return ClusterEvidence(
            name=roster.cluster if roster else cluster_id_of(completed),
            now=now,
            asked_at=self.began,
            members=tuple(completed),
            entries=entries,
            alarms=alarms,
            entrances=entrances,
            returned=observed.returned,
        )

    async def with_true_roles(
        self,
        entries: Sequence[MemberEntry],
        members: Sequence[MemberEvidence],
        endpoints: EndpointsByUrl,
    ) -> tuple[Known[tuple[MemberEntry, ...]], list[MemberEvidence]]:
        """Return the member list and the members, each with the role that raft gives it."""
        for member_id in learners_in_outage(members):
            self.connection.raft_roles.is_hidden.setdefault(member_id, True)
        answers = []
        for member in members:
            endpoint = own_endpoint(member, endpoints)
            if endpoint and isinstance(member.status, Known):
                answers.append((endpoint, member.status.value))
        entries = await with_raft_roles(entries, answers, self.connection, THOROUGH_BYTES)
        by_id = {entry.id: entry for entry in entries}
        return Known(entries), [
            replace(each, entry=by_id[each.entry.id]) if each.entry else each for each in members
        ]

    async def ask_endpoints(self) -> tuple[EtcdObservation, list[MemberEvidence]]:
        """Ask each given endpoint for its status and its HTTP pages, such as /metrics.

        Those that do not listen are asked too: the errors of the calls tell why.
        """
        endpoints, within = self.connection.endpoints, self.within
        unasked = [MemberEvidence(name, str(endpoint)) for name, endpoint in endpoints.items()]
        fetching = (
            with_pages(each, endpoints[each.name], self.context, within) for each in unasked
        )
        observed, with_their_pages = await asyncio.gather(
            ask_all(self.connection, frozenset(endpoints), within), asyncio.gather(*fetching)
        )
        members = []
        for (name, status), member in zip(observed.statuses, with_their_pages, strict=True):
            if isinstance(status, OfFormerCluster):  # its pages say nothing about this cluster
                members.append(MemberEvidence(name, member.url, status=status))
            else:
                members.append(with_status(member, status))
        return observed, members

    async def ask_member(
        self, member: MemberEvidence, endpoint: Endpoint, within: float
    ) -> MemberEvidence:
        """Ask one member at this endpoint for its status and HTTP pages, and add them to it."""
        status, member = await asyncio.gather(
            status_at(endpoint, member.name, self.connection, within),
            with_pages(member, endpoint, self.context, within),
        )
        return with_status(replace(member, url=str(endpoint)), status)

    async def with_other_members(
        self, members: Sequence[MemberEvidence], shared: set[str]
    ) -> tuple[list[MemberEvidence], EndpointsByUrl]:
        """Ask the listed members that were not among the endpoints, at their own client URLs.

        Return all members, and the new endpoints. URLs that are `shared` are not used. If all
        endpoints use https, so do these requests: another program could answer http there, and
        would get the password.
        """
        secure = all(each.secure for each in self.connection.endpoints.values())
        endpoints: EndpointsByUrl = {}

        async def ask_if_new(member: MemberEvidence) -> MemberEvidence:
            """Ask this member at its client URL, unless it was asked or has none of its own."""
            was_asked = member.status is not NOT_ASKED
            if member.entry is None or was_asked or member.url in ("", *shared):
                return member
            try:
                endpoint = await client_endpoint(member.entry)
            except SpecError as error:
                return replace(member, status=Unknown(f"{error.what} {error.why}"))
            endpoint = replace(endpoint, secure=endpoint.secure or secure)
            endpoints[str(endpoint)] = endpoint
            return await self.ask_member(member, endpoint, self.within)

        return await asyncio.gather(*map(ask_if_new, members)), endpoints

    async def with_second_chances(
        self, members: Sequence[MemberEvidence], endpoints: EndpointsByUrl
    ) -> list[MemberEvidence]:
        """Ask the members that may only be slow once more, with more time, and return all members.

        For a port that has not even answered a handshake, the seconds of the first try count.
        """
        slow = slow_members(members)

        async def ask_if_slow(member: MemberEvidence) -> MemberEvidence:
            """Ask this member again if it is among the slow ones, and enough time is left."""
            if member.name not in slow or member.url not in endpoints:
                return member
            is_mute = member.handshake and member.handshake.outcome is HandshakeOutcome.TIMEOUT
            seconds = scaled(DECIDING_SECONDS) - (self.within if is_mute else 0)
            if seconds < scaled(ANSWER_SECONDS):
                return member
            return await self.ask_member(member, endpoints[member.url], seconds)

        return await asyncio.gather(*map(ask_if_slow, members))


def has_said_nothing(member: MemberEvidence) -> bool:
    """Tell whether the requests for the member's status and for its metrics have both timed out."""
    answers = (member.status, member.metrics)
    return all(isinstance(each, Unknown) and each.kind is NoAnswer.HANGING for each in answers)


async def with_knock(member: MemberEvidence, endpoint: Endpoint) -> MemberEvidence:
    """Open a TCP connection to a silent member, and add whether its client port accepts it."""
    accepted = await accepts_connections(endpoint)
    port = {True: Port.HANGS, False: Port.REFUSES, None: Port.NO_CONNECTION}[accepted]
    return replace(member, signs=replace(member.signs, client_port=port))


async def own_list(
    member: MemberEvidence, endpoint: Endpoint | None, connection: ClusterConnection
) -> Known[tuple[MemberEntry, ...]] | Unknown:
    """Ask a member that answers for its own copy of the member list."""
    if endpoint is None or not member.answers:
        return NOT_ASKED
    pinned = connection.client().at(endpoint)
    within = time_to_answer(connection, DECIDING_SECONDS)
    answer = await outcome(pinned.cluster.list(linearizable=False, timeout=within))
    return Known(answer.value.members) if isinstance(answer, Known) else answer


def own_endpoint(member: MemberEvidence, endpoints: EndpointsByUrl) -> Endpoint | None:
    """Return the endpoint that leads to just this member, or None if there is none."""
    return None if member.is_indirect else endpoints.get(member.url)


async def with_handshake(
    member: MemberEvidence, endpoints: EndpointsByUrl, connection: ClusterConnection
) -> MemberEvidence:
    """Probe the client port of a member that gave no answer, and add how a TLS handshake ends.

    That shows whether it is closed, speaks another scheme, or rejects a certificate.
    """
    endpoint = endpoints.get(
        member.url
    )  # None if its URL cannot be used from here, such as unix://…
    if member.answers or member.denied:
        return member
    accepted = await accepts_connections(endpoint) if endpoint else None
    port = Port.HANGS if accepted else Port.NO_CONNECTION  # `with_own_signs` refines it
    member = replace(member, signs=replace(member.signs, client_port=port))
    if endpoint is None or accepted is None:
        return member
    if not accepted:
        return replace(member, status=Unknown(NoAnswer.REFUSED.value, kind=NoAnswer.REFUSED))
    own = connection.credentials and connection.credentials.at(endpoint)
    trusted = (own.ca if own else b"") or system_authorities() or b""
    target = HandshakeTarget(str(replace(endpoint, behind="")), trusted, server_name=endpoint.name)
    try:
        handshake = await shake_hands(target, within=scaled(ANSWER_SECONDS))
    except SpecError:
        return member
    if handshake.outcome is HandshakeOutcome.CLIENT_MISSING and own and own.certificate:
        # This handshake showed none. The calls before did, but may only have timed out.
        if member.no_answer is not NoAnswer.TLS_FAILED:
            showing = unverifying_context(own)
            handshake = await shake_hands(target, within=scaled(DECIDING_SECONDS), context=showing)
        if handshake.outcome is HandshakeOutcome.CLIENT_MISSING:
            handshake = replace(handshake, outcome=HandshakeOutcome.CLIENT_OF_ANOTHER_AUTHORITY)
    return replace(member, handshake=handshake)


def slow_members(members: Sequence[MemberEvidence]) -> frozenset[str]:
    """Return the names of the members that are asked again with more time.

    These are members that hang: one that is called dead by mistake may be replaced. If a majority
    answers, they are also voters that answer no read, because an election may be under way. Members
    that are reached only indirectly are left out.
    """
    slow = {member.name for member in members if hangs(member) and not member.denied}
    voters = [member for member in members if member.is_voter]
    answering = [member for member in voters if member.answers]
    if len(answering) >= majority(len(voters)):
        slow |= {member.name for member in answering if isinstance(member.read, Unknown)}
    return frozenset(slow - {member.name for member in members if member.is_indirect})


def matched_with_entries(
    members: Sequence[MemberEvidence], entries: tuple[MemberEntry, ...], roster: Roster | None
) -> list[MemberEvidence]:
    """Match each asked endpoint with its entry in the member list, and add the unasked members.

    The ID decides, or else the name or address, at which a member of another cluster may answer.
    The members are sorted by name. Endpoints that belong to no member come last.
    """
    names = {entry.id: roster.name_of(entry) for entry in entries} if roster else names_of(entries)
    by_id: dict[int, MemberEvidence] = {}
    others = []
    for member in sorted(members, key=lambda each: not each.answers):
        entry = entry_of(member, entries, roster)
        if entry is None or entry.id in by_id:
            others.append(member)
        else:
            by_id[entry.id] = replace(member, name=names[entry.id], entry=entry)
    for entry in entries:
        if entry.id not in by_id:
            url = entry.client_urls[0] if entry.client_urls else ""
            by_id[entry.id] = MemberEvidence(names[entry.id], url, entry)
    return [*sorted(by_id.values(), key=lambda member: member.name), *others]


def with_late_answers(members: Sequence[MemberEvidence]) -> list[MemberEvidence]:
    """Match the endpoints that have answered only at their second chance with their entries.

    A member that is just starting has not published its URL, so only its ID tells whose it is.
    """
    late: dict[int, MemberEvidence] = {}
    silent_ids = {member.entry.id for member in members if member.entry and not member.answers}
    for member in members:
        status = member.status.value if isinstance(member.status, Known) else None
        if member.entry is None and status and status.member_id in silent_ids:
            late.setdefault(status.member_id, member)
    matched = []
    for member in members:
        if member.entry and member.entry.id in late:
            matched.append(replace(late[member.entry.id], name=member.name, entry=member.entry))
        elif all(member is not each for each in late.values()):
            matched.append(member)
    return matched


def entry_of(
    member: MemberEvidence, entries: tuple[MemberEntry, ...], roster: Roster | None
) -> MemberEntry | None:
    """Find the member list entry for an asked endpoint: by member ID, then by URL or roster name.

    Without a roster, a silent one is also found by the ID in its metrics, or by its address.
    """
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
    by_id = [entry for entry in entries if as_hex(entry.id) == own]
    return next(iter(by_id or owners_of(Endpoint.parse(member.url), entries)), None)


def cluster_id_of(members: Sequence[MemberEvidence]) -> str:
    """Return the hex cluster ID from the first status, or the words "The cluster" without one."""
    statuses = (member.status.value for member in members if isinstance(member.status, Known))
    return next((as_hex(status.cluster_id) for status in statuses), "The cluster")


async def hashes_of(
    client: CoreClient,
    members: Sequence[MemberEvidence],
    endpoints: EndpointsByUrl,
    effort: Effort,
    alarms: Known[tuple[Alarm, ...]] | Unknown,
    offer: OfferPage | None = None,
) -> list[Known[Digest] | Unknown]:
    """Return the hash of each member's keys, in order, at a revision that all of them have.

    It is Unknown for a member that does not answer, and if fewer than two answer directly. Members
    that are reached only indirectly keep the hash that they have.
    """
    sources = {
        member.name: AnsweringMember(
            client.at(endpoints[member.url]),
            member.status.value,
            offer=offer if isinstance(member.read, Known) else None,
        )
        for member in members
        if isinstance(member.status, Known) and not member.is_indirect
    }
    if len(sources) < 2:
        return [member.hash if member.is_indirect else ALONE for member in members]
    raised = alarms.value if isinstance(alarms, Known) else ()
    is_corrupt = any(alarm.type is AlarmType.CORRUPT for alarm in raised)
    digests = await digests_of(sources, effort, writes_are_refused=is_corrupt)
    silent = Unknown("it does not answer")
    hashes = []
    for member in members:
        without_digest = member.hash if member.is_indirect else silent
        hashes.append(digests.get(member.name, without_digest))
    return hashes
