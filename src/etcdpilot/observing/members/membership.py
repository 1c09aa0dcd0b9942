"""Names the members of one observation as the roster does, and counts them. It does no I/O."""

from __future__ import annotations

from collections.abc import Sequence
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.model.etcd.answers import MemberEntry, MemberStatus
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.member_refs import plain_name, retired
from etcdpilot.model.reports.evidence import Inquiry, MemberEvidence
from etcdpilot.model.spec.cluster import Roster, RosterEntry
from etcdpilot.model.state.member_state import DoesNotRead, Standing
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.state.observation import EtcdObservation
from etcdpilot.model.state.old_chart import OLD
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.observing.members import signs

if TYPE_CHECKING:
    from etcdpilot.model.state.entrances import Entrance, Sighting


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
    hosts: signs.Hosts = (),
    entrances: tuple[Entrance, ...] = (),
) -> Inquiry:
    """Describe each member by the answers and host observations at hand, without further probes."""
    entries = known_members(roster, observed, recorded)
    is_listed = isinstance(observed.members, Known)
    members = []
    for name in dict.fromkeys((*roster.names, *entries)):
        member = unasked_member(name, entries.get(name), roster.entry(name))
        member = with_answers(member, observed, entrances)
        members.append(signs.with_own_signs(member, is_listed=is_listed))
    # The pods of a chart that is being taken over are not among the hosts that were observed.
    of_chart = {
        each.name
        for each in roster.former
        if each.name.startswith(OLD) and each.client_urls[0].rpartition(":")[0].endswith(".svc")
    }
    own_hosts = tuple((name, host) for name, host in hosts if name not in of_chart)
    return Inquiry(signs.with_processes(members, own_hosts), entrances)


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
            return signs.with_status(member, status)
    sightings: dict[int, Sighting] = {}
    for entrance in entrances:
        sightings |= {sighting.status.member_id: sighting for sighting in entrance.sightings}
    if member_id in sightings:
        return signs.with_sighting(member, sightings[member_id])
    member = signs.with_status(member, observed.status(member.name))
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
