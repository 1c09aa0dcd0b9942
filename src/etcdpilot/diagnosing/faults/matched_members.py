"""Matches the member list of an external cluster with its hosts."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from etcdpilot.diagnosing.cluster_state import counted_members, standing
from etcdpilot.diagnosing.faults.start_faults import FailedMember, failed_members, is_outsider
from etcdpilot.diagnosing.wording.option_edits import installed_as
from etcdpilot.model.repair_picture import Seat
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.member_state import Standing


class MatchedMember(NamedTuple):
    """Joins a member's entry in the member list with what was read on its host."""

    name: str
    seat: Seat
    standing: Standing
    installed: InstalledMember | None = None  # if its host was read
    failed: FailedMember | None = None  # if its log and its data were examined
    peer_urls: tuple[str, ...] = ()  # as the others know it

    @property
    def is_spoiled(self) -> bool:
        """Tell whether it was examined, and cannot go on with the data that it has."""
        return self.failed is not None and self.failed.is_spoiled


def matched_members(evidence: ClusterEvidence) -> list[MatchedMember]:
    """List all members of an external cluster, each with its host and its examination.

    Members that only a host shows are included. Without a member list, so are the voters that only
    the files of the others name.
    """
    examined = failed_members(evidence)
    listed = counted_members(evidence)
    if not listed and not examined:
        listed = evidence.members
    members = [match_listed(member, examined, evidence) for member in listed]
    members += [match_unlisted(failed, evidence) for failed in examined if failed.entry is None]
    return members if listed else [*members, *unread_voters(members)]


def match_listed(
    member: MemberEvidence, examined: Sequence[FailedMember], evidence: ClusterEvidence
) -> MatchedMember:
    """Join a member of the member list with its host, and with its examination if it has one."""
    failed = next((each for each in examined if each.entry and each.entry == member.entry), None)
    seat = Seat.LEARNER if member.entry and member.entry.is_learner else Seat.VOTER
    installed = installed_as(failed.location if failed else member.name, evidence)
    name = failed.name if failed else member.name
    urls = member.entry.peer_urls if member.entry else ()
    return MatchedMember(name, seat, standing(member, evidence), installed, failed, urls)


def match_unlisted(failed: FailedMember, evidence: ClusterEvidence) -> MatchedMember:
    """Describe a member that no member list has: it is down, and a voter unless known to be out."""
    is_out = failed.is_supported or is_outsider(failed, evidence) or not may_vote(failed)
    seat = Seat.OUT if is_out else Seat.VOTER
    installed = installed_as(failed.location, evidence)
    return MatchedMember(failed.name, seat, Standing.DOWN, installed, failed)


def unread_voters(read: list[MatchedMember]) -> Iterator[MatchedMember]:
    """Yield the voters whose hosts were not read, and that only the files of the others name.

    The first node of kubeadm names only itself in its options, so options count less than data.
    """
    voters = [each.failed for each in read if each.failed and each.seat is Seat.VOTER]
    size = max((voter.data.voters or len(voter.first_peers) for voter in voters), default=0)
    named = iter(other_voters(voters).items())
    for number in range(len(voters), size):
        name, urls = next(named, (f"member {number + 1}", ()))
        places = (each.failed.location for each in read if each.failed)
        if not any(name == place.name or set(urls) & set(place.peer_urls) for place in places):
            yield MatchedMember(name, Seat.VOTER, Standing.UNSEEN, peer_urls=urls)


def other_voters(read: list[FailedMember]) -> dict[str, tuple[str, ...]]:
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


def may_vote(member: FailedMember) -> bool:
    """Tell whether a failed member may be a voter: it is neither a learner nor known as removed."""
    if member.entry is not None:
        return not member.entry.is_learner
    return not any(fault.fault is StartFault.REMOVED for fault in member.faults)
