"""Turns answers into one value for each member, with its signs, names the members as the roster
does, and counts them. It does no I/O."""

from __future__ import annotations

from collections.abc import Sequence
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.etcd.answers import MemberEntry, MemberStatus
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.member_refs import plain_name, retired
from etcdpilot.model.reports.evidence import Inquiry, MemberEvidence, MemberMetrics
from etcdpilot.model.reports.handshakes import NOT_FOR_US, HandshakeOutcome
from etcdpilot.model.spec.cluster_spec import Roster, RosterEntry
from etcdpilot.model.state.member_state import Denial, DoesNotRead, Port, Signs, Standing
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.state.observation import EtcdObservation, HostObservation, OfFormerCluster
from etcdpilot.model.state.old_chart import OLD
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.unreachable import NoAnswer

if TYPE_CHECKING:
    from etcdpilot.model.state.indirect_endpoints import Entrance, Sighting

Hosts = tuple[tuple[str, Known[HostObservation] | Unknown], ...]
NO_READ = Unknown("it answered no linearizable read")


def with_status(member: MemberEvidence, status: Known[MemberStatus] | Unknown) -> MemberEvidence:
    """Add what `status_at` has returned for this member."""
    read: Known[bool] | Unknown
    if isinstance(status, Known):
        read = NO_READ if status.value.is_learner else Known(True)
    else:
        read = Known(True) if isinstance(status, Denial) else status
    if isinstance(status, DoesNotRead):
        status = Known(status.answer) if status.answer else status.denial or status
    denied = (status.explanation or status) if isinstance(status, Denial) else None
    return replace(member, status=status, read=read, denied=denied)


def with_sighting(member: MemberEvidence, sighting: Sighting) -> MemberEvidence:
    """Add what it has answered through a load balancer or a proxy."""
    return replace(
        member,
        status=Known(sighting.status),
        read=Known(True) if sighting.reads else NO_READ,
        signs=Signs(is_indirect=True),
    )


def with_own_signs(member: MemberEvidence, *, is_listed: bool = True) -> MemberEvidence:
    """Add what its answers and its entry say. `is_listed`: the entry is not only a recorded one."""
    entry = member.entry
    answer = None
    if isinstance(member.status, Known) and not member.is_foreign:
        answer = member.status.value
    is_learner = entry.is_learner if entry else answer is not None and answer.is_learner
    refuses_tls = member.no_answer is NoAnswer.TLS_FAILED
    if member.handshake is not None and member.handshake.outcome is not HandshakeOutcome.TIMEOUT:
        refuses_tls = member.handshake.outcome in NOT_FOR_US
    signs = replace(
        member.signs,
        is_voter=not is_learner,
        never_started=is_listed and entry is not None and not (entry.client_urls or answer),
        answer=answer,
        reads=isinstance(member.read, Known) and bool(answer or member.denied),
        refuses_login=member.denied is not None,
        refuses_tls=refuses_tls,
        client_port=client_port(member),
    )
    return replace(member, signs=signs)


def client_port(member: MemberEvidence) -> Port:
    """Tell what the calls and the handshake have met, or else a plain connection."""
    is_other_etcd = member.is_foreign or isinstance(member.status, OfFormerCluster)
    if is_other_etcd or member.no_answer is NoAnswer.OTHER_PROGRAM:
        return Port.TAKEN
    if member.no_answer is NoAnswer.REFUSED:
        return Port.REFUSES
    if member.handshake is None:
        return member.signs.client_port
    # On a busy machine a call can time out before its certificate is refused.
    is_mute = member.handshake.outcome is HandshakeOutcome.TIMEOUT
    return Port.HANGS if is_mute and member.no_answer is NoAnswer.HANGING else Port.RESPONDS


def with_reported_signs(
    member: MemberEvidence, members: Sequence[MemberEvidence], further: Sequence[MemberMetrics] = ()
) -> MemberEvidence:
    """Add what the metrics of all members and `further` ones say, if it gives no status."""
    if member.signs.answer is not None:
        return member
    if member.entry is None:
        has_leader = member.metrics.value.has_leader if isinstance(member.metrics, Known) else None
        return replace(member, signs=replace(member.signs, has_leader=has_leader))
    listed = {as_hex(each.entry.id): each.signs for each in members if each.entry}
    pages = [each.metrics.value for each in members if isinstance(each.metrics, Known)]
    ours = [each for each in (*pages, *further) if not each.member_id or each.member_id in listed]
    signs = with_reports(member.signs, member.entry.id, ours, tuple(listed.values()))
    # Another server has its address: our CA is right for the others, and none is connected to it.
    has_other_ca = member.handshake and member.handshake.outcome is HandshakeOutcome.WRONG_AUTHORITY
    if has_other_ca and not signs.is_connected and any(each.answers for each in members):
        signs = replace(signs, client_port=Port.TAKEN)
    return replace(member, signs=signs)


def with_reports(
    signs: Signs, member_id: int, pages: Sequence[MemberMetrics], others: Sequence[Signs]
) -> Signs:
    """With what its own metrics and those of the other members say of a member that gives no
    status. A member lists no peer that it has never reached."""
    own_id = as_hex(member_id)
    reports = [
        dict(each.connected).get(own_id, False)
        for each in pages
        if each.member_id != own_id and (each.connected or each.has_leader is False)
    ]
    # Only without metrics: a status may name a leader that has just died, while the read beside it
    # has waited for the election.
    reports = reports or [
        True for x in others if x.answer and x.proves_quorum and x.answer.leader == member_id
    ]
    signs = replace(signs, is_connected=any(reports) if reports else None)
    own = next((each for each in pages if each.member_id == own_id), None)
    if own is None:
        return signs
    version = own.version or signs.version
    return replace(signs, has_leader=own.has_leader, version=version, raft_index=own.raft_index)


def with_processes(members: Sequence[MemberEvidence], hosts: Hosts) -> tuple[MemberEvidence, ...]:
    """Add whether their hosts run their processes."""
    runs = {name: host.value.runs for name, host in hosts if isinstance(host, Known)}
    return tuple(
        replace(each, signs=replace(each.signs, has_process=runs.get(each.name)))
        for each in members
    )


# Names the members of one observation as the roster does, and counts them. It does no I/O.


def membership(
    roster: Roster,
    observed: EtcdObservation,
    recorded: RecordedState,
    inquiry: Inquiry | None = None,
) -> Membership:
    """Conclude the state of every member from etcd's answers, by its name in the cluster file.

    Without an `inquiry`, it is not known why silent members are silent.
    """
    entries = known_members(roster, observed, recorded)
    inquiry = inquiry or first_inquiry(roster, observed, recorded)
    is_listed = isinstance(observed.members, Known)
    listed = observed if is_listed else None
    states = {name: state_of(entry, listed) for name, entry in entries.items()}
    for name in observed.refusing:
        if states.get(name) is MemberState.DOWN:  # a refused login proves that it votes
            states[name] = MemberState.VOTING
    # A member that answers when nobody gives the list may belong to another cluster.
    trusted = is_listed or not inquiry.is_listed
    observed_standings = inquiry.standings
    standings = {name: observed_standings[name] for name in states if name in observed_standings}
    if not trusted:
        working = [name for name in standings if standings[name] is Standing.WORKING]
        standings |= dict.fromkeys(working, Standing.UNSEEN)
    serving = [name for name, status in observed.answers.items() if not status.is_learner]
    serving += (member.name for member in inquiry.members if member.signs.may_serve_apart)
    return replace(
        Membership.from_states(states),
        standings=tuple(standings.items()),
        is_proven=trusted and inquiry.proves_quorum,
        is_listed=inquiry.is_listed,
        may_serve=frozenset(map(plain_name, (*serving, *observed.denying))),
    )


def first_inquiry(
    roster: Roster,
    observed: EtcdObservation,
    recorded: RecordedState,
    hosts: Hosts = (),
    entrances: tuple[Entrance, ...] = (),
) -> Inquiry:
    """Describe each member by the answers and host observations at hand, without further probes."""
    entries = known_members(roster, observed, recorded)
    is_listed = isinstance(observed.members, Known)
    members = []
    for name in dict.fromkeys((*roster.names, *entries)):
        member = unasked_member(name, entries.get(name), roster.entry(name))
        member = with_answers(member, observed, entrances)
        members.append(with_own_signs(member, is_listed=is_listed))
    # The pods of a chart that is being taken over are not among the hosts that were observed.
    of_chart = {
        each.name
        for each in roster.former
        if each.name.startswith(OLD) and each.client_urls[0].rpartition(":")[0].endswith(".svc")
    }
    own_hosts = tuple((name, host) for name, host in hosts if name not in of_chart)
    return Inquiry(with_processes(members, own_hosts), entrances)


def unasked_member(
    name: str, entry: MemberEntry | None, named: RosterEntry | None
) -> MemberEvidence:
    """Make the empty evidence of a member, with its client URL from the list or the roster."""
    listed_urls = entry.client_urls if entry else ()
    roster_urls = named.client_urls if named else ()
    url = next(iter((*listed_urls, *roster_urls)), "")
    # Of a member that has started since the cluster was found, there is no address to ask at yet.
    if entry and named and not named.client_urls:
        entry = replace(entry, client_urls=())
    return MemberEvidence(name, url, entry)


def with_answers(
    member: MemberEvidence, observed: EtcdObservation, entrances: Sequence[Entrance]
) -> MemberEvidence:
    """Add to a member the status that it gave, directly or through a balancer or a proxy.

    The status is found by the member's ID, because another member may answer at its address.
    """
    member_id = member.entry.id if member.entry else None
    for status in reversed(own_answers(observed)):
        # A member that was just promoted may still call itself a learner, and counts as working.
        if isinstance(status, Known) and status.value.member_id == member_id:
            return replace(member, status=status, read=Known(True))
        if (
            isinstance(status, DoesNotRead)
            and status.answer
            and status.answer.member_id == member_id
        ):
            return with_status(member, status)
    sightings: dict[int, Sighting] = {}
    for entrance in entrances:
        sightings |= {sighting.status.member_id: sighting for sighting in entrance.sightings}
    if member_id in sightings:
        return with_sighting(member, sightings[member_id])
    member = with_status(member, observed.status(member.name))
    # Plans must not count on a denial that may come from another cluster.
    return member if member.name in observed.refusing else replace(member, denied=None)


def known_members(
    roster: Roster, observed: EtcdObservation, recorded: RecordedState
) -> dict[str, MemberEntry]:
    """Return the member list by name. If no member gave one, rebuild it from roster or records."""
    if isinstance(observed.members, Known):
        return {roster.name_of(each): each for each in observed.members.value}
    ids = [(entry.name, entry.id) for entry in roster.entries if entry.id]
    if not ids and recorded.formed:
        ids = list(recorded.member_ids)
    by_name = {entry.name: entry for entry in (*roster.former, *roster.entries)}
    remembered = {}
    for name, member_id in ids:
        entry = by_name.get(name) or RosterEntry(name, (), ())
        remembered[roster_name(roster, name, member_id)] = MemberEntry(
            int(member_id, 16), name, entry.peer_urls, entry.client_urls, entry.is_learner
        )
    return remembered


def own_answers(observed: EtcdObservation) -> list[Known[MemberStatus] | Unknown]:
    """Return the statuses from the members' own endpoints, without those named only by a URL.

    Such an endpoint is the address of no member, and another member may answer there next time.
    """
    return [status for name, status in observed.statuses if "://" not in name]


def roster_name(roster: Roster, name: str, member_id: str) -> str:
    """Return the name by which the roster calls a recorded member, as `Roster.name_of` would.

    A member that is being replaced has another name than its replacement.
    """
    entry = roster.entry(plain_name(name))
    if entry is None or not entry.retire:
        return name
    return retired(entry.name) if entry.retire == member_id else entry.name


def state_of(entry: MemberEntry, observed: EtcdObservation | None) -> MemberState:
    """Return the state of a listed member, by its role and by whether any status has its ID.

    Its address does not count, because another member may answer there.
    """
    answers = observed is not None and any(
        isinstance(status, Known) and status.value.member_id == entry.id
        for status in own_answers(observed)
    )
    if entry.is_learner:
        return MemberState.LEARNING if answers else MemberState.ADDED
    return MemberState.VOTING if answers else MemberState.DOWN
