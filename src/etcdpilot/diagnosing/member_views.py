"""Makes the one view of each member, for clusters with and without a cluster file.

The two differ only in who says which members there are: our records, or etcd's member list.
"""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.platforms.platform_registry"]

from collections.abc import Iterator, Sequence
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import counted_members, quorum_of
from etcdpilot.diagnosing.faults.start_faults import failed_members, view_of
from etcdpilot.diagnosing.wording.option_edits import installed_as
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.member_refs import plain_name, retired
from etcdpilot.model.repair_picture import Seat
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.member_view import HostAccess, MemberView
from etcdpilot.model.state.member_state import Standing
from etcdpilot.model.state.membership import MemberState
from etcdpilot.platforms.platform_registry import platform_of

if TYPE_CHECKING:
    from etcdpilot.model.plans.plans import PlanningInput


def member_views(
    evidence: ClusterEvidence, inputs: PlanningInput | None = None
) -> tuple[MemberView, ...]:
    """Return a view of each member. With `inputs`, they have the names and seats that plans use."""
    examined = failed_members(evidence)
    if inputs is None:
        members = listed_members(evidence, examined)
    else:
        members = list(recorded_members(evidence, examined, inputs))
    if not examined or quorum_of(evidence).holds:
        return tuple(members)
    return tuple(with_stored_role(member, examined) for member in members)


def with_stored_role(member: MemberView, examined: Sequence[MemberView]) -> MemberView:
    """Correct the seat of a listed voter that raft keeps as a learner, as the members' data shows.

    Beside a quorum, the member list was corrected when it was observed.
    """
    if member.seat is Seat.VOTER and member.data.is_learner_by(each.data for each in examined):
        return replace(member, seat=Seat.LEARNER)
    return member


def listed_members(evidence: ClusterEvidence, examined: Sequence[MemberView]) -> list[MemberView]:
    """List the members of etcd's member list, and those that only a host shows.

    Without a member list, add the voters that only the files of the others name.
    """
    listed = counted_members(evidence)
    if not listed and not examined:
        listed = evidence.members
    members = []
    for member in listed:
        unexamined = view_of(member.name, member, installed_as(member.name, evidence), evidence)
        own = (each for each in examined if each.entry and each.entry == member.entry)
        members.append(next(own, unexamined))
    members += (each for each in examined if each.entry is None)
    return members if listed else [*members, *unread_voters(members)]


def unread_voters(read: list[MemberView]) -> Iterator[MemberView]:
    """Yield the voters whose hosts were not read, and that only the files of the others name.

    The first node of kubeadm names only itself in its options, so options count less than data.
    """
    voters = [each for each in read if each.seat is Seat.VOTER]
    size = max((voter.data.voters or len(voter.first_peers) for voter in voters), default=0)
    named = iter(other_voters(voters).items())
    for number in range(len(voters), size):
        name, urls = next(named, (f"member {number + 1}", ()))
        places = (each.location for each in read)
        if not any(name == place.name or set(urls) & set(place.peer_urls) for place in places):
            yield MemberView(name, Seat.VOTER, Standing.UNSEEN, peer_urls=urls)


def other_voters(read: list[MemberView]) -> dict[str, tuple[str, ...]]:
    """Return the peer URLs, by name, of the voters that are not among the members that were `read`.

    They come from the member list in the newest data, or else from `initial-cluster`.
    """
    newest = max(read, key=lambda each: (bool(each.data.stored), each.data.logged), default=None)
    if newest is None:
        return {}
    stored = (entry for entry in newest.data.stored if not entry.is_learner)
    voters = {entry.name or f"{entry.id:x}": entry.peer_urls for entry in stored}
    if not voters:
        for peer in newest.location.options.get("initial-cluster", "").split(","):
            name, _, url = peer.partition("=")
            if url:
                voters[name.strip()] = (url.strip(),)
    known: set[str] = set()
    for member in read:
        known.update((member.name, *member.location.peer_urls))
    return {name: urls for name, urls in voters.items() if known.isdisjoint((name, *urls))}


def recorded_members(
    evidence: ClusterEvidence, examined: Sequence[MemberView], inputs: PlanningInput
) -> Iterator[MemberView]:
    """Yield the members of the member list and of the cluster file, as a plan sees them.

    Without a quorum, other silent hosts count too: a rebuild must know of every host that may run
    an old member.
    """
    observed, membership = inputs.observed, inputs.observed.membership
    silent = silent_hosts(inputs)
    names = recorded_names(inputs, silent)
    answers = {member.name: member for member in evidence.members}
    on_hosts = {member.name: member for member in examined}
    for name in sorted(names):
        seat = Seat.LEARNER if name in membership.learners else Seat.OUT
        if name in membership.voters or not membership.voters:  # kubeadm may have no recorded list
            seat = Seat.VOTER
        place, standing = observed.host_name(name), membership.standing_of(name)
        entry = inputs.entries.get(name)
        is_read = place in observed.reachable and place not in silent
        yield replace(
            on_hosts.get(place) or MemberView(name, seat, standing),
            name=name,
            seat=seat,
            standing=standing,
            answers=answers.get(name),
            peer_urls=entry.peer_urls if entry else (),
            stays=name in inputs.wanted.names,
            host=HostAccess.READ if is_read else HostAccess.SILENT,
        )
    if not membership.quorum.holds:
        for name in sorted(silent - names):
            yield MemberView(name, Seat.OUT, Standing.DOWN, host=HostAccess.SILENT)


def recorded_names(inputs: PlanningInput, silent: set[str]) -> set[str]:
    """Name the members of the member list and of the cluster file.

    The successor of a moving member counts if it is listed, or once that member has left the list.
    While that member still votes, it also counts if its host is `silent`, or it has joined and was
    removed again.
    """
    wanted, listed = inputs.wanted, inputs.observed.membership
    without_predecessor = {name for name in wanted.names if retired(name) not in listed.names}
    voting = (name for name in wanted.former_names if listed.state_of(name) is MemberState.VOTING)
    moving = wanted.names & set(map(plain_name, voting))
    stalled_successors = moving & (silent | with_removed_data(inputs))
    return {*listed.names, *without_predecessor, *stalled_successors}


def with_removed_data(inputs: PlanningInput) -> set[str]:
    """Name the hosts with the data of a removed member, such as a learner during NOSPACE."""
    listed = {as_hex(entry.id) for entry in inputs.entries.values()}
    return {
        name
        for name, host in inputs.observed.reachable.items()
        if host.data.cluster_id == inputs.recorded.cluster_id
        and host.data.member_id not in ("", *listed)
    }


def silent_hosts(inputs: PlanningInput) -> set[str]:
    """Name the members whose hosts are unreachable, or whose pods no node takes.

    During a rollout, such a pod counts only if its placement is known to be unchanged, because the
    change may be at fault. It always counts if other members run without a quorum.
    """
    observed, hosts = inputs.observed, inputs.observed.reachable
    may_be_change = observed.membership.quorum.holds or not any(
        each.runs for each in hosts.values()
    )
    stranded = [name for name, host in hosts.items() if host.is_stranded]
    rollout = inputs.recorded.rollout
    if rollout and may_be_change:
        keeps_placement = platform_of(inputs.wanted).keeps_placement
        stranded = [x for x in stranded if keeps_placement(rollout.changed.get(x), hosts[x])]
    return {*observed.without_silent_nodes().unreachable, *stranded}
