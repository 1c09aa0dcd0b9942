"""Asks etcd for the member list and alarms, and each member for its status and a read."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import replace
from typing import TYPE_CHECKING

from etcdpilot.etcd.cluster_connection import CONNECT_SECONDS, ClusterConnection
from etcdpilot.etcd.dialer import opening_seconds
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.errors import Denied, EtcdError
from etcdpilot.etcd.probe_deadlines import scaled
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import Alarm, MemberEntry, MemberList, MemberStatus
from etcdpilot.model.etcd.versions import PATTERN as RELEASE
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.member_refs import earlier, retired
from etcdpilot.model.spec.cluster import Roster, RosterEntry
from etcdpilot.model.state.member_state import DoesNotRead, Inquiry, Port, Signs, Standing
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.state.observation import EtcdObservation, HostObservation, LoginRefused
from etcdpilot.model.state.old_chart import OLD
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.state.returned import BEFORE, OfFormerCluster
from etcdpilot.model.unreachable import NoAnswer

if TYPE_CHECKING:  # with gRPC
    from etcdpilot.etcd.client import CoreClient
    from etcdpilot.model.state.entrances import Entrance

# `status` must answer within a second. A command that changes the cluster waits longer, because it
# must not take a slow member for one that is down. Distant members get more time: connecting, the
# handshakes and a linearizable read need several round trips.
ANSWER_SECONDS, DECIDING_SECONDS = 0.7, 3.0
CROSSINGS, LONGEST_SECONDS = 8, 6.0
LOGIN_SECONDS = 2.0  # etcd makes checking a password slow on purpose
NO_PERMISSION = "permission denied"
NO_USER = "user name is empty"
UNKNOWN_USER = "user name not found"  # that of a certificate
SILENT = Unknown(NoAnswer.SILENT.value, kind=NoAnswer.SILENT)
HIDDEN_BY_PROXY = Unknown("a gRPC proxy answers with a list of its own")


async def ask(connection: ClusterConnection, patience: float = ANSWER_SECONDS) -> EtcdObservation:
    """The member list, the alarms and the status of every member. Takes up to a second for near
    members, even if some are down."""
    # If none listens, this machine may have been suspended. A second try is quick, because
    # connections to stopped members are refused at once.
    listening = await connection.listening() or await connection.listening(patience)
    if not listening:
        return EtcdObservation(
            Unknown("no member accepts connections"),
            tuple((name, SILENT) for name in connection.endpoints),
        )
    # Members that had much time to find a leader, and found none, get little time now.
    patience = min(patience, ANSWER_SECONDS) if connection.without_quorum else patience
    within = time_to_answer(connection, patience)
    if connection.user:
        # All calls wait for one login, which takes all its time if a member uses the other scheme.
        await redetect_schemes(
            connection, connection.maybe_plain & listening, scaled(CONNECT_SECONDS)
        )
        # The same if it first tries missing pods, because a forward is slow to fail.
        if opening_seconds() and not connection.accepted_password:
            connection.prefer(max(listening))
    await redetect_schemes(connection, connection.changed_scheme & listening, within)
    observed = await ask_all(connection, listening, within)
    if patience >= DECIDING_SECONDS or connection.without_quorum:
        connection.without_quorum = not any(
            isinstance(status, Known) for _, status in observed.statuses
        )
    # A member that uses the other scheme answers with an error at once. One that hangs is not
    # asked again.
    other_scheme = {
        name
        for name, status in observed.statuses
        if name in listening and may_use_other_scheme(name, status, connection)
    }
    if await redetect_schemes(connection, other_scheme, within):
        return await ask_all(connection, listening, within)
    return observed


async def ask_only(connection: ClusterConnection, names: tuple[str, ...]) -> EtcdObservation:
    """The status of some members, without the member list and alarms: waits call this repeatedly.

    A member without a leader is not asked for a read, because etcd would take half a second to
    answer.
    """
    places = (place for name in names for place in (name, earlier(name)))
    known = tuple(place for place in places if place in connection.endpoints)
    listening = await connection.listening(only=known) if known else frozenset[str]()
    within = time_to_answer(connection, ANSWER_SECONDS)
    await redetect_schemes(connection, connection.changed_scheme & listening, within)
    statuses = await statuses_of(connection, known, listening, within, once_it_follows=True)
    other_scheme = {
        name
        for name, each in statuses
        if name in listening and may_use_other_scheme(name, each, connection)
    }
    if await redetect_schemes(connection, other_scheme, within):
        statuses = await statuses_of(connection, known, listening, within, once_it_follows=True)
    return EtcdObservation(Unknown("it was not asked"), statuses)


async def reconsider_avoided(connection: ClusterConnection) -> None:
    """If no recorded member listens, use avoided ones that answer with this cluster's ID. They may
    have joined after the state directory was written, for example from another copy of it."""
    avoided = connection.avoided
    recorded = tuple(connection.endpoints.keys() - avoided)
    if avoided and recorded and not await connection.listening(only=recorded):
        await ask_only(connection, tuple(avoided))


def time_to_answer(connection: ClusterConnection, patience: float) -> float:
    """Distant members get more time, and those that have to check a password first."""
    login = LOGIN_SECONDS if connection.user else 0.0
    longest = scaled(LONGEST_SECONDS) + opening_seconds()
    return min(scaled(patience + login) + CROSSINGS * connection.distance, longest)


async def redetect_schemes(connection: ClusterConnection, names: Set[str], within: float) -> bool:
    """Whether the scheme of one of these members was corrected."""
    return any(await asyncio.gather(*(connection.redetect_scheme(name, within) for name in names)))


def may_use_other_scheme(
    name: str, status: Known[MemberStatus] | Unknown, connection: ClusterConnection
) -> bool:
    """A member that is known to change its scheme is always asked: on a busy machine its error may
    come too late."""
    if isinstance(status, OfFormerCluster):
        return False
    return isinstance(status, Unknown) and (
        status.kind is not NoAnswer.HANGING or name in connection.maybe_plain
    )


async def ask_all(
    connection: ClusterConnection, listening: frozenset[str], within: float
) -> EtcdObservation:
    avoided = connection.avoided
    members, raised, statuses = await asyncio.gather(
        member_list(connection, within),
        alarms(connection, within),
        statuses_of(connection, tuple(connection.endpoints), listening, within),
    )
    answering = [name for name, status in statuses if isinstance(status, Known)]
    was_missed = bool(answering) and isinstance(members, Unknown)
    if was_missed:  # the time went to endpoints that do not answer
        connection.prefer(answering[0])
    if was_missed or connection.avoided != avoided:  # the wrong members may have been asked
        members, raised = await asyncio.gather(
            member_list(connection, within), alarms(connection, within)
        )
    return EtcdObservation(members, statuses, raised)


Hosts = tuple[tuple[str, Known[HostObservation] | Unknown], ...]
Statuses = tuple[tuple[str, Known[MemberStatus] | Unknown], ...]


async def statuses_of(
    connection: ClusterConnection,
    names: tuple[str, ...],
    listening: frozenset[str],
    within: float,
    *,
    once_it_follows: bool = False,
) -> Statuses:
    async def of(name: str) -> Known[MemberStatus] | Unknown:
        if name not in listening:
            return SILENT
        # A login at the old cluster would replace the token that this cluster knows.
        apart = connection.user and name in connection.avoided
        if apart and (
            former := await former_cluster_at(connection.endpoints[name], connection, within)
        ):
            return former
        return await (status_then_read if once_it_follows else status)(connection, name, within)

    found = await asyncio.gather(*(of(name) for name in names))
    return tuple(zip(names, found, strict=True))


async def member_list(
    connection: ClusterConnection, within: float
) -> Known[tuple[MemberEntry, ...]] | Unknown:
    """The list that a majority confirms; without a quorum, the list of any member.

    Both requests are sent at once, because without a quorum the first one takes all the time.
    """
    agreed, remembered = await asyncio.gather(
        *(listed(connection, within, linearizable=each) for each in (True, False))
    )
    return agreed if isinstance(agreed, Known) else remembered


async def listed(
    connection: ClusterConnection, within: float, *, linearizable: bool
) -> Known[tuple[MemberEntry, ...]] | Unknown:
    try:
        answer = await connection.client().cluster.list(linearizable=linearizable, timeout=within)
    except ClusterFailed as error:
        return unanswered(error)
    if as_hex(answer.header.cluster_id) in connection.former_ids:
        return Unknown(f"only members {BEFORE} answer")
    return entries_in(answer)


def entries_in(answer: MemberList) -> Known[tuple[MemberEntry, ...]] | Unknown:
    if not answer.header.cluster_id and not any(each.id for each in answer.members):
        return HIDDEN_BY_PROXY
    # A new member returns an empty list until it has a quorum for the first time.
    return Known(answer.members) if answer.members else Unknown("it has not had a quorum yet")


async def alarms(connection: ClusterConnection, within: float) -> tuple[Alarm, ...]:
    try:
        return await connection.client().maintenance.alarms(timeout=within)
    except ClusterFailed:
        return ()


async def status(
    connection: ClusterConnection, name: str, within: float
) -> Known[MemberStatus] | Unknown:
    """The status of a member. Unknown if it does not answer a linearizable read, except for a
    learner."""
    pinned = connection.client().at(connection.endpoints[name])
    try:
        answer, read = await asyncio.gather(
            own_status(pinned, within),
            read_a_key(pinned, within),
            return_exceptions=True,
        )
        if isinstance(answer, Denied) and isinstance(read, bool):
            return denial(cause_of(answer), connection)
        if isinstance(answer, BaseException):
            raise answer
        if former := note_cluster(connection, name, answer):
            return former
        if isinstance(read, ClusterFailed) and not answer.is_learner:
            return unread(answer, read)
        if isinstance(read, BaseException) and not answer.is_learner:
            raise read
        return (read is False and without_password(connection)) or Known(answer)
    except ClusterFailed as error:
        return unanswered(error)


async def status_then_read(
    connection: ClusterConnection, name: str, within: float
) -> Known[MemberStatus] | Unknown:
    """Like `status`, but without a read if the member has no leader."""
    pinned = connection.client().at(connection.endpoints[name])
    try:
        answer = await own_status(pinned, within)
    except Denied:
        return await status(connection, name, within)
    except ClusterFailed as error:
        return unanswered(error)
    if former := note_cluster(connection, name, answer):
        return former
    if answer.is_learner:
        return Known(answer)
    if not answer.leader:
        return without_leader(answer)
    try:
        has_user = await read_a_key(pinned, within)
    except ClusterFailed as error:
        return unread(answer, error)
    return (not has_user and without_password(connection)) or Known(answer)


def wants_user(message: str) -> bool:
    return NO_USER in message or UNKNOWN_USER in message


def denial(cause: str, connection: ClusterConnection) -> Unknown:
    """`cause`: etcd's message. Other refusals, such as of an old token, pass by themselves."""
    if connection.if_refused and "authentication failed" in cause:
        return LoginRefused("it refuses the password of root", connection.if_refused)
    if connection.if_refused and wants_user(cause) and not connection.user:
        return LoginRefused("it wants the password of root", connection.if_refused)
    return Unknown(cause, kind=NoAnswer.PERMISSION_DENIED if NO_PERMISSION in cause else None)


def require_login(statuses: Iterable[tuple[str, Known[MemberStatus] | Unknown]]) -> None:
    """ClusterFailed if a member refuses the login: waiting or starting it would not help."""
    for name, each in statuses:
        if isinstance(each, LoginRefused):
            raise ClusterFailed(f"{name} runs, but {each.why}.", remedy=each.remedy)


def note_cluster(
    connection: ClusterConnection, name: str, answer: MemberStatus
) -> OfFormerCluster | None:
    """Keep the client away from this member for as long as it has a former cluster ID."""
    former = of_former_cluster(answer, connection)
    connection.avoid(name, avoided=former is not None)
    return former


def of_former_cluster(
    answer: MemberStatus, connection: ClusterConnection
) -> OfFormerCluster | None:
    cluster_id = as_hex(answer.cluster_id)
    if cluster_id not in connection.former_ids:
        return None
    why = f"it runs with the data {BEFORE} (old cluster ID {cluster_id})"
    return OfFormerCluster(why, cluster_id=cluster_id, has_leader=bool(answer.leader))


async def former_cluster_at(
    endpoint: Endpoint, connection: ClusterConnection, within: float | None = None
) -> OfFormerCluster | None:
    """None unless the etcd there answers with a former cluster ID. It is asked with a client of its
    own, because the two clusters do not accept each other's tokens."""
    own = ClusterConnection(
        {"": endpoint}, connection.credentials, user=connection.user, password=connection.password
    )
    try:
        if not await own.listening():
            return None
        within = within or time_to_answer(own, ANSWER_SECONDS)
        return of_former_cluster(await own_status(own.client().at(endpoint), within), connection)
    except ClusterFailed:
        return None
    finally:
        await own.close()


async def read_a_key(pinned: CoreClient, within: float) -> bool:
    """A linearizable read; ClusterFailed without an answer. etcd looks at permissions only after
    the members have agreed, so a refusal proves that they did. False if it wants a user."""
    try:
        await pinned.kv.get("etcdpilot", timeout=within)
    except Denied as error:
        return not wants_user(error.text)
    return True


def without_password(connection: ClusterConnection) -> Unknown | None:
    """For a member that wants a user for reads. Some releases tell their status to everybody."""
    is_missing = connection.lacks_password and not connection.user
    return denial(NO_USER, connection) if is_missing else None


async def own_status(pinned: CoreClient, within: float) -> MemberStatus:
    """What a member says of itself. ClusterFailed where that names a version that is none: all
    others must still be operated, and this one removed."""
    answer = await pinned.maintenance.status(timeout=within)
    for text in (
        answer.version or "without a version",
        answer.storage_version,
        answer.downgrade_target,
    ):
        if text and not RELEASE.fullmatch(text):
            raise ClusterFailed(
                "Its answer makes no sense.",
                why=f"its answer makes no sense: it says that it is etcd {text}",
            )
    return answer


def unread(answer: MemberStatus, read: ClusterFailed) -> Unknown:
    if not answer.leader:
        return without_leader(answer)
    return DoesNotRead(f"it runs, but reads fail: {cause_of(read)}", answer=answer)


def without_leader(answer: MemberStatus) -> DoesNotRead:
    return DoesNotRead(NoAnswer.NO_LEADER.value, kind=NoAnswer.NO_LEADER, answer=answer)


def unanswered(error: ClusterFailed) -> Unknown:
    failures = error.failures if isinstance(error, EtcdError) else ()
    last = failures[-1] if failures else None
    kind = (last.kind or (NoAnswer.TLS_FAILED if last.tls else None)) if last else None
    return Unknown(cause_of(error), error.advice, kind)


def cause_of(error: ClusterFailed) -> str:
    """In one line, without the endpoint, because the member is already named next to it."""
    if isinstance(error, EtcdError) and error.failures:
        return error.failures[-1].cause
    return error.why or error.what


def patience_with(recorded: RecordedState) -> float:
    """For commands that change the cluster. Before it has formed, no member can be slow."""
    return DECIDING_SECONDS if recorded.formed else ANSWER_SECONDS


def membership(
    roster: Roster,
    observed: EtcdObservation,
    recorded: RecordedState,
    inquiry: Inquiry | None = None,
) -> Membership:
    """The members by their names in the cluster file. Without an `inquiry`, it is not known why
    silent members are silent."""
    entries = known_members(roster, observed, recorded)
    inquiry = inquiry or first_inquiry(roster, observed, recorded)
    is_listed = isinstance(observed.members, Known)
    states = {
        name: state_of(entry, observed if is_listed else None) for name, entry in entries.items()
    }
    voting = (name for name in observed.refusing if states.get(name) is MemberState.DOWN)
    states |= dict.fromkeys(voting, MemberState.VOTING)
    # A member that answers when nobody gives the list may belong to another cluster.
    trusted = is_listed or not inquiry.is_listed
    standings = {
        name: each if trusted or each is not Standing.WORKING else Standing.UNSEEN
        for name, each in inquiry.standings.items()
        if name in states
    }
    return replace(
        Membership.from_states(states),
        standings=tuple(standings.items()),
        is_proven=trusted and inquiry.proves_quorum,
        is_listed=inquiry.is_listed,
    )


def first_inquiry(
    roster: Roster,
    observed: EtcdObservation,
    recorded: RecordedState,
    hosts: Hosts = (),
    entrances: tuple[Entrance, ...] = (),
) -> Inquiry:
    """What the answers and the hosts say, without further questions."""
    processes = {name: host.value.runs for name, host in hosts if isinstance(host, Known)}
    # The pods of a chart that is being taken over are not among the hosts that were observed.
    for each in roster.former:
        if each.name.startswith(OLD) and each.client_urls[0].rpartition(":")[0].endswith(".svc"):
            processes.pop(each.name, None)
    # Of a member that has started since the cluster was found, there is no address to ask at yet.
    late = {each.name for each in roster.entries if not each.client_urls}
    entries = {
        name: replace(entry, client_urls=()) if name in late else entry
        for name, entry in known_members(roster, observed, recorded).items()
    }
    signs = first_signs(entries, observed, entrances)
    return Inquiry(
        {name: replace(each, has_process=processes.get(name)) for name, each in signs.items()},
        entrances,
    )


def known_members(
    roster: Roster, observed: EtcdObservation, recorded: RecordedState
) -> dict[str, MemberEntry]:
    """By name. If no member gives the list, those that were found or recorded before."""
    if isinstance(observed.members, Known):
        return {roster.name_of(each): each for each in observed.members.value}
    found = [(each.name, each.id) for each in roster.entries if each.id]
    by_name = {each.name: each for each in (*roster.former, *roster.entries)}
    remembered = {}
    for name, member_id in found or (recorded.member_ids if recorded.formed else ()):
        entry = by_name.get(name) or RosterEntry(name, (), ())
        remembered[called(roster, name, member_id)] = MemberEntry(
            int(member_id, 16), name, entry.peer_urls, entry.client_urls, entry.is_learner
        )
    return remembered


def first_signs(
    entries: Mapping[str, MemberEntry], observed: EtcdObservation, entrances: Sequence[Entrance]
) -> dict[str, Signs]:
    """What the answers say of each member. They are found by ID, because another member may answer
    at its address."""
    answers = {
        each.status.member_id: Signs(answer=each.status, reads=each.reads, is_indirect=True)
        for entrance in entrances
        for each in entrance.sightings
    }
    for status in own_answers(observed):
        if isinstance(status, Known):
            answers[status.value.member_id] = Signs(answer=status.value, reads=True)
        elif isinstance(status, DoesNotRead) and status.answer is not None:
            answers[status.answer.member_id] = Signs(answer=status.answer)

    def of(name: str, entry: MemberEntry) -> Signs:
        if entry.id in answers:
            return replace(answers[entry.id], is_voter=not entry.is_learner)
        status = observed.status(name)
        kind = status.kind if isinstance(status, Unknown) else None
        is_taken = kind is NoAnswer.OTHER_PROGRAM or isinstance(
            status, Known | DoesNotRead | OfFormerCluster
        )
        return Signs(
            is_voter=not entry.is_learner,
            never_started=not entry.client_urls and isinstance(observed.members, Known),
            reads=name in observed.refusing,
            refuses_login=name in observed.refusing,
            refuses_tls=kind is NoAnswer.TLS_FAILED,
            client_port=Port.TAKEN if is_taken else Port.NOT_ASKED,
        )

    return {name: of(name, entry) for name, entry in entries.items()}


def own_answers(observed: EtcdObservation) -> list[Known[MemberStatus] | Unknown]:
    """Without those of endpoints that are called by their URL: they are the address of no member,
    and another one may answer there next time."""
    return [status for name, status in observed.statuses if "://" not in name]


def called(roster: Roster, name: str, member_id: str) -> str:
    """The name of a recorded member, as `Roster.name_of` returns it: a member that is being
    replaced has another name than its replacement."""
    replaced = any(entry.name == name and entry.retire == member_id for entry in roster.entries)
    return retired(name) if replaced else name


def state_of(entry: MemberEntry, observed: EtcdObservation | None) -> MemberState:
    """Found by its ID, because another member may answer at its address."""
    answers = observed is not None and any(
        isinstance(status, Known) and status.value.member_id == entry.id
        for status in own_answers(observed)
    )
    if entry.is_learner:
        return MemberState.LEARNING if answers else MemberState.ADDED
    return MemberState.VOTING if answers else MemberState.DOWN
