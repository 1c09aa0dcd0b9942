"""Matches the member list of an external cluster with its hosts, and classifies each member."""

from collections.abc import Iterator
from typing import NamedTuple

from etcdpilot.diagnosing.cluster_state import counted_members, standing
from etcdpilot.diagnosing.option_edits import installed_as
from etcdpilot.diagnosing.start_faults import FailedMember, failed_members, is_outsider
from etcdpilot.model.repair_picture import Data, HostState, MemberPicture, Seat, ServiceState
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.member_state import Standing


class MatchedMember(NamedTuple):
    name: str
    seat: Seat
    standing: Standing
    installed: InstalledMember | None = None  # if its host was read
    failed: FailedMember | None = None  # if its log and its data were examined
    peer_urls: tuple[str, ...] = ()  # as the others know it

    @property
    def picture(self) -> MemberPicture:
        """Assume that a member whose host was not read can start."""
        service = ServiceState.WORKS if self.standing.works else ServiceState.DOWN
        data = Data.UNUSABLE if self.failed and self.failed.is_spoiled else Data.UNKNOWN
        return MemberPicture(self.name, HostState.UP, service, data, self.seat)


def matched_members(evidence: ClusterEvidence) -> list[MatchedMember]:
    examined, members = failed_members(evidence), []
    listed = counted_members(evidence) or (() if examined else evidence.members)
    for member in listed:
        failed = next((x for x in examined if x.entry and x.entry == member.entry), None)
        seat = Seat.LEARNER if member.entry and member.entry.is_learner else Seat.VOTER
        installed = installed_as(failed.asked if failed else member.name, evidence)
        name = failed.name if failed else member.name
        urls = member.entry.peer_urls if member.entry else ()
        members.append(
            MatchedMember(name, seat, standing(member, evidence), installed, failed, urls)
        )
    for failed in (each for each in examined if each.entry is None):
        is_out = failed.is_supported or is_outsider(failed, evidence) or not may_vote(failed)
        seat, installed = Seat.OUT if is_out else Seat.VOTER, installed_as(failed.asked, evidence)
        members.append(MatchedMember(failed.name, seat, Standing.DOWN, installed, failed))
    return members if listed else [*members, *unread_voters(members)]


def unread_voters(read: list[MatchedMember]) -> Iterator[MatchedMember]:
    """Count the voters that only the files of the others name, if nobody gives a member list.

    The first node of kubeadm names only itself in its options, so those count last.
    """
    voters = [each.failed for each in read if each.failed and each.seat is Seat.VOTER]
    size = max((each.data.voters or len(each.first_peers) for each in voters), default=0)
    named = iter(other_voters(voters).items())
    for number in range(len(voters), size):
        name, urls = next(named, (f"member {number + 1}", ()))
        yield MatchedMember(name, Seat.VOTER, Standing.UNSEEN, peer_urls=urls)


def other_voters(read: list[FailedMember]) -> dict[str, tuple[str, ...]]:
    """Return their peer URLs by name: from the newest data, or else from `initial-cluster`."""
    newest = max(read, key=lambda each: (bool(each.data.stored), each.data.logged), default=None)
    if newest is None:
        return {}
    voters = {x.name or f"{x.id:x}": x.peer_urls for x in newest.data.stored if not x.is_learner}
    pairs = (x.partition("=") for x in newest.asked.options.get("initial-cluster", "").split(","))
    voters = voters or {name.strip(): (url.strip(),) for name, _, url in pairs if url}
    known = {word for each in read for word in (each.name, *each.asked.peer_urls)}
    return {name: urls for name, urls in voters.items() if known.isdisjoint((name, *urls))}


def may_vote(member: FailedMember) -> bool:
    if member.entry is not None:
        return not member.entry.is_learner
    return not any(each.fault is StartFault.REMOVED for each in member.faults)
