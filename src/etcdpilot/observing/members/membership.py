"""Names the members of one observation as the roster does, and counts them. It does no I/O."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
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
    from etcdpilot.model.state.entrances import Entrance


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
    seen = inquiry.standings
    standings = {
        name: seen[name] if trusted or seen[name] is not Standing.WORKING else Standing.UNSEEN
        for name in states
        if name in seen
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
    hosts: signs.Hosts = (),
    entrances: tuple[Entrance, ...] = (),
) -> Inquiry:
    """What the answers and the hosts say, without further questions."""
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
    urls = (url for each in (entry, named) if each for url in each.client_urls)
    url = next(urls, "")
    # Of a member that has started since the cluster was found, there is no address to ask at yet.
    if entry and named and not named.client_urls:
        entry = replace(entry, client_urls=())
    return MemberEvidence(name, url, entry)


def with_answers(
    member: MemberEvidence, observed: EtcdObservation, entrances: Sequence[Entrance]
) -> MemberEvidence:
    """Find its answers by its ID, because another member may answer at its address."""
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
    sightings = {each.status.member_id: each for way in entrances for each in way.sightings}
    if member_id in sightings:
        return signs.with_sighting(member, sightings[member_id])
    member = signs.with_status(member, observed.status(member.name))
    # Plans must not count on a denial that may come from another cluster.
    return member if member.name in observed.refusing else replace(member, denied=None)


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


def own_answers(observed: EtcdObservation) -> list[Known[MemberStatus] | Unknown]:
    """Without those of endpoints that are called by their URL: they are the address of no member,
    and another one may answer there next time."""
    return [status for name, status in observed.statuses if "://" not in name]


def called(roster: Roster, name: str, member_id: str) -> str:
    """The name of a recorded member, as `Roster.name_of` returns it: a member that is being
    replaced has another name than its replacement."""
    entry = roster.entry(plain_name(name))
    if entry is None or not entry.retire:
        return name
    return retired(entry.name) if entry.retire == member_id else entry.name


def state_of(entry: MemberEntry, observed: EtcdObservation | None) -> MemberState:
    """Found by its ID, because another member may answer at its address."""
    answers = observed is not None and any(
        isinstance(status, Known) and status.value.member_id == entry.id
        for status in own_answers(observed)
    )
    if entry.is_learner:
        return MemberState.LEARNING if answers else MemberState.ADDED
    return MemberState.VOTING if answers else MemberState.DOWN
