"""Asks etcd for the member list and alarms, and each member for its status and a read."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Set
from copy import replace
from functools import partial
from typing import TYPE_CHECKING

from etcdpilot.etcd.call_errors import Denied, EtcdError
from etcdpilot.etcd.cluster_connection import CONNECT_SECONDS, ClusterConnection
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.dialer import opening_seconds
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.answers import Alarm, MemberEntry, MemberList, MemberStatus
from etcdpilot.model.etcd.versions import PATTERN as RELEASE
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.member_refs import earlier
from etcdpilot.model.state.member_state import Denial, DoesNotRead
from etcdpilot.model.state.observation import (
    BEFORE_RESTORE,
    EtcdObservation,
    LoginRefused,
    OfFormerCluster,
)
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members.raft_roles import QUICK_BYTES, THOROUGH_BYTES, with_raft_roles

if TYPE_CHECKING:  # with gRPC
    from etcdpilot.etcd.core_client import CoreClient


# `status` must answer within a second. A command that changes the cluster waits longer, because it
# must not take a slow member for one that is down. Distant members get more time: connecting, the
# handshakes and a linearizable read need several round trips.
ANSWER_SECONDS, DECIDING_SECONDS = 0.7, 3.0
CROSSINGS, LONGEST_SECONDS = 8, 6.0
ELECTION_LOOKS = 2  # further ones, of 3 s or more. With the timeout of k3s, an election takes 10 s
LOGIN_SECONDS = 2.0  # etcd makes checking a password slow on purpose
OF_ETCD = "etcdserver: "
NO_PERMISSION = "permission denied"
NO_USER = "user name is empty"
UNKNOWN_USER = "user name not found"  # that of a certificate
SILENT = Unknown(NoAnswer.SILENT.value, kind=NoAnswer.SILENT)
WITHOUT_QUORUM = (NoAnswer.SILENT, NoAnswer.REFUSED, NoAnswer.HANGING, NoAnswer.NO_LEADER)
USER_MISSING = Unknown("This cluster has users, and no user was given.")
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
    most_bytes = THOROUGH_BYTES if patience >= DECIDING_SECONDS else QUICK_BYTES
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
        connection.without_quorum = not observed.answers
    if await corrects_schemes(connection, observed.statuses, listening, within):
        observed = await ask_all(connection, listening, within)
    if isinstance(observed.members, Unknown):
        return observed
    statuses = dict(observed.answers)
    for name, status in observed.statuses:
        if isinstance(status, DoesNotRead) and status.answer:
            statuses[name] = status.answer
    answers = [
        (at, statuses[name]) for name, at in connection.endpoints.items() if name in statuses
    ]
    entries = await with_raft_roles(observed.members.value, answers, connection, most_bytes)
    return replace(observed, members=Known(entries))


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
    if await corrects_schemes(connection, statuses, listening, within):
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


async def corrects_schemes(
    connection: ClusterConnection, statuses: Statuses, listening: Set[str], within: float
) -> bool:
    """A member that uses the other scheme answers with an error at once. One that hangs is asked
    again only if it is known to change its scheme: on a busy machine its error may come late."""
    suspects = {
        name
        for name, status in statuses
        if isinstance(status, Unknown) and not isinstance(status, OfFormerCluster)
        if status.kind is not NoAnswer.HANGING or name in connection.maybe_plain
        if not isinstance(status, DoesNotRead)
    }
    return await redetect_schemes(connection, suspects & listening, within)


async def ask_all(
    connection: ClusterConnection, listening: frozenset[str], within: float
) -> EtcdObservation:
    """Ask for the member list, the alarms and the status of the `listening` members, at once."""
    avoided = connection.avoided
    asking = asyncio.ensure_future(
        statuses_of(connection, tuple(connection.endpoints), listening, within)
    )
    members, raised, statuses = await asyncio.gather(
        member_list(connection, within, asking),
        unless_in_vain(partial(alarms, connection, within), asking, may_have_quorum),
        asking,
    )
    answering = [name for name, status in statuses if isinstance(status, Known)]
    was_missed = bool(answering) and isinstance(members, Unknown)
    if was_missed:  # the time went to endpoints that do not answer
        connection.prefer(answering[0])
    if was_missed or connection.avoided != avoided:  # the wrong members may have been asked
        members, raised = await asyncio.gather(
            member_list(connection, within, asking), alarms(connection, within)
        )
    if isinstance(raised, Unknown):
        return EtcdObservation(members, statuses, unread_alarms=raised)
    return EtcdObservation(members, statuses, raised.value)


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
        if once_it_follows:
            return await status_then_read(connection, name, within)
        return await status_at(connection.endpoints[name], name, connection, within)

    found = await asyncio.gather(*(of(name) for name in names))
    return tuple(zip(names, found, strict=True))


async def unless_in_vain[Value](
    request: Callable[[], Awaitable[Known[Value] | Unknown]],
    asking: Awaitable[Statuses],
    may_answer: Callable[[Known[MemberStatus] | Unknown], bool],
) -> Known[Value] | Unknown:
    """A request tries one endpoint after the other until its time is up. Stop waiting for it once
    the statuses show that no member may answer it."""
    task = asyncio.ensure_future(request())
    try:
        statuses = [each for _, each in await asking]
        if task.done() or any(map(may_answer, statuses)):
            return await task
        failures = (each for each in statuses if isinstance(each, Unknown))
        first = max(failures, key=lambda each: isinstance(each, DoesNotRead), default=SILENT)
        return Unknown(first.why, first.remedy, first.kind)
    finally:
        task.cancel()


def may_have_quorum(status: Known[MemberStatus] | Unknown) -> bool:
    return isinstance(status, Known) or status.kind not in WITHOUT_QUORUM


def is_awake(status: Known[MemberStatus] | Unknown) -> bool:
    return isinstance(status, DoesNotRead) or may_have_quorum(status)


def has_logged_in(status: Known[MemberStatus] | Unknown) -> bool:
    return isinstance(status, Known | DoesNotRead | Denial)


async def member_list(
    connection: ClusterConnection, within: float, asking: Awaitable[Statuses]
) -> Known[tuple[MemberEntry, ...]] | Unknown:
    """The list that a majority confirms; without a quorum, the list of any member."""
    may_list = has_logged_in if connection.user else is_awake
    agreed, remembered = await asyncio.gather(
        unless_in_vain(
            partial(listed, connection, within, linearizable=True),
            asking,
            lambda status: may_list(status) and may_have_quorum(status),
        ),
        unless_in_vain(partial(listed, connection, within, linearizable=False), asking, may_list),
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
        return Unknown(f"only members {BEFORE_RESTORE} answer")
    return entries_in(answer)


def entries_in(answer: MemberList) -> Known[tuple[MemberEntry, ...]] | Unknown:
    if not answer.header.cluster_id and not any(each.id for each in answer.members):
        return HIDDEN_BY_PROXY
    # A new member returns an empty list until it has a quorum for the first time.
    return Known(answer.members) if answer.members else Unknown("it has not had a quorum yet")


async def alarms(
    connection: ClusterConnection, within: float
) -> Known[tuple[Alarm, ...]] | Unknown:
    return await outcome(connection.client().maintenance.alarms(timeout=within))


async def outcome[Value](call: Awaitable[Value]) -> Known[Value] | Unknown:
    """Return the answer to a call, or why there is none."""
    try:
        return Known(await call)
    except ClusterFailed as error:
        return unanswered(error)


async def status_at(
    endpoint: Endpoint, name: str, connection: ClusterConnection, within: float
) -> Known[MemberStatus] | Unknown:
    """Ask a member for its status and a linearizable read. It is Known only if both are answered,
    except for a learner."""
    pinned = connection.client().at(endpoint)

    async def status_or_denial() -> Known[MemberStatus] | Unknown:
        try:
            return Known(await own_status(pinned, within))
        except Denied as error:
            return denial(cause_of(error), connection, Unknown(error.what, error.advice))
        except ClusterFailed as error:
            return unanswered(error)

    status, read = await asyncio.gather(status_or_denial(), outcome(read_a_key(pinned, within)))
    if isinstance(status, Denial) and isinstance(read, Unknown):
        return DoesNotRead(status.why, status.remedy, denial=status)
    if isinstance(status, Unknown):
        return status
    return note_cluster(connection, name, status.value) or with_read(status.value, read, connection)


async def status_then_read(
    connection: ClusterConnection, name: str, within: float
) -> Known[MemberStatus] | Unknown:
    """Like `status_at`, but without a read if the member has no leader."""
    pinned = connection.client().at(connection.endpoints[name])
    try:
        answer = await own_status(pinned, within)
    except Denied:
        return await status_at(connection.endpoints[name], name, connection, within)
    except ClusterFailed as error:
        return unanswered(error)
    if former := note_cluster(connection, name, answer):
        return former
    if answer.is_learner:
        return Known(answer)
    if not answer.leader:
        return without_leader(answer)
    return with_read(answer, await outcome(read_a_key(pinned, within)), connection)


def wants_user(message: str) -> bool:
    return NO_USER in message or UNKNOWN_USER in message


def denial(cause: str, connection: ClusterConnection, explanation: Unknown | None = None) -> Denial:
    """Parse etcd's message. Other refusals, such as of an old token, pass by themselves."""
    remedy = connection.if_refused
    if remedy and "authentication failed" in cause:
        return LoginRefused("it refuses the password of root", remedy, explanation=explanation)
    if remedy and wants_user(cause) and not connection.user:
        return LoginRefused("it wants the password of root", remedy, explanation=explanation)
    kind = NoAnswer.PERMISSION_DENIED if NO_PERMISSION in cause else None
    return Denial(cause, kind=kind, explanation=explanation)


def require_login(statuses: Iterable[tuple[str, Known[MemberStatus] | Unknown]]) -> None:
    """ClusterFailed if a member refuses the login: waiting or starting it would not help."""
    for name, each in statuses:
        if isinstance(each, LoginRefused):
            raise ClusterFailed(f"{name} runs, but {each.why}.", remedy=each.remedy)


def note_cluster(
    connection: ClusterConnection, name: str, answer: MemberStatus
) -> OfFormerCluster | None:
    """Keep the client away from this member for as long as it has a former cluster ID."""
    connection.cluster_ids[name] = as_hex(answer.cluster_id)
    former = of_former_cluster(answer, connection)
    connection.avoid(name, avoided=former is not None)
    return former


def of_former_cluster(
    answer: MemberStatus, connection: ClusterConnection
) -> OfFormerCluster | None:
    cluster_id = as_hex(answer.cluster_id)
    if cluster_id not in connection.former_ids:
        return None
    why = f"it runs with the data {BEFORE_RESTORE} (old cluster ID {cluster_id})"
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
    the members have agreed, so its refusal proves that they did. That of a load balancer in front
    of it proves nothing. False if etcd wants a user."""
    try:
        await pinned.kv.get("etcdpilot", timeout=within)
    except Denied as error:
        if OF_ETCD not in error.text:
            raise
        return not wants_user(error.text)
    return True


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


def with_read(
    answer: MemberStatus, read: Known[bool] | Unknown, connection: ClusterConnection
) -> Known[MemberStatus] | Unknown:
    """Return the status, or what the read beside it has shown to be wrong."""
    # Some releases tell their status to everybody, and want a user only for reads.
    if read == Known(False) and connection.lacks_password and not connection.user:
        return denial(NO_USER, connection, USER_MISSING)
    if isinstance(read, Known) or answer.is_learner:
        return Known(answer)
    if not answer.leader:
        return without_leader(answer)
    return DoesNotRead(f"it runs, but reads fail: {read.why}", answer=answer)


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
