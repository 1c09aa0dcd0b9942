"""Describes the copies of a cluster's data, and decides whether one has the writes of another.

Every command that starts, fills or gives up a copy, or builds a cluster from one, asks `compare`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import field, replace
from enum import Enum

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Command
from etcdpilot.model.consent import Consent, ShownCopy
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.reports.raft_logs import NO_LOG, RaftLog, Relation, compare_logs
from etcdpilot.model.reports.starts import DataReport, StartQuestion
from etcdpilot.model.state.member_state import majority


class CopyKind(Enum):
    MEMBER = "member"
    RETURNED = "returned member"  # with the data from before a restore or recovery
    BACKUP = "backup"  # also a snapshot that k3s or RKE2 has saved
    RECORDING = "recorded changes"

    @property
    def has_log(self) -> bool:
        return self in (CopyKind.MEMBER, CopyKind.RETURNED)


@dataclass(frozen=True, slots=True)
class DataCopy:
    """One copy of the data, by a member's answers or by files. None and "" mean not known."""

    name: str
    cluster_id: str
    member_id: str = ""
    members: tuple[MemberEntry, ...] = ()
    revision: int | None = None
    keys: int | None = None
    url: str = ""  # empty if only its files were read
    leader: int = 0  # only if it has a quorum
    raft_index: int = 0  # by its own answer
    started: float | None = None  # of its process
    place: StartQuestion | None = None
    stop: Command | None = None
    kind: CopyKind = CopyKind.MEMBER
    log: RaftLog = NO_LOG
    runs: bool = False
    highest_revision: int | None = None  # that a stopped member can reach with its WAL
    is_damaged: bool = False
    has_no_write: bool = False
    is_settled: bool = False  # a restore has kept its writes, or had the consent to give them up
    # What a search for its newest keys has shown, by the name of the copy that was searched.
    samples: Mapping[str, Relation] = field(default_factory=dict)
    lack_its_puts: frozenset[str] = frozenset()  # those that never had the next keys of its WAL
    # The results of `judged`.
    missing_in: frozenset[str] = frozenset()  # the members that lack writes of it
    found_in: frozenset[str] = frozenset()  # the members that have all of them
    fate: Relation = Relation.UNKNOWN  # whether the cluster has its writes once the members run

    @property
    def has_keys(self) -> bool:
        return (self.revision or 0) > 1 if self.keys is None else self.keys > 0

    @property
    def voter_ids(self) -> frozenset[str]:
        return frozenset(as_hex(each.id) for each in self.members if not each.is_learner)

    def with_files(self, data: DataReport) -> DataCopy:
        """Add what the member's data directory shows. Its own answers count first."""
        return replace(
            self,
            cluster_id=self.cluster_id or data.cluster_id,
            member_id=self.member_id or data.member_id,
            members=self.members or data.stored,
            revision=data.revision or self.revision,
            keys=len(data.unapplied_keys) if data.keys == 0 else data.keys,
            log=data.log,
            highest_revision=data.revision and data.revision + max(0, data.log.last - data.applied),
            is_damaged=bool(data.damage),
            has_no_write=data.has_no_write,
        )

    def may_share_lineage(self, other: DataCopy) -> bool:
        """Tell whether the cluster IDs allow it. A restore changes the ID; equal is no proof."""
        return len({self.cluster_id, other.cluster_id} - {""}) < 2


def compare(kept: DataCopy, other: DataCopy) -> Relation:
    """Tell whether `kept` has every acknowledged write of `other`.

    Any evidence of a difference counts. The logs show one that a compaction has hidden from the
    keys. The keys show one between members that were restored from different snapshots, and so
    share a log.
    """
    if other.has_no_write or other.is_settled:
        return Relation.CONTAINS
    if not kept.may_share_lineage(other):
        return Relation.DIFFERS
    by_keys = other.samples.get(kept.name, Relation.UNKNOWN)
    evidence = {by_keys, by_log(kept, other), by_revision(kept, other)}
    if Relation.DIFFERS in evidence:
        return Relation.DIFFERS
    if Relation.CONTAINS in evidence:
        return Relation.CONTAINS
    # A WAL also has the puts that etcd has rejected, so this counts only without other evidence.
    return Relation.DIFFERS if kept.name in other.lack_its_puts else Relation.UNKNOWN


def may_set_aside(copy: DataCopy, serving: Sequence[DataCopy]) -> bool:
    """Tell whether a judged copy may be renamed without a question, while these members serve.

    One that cannot be compared is no loss if it is of their lineage: raft gives them its writes,
    and it stays on its disk.
    """
    is_of_lineage = any(each.cluster_id == copy.cluster_id for each in serving if each.leader)
    return copy.fate is Relation.CONTAINS or (copy.fate is Relation.UNKNOWN and is_of_lineage)


def not_compared(name: str) -> str:
    return (
        f"Any data of {name} could not be compared with that of the other members. Keep it until you have "
        "checked that they have your keys."
    )


def by_log(kept: DataCopy, other: DataCopy) -> Relation:
    """Compare the logs. Two running members are read at different times: either may seem behind."""
    if kept.runs and other.runs and not kept.leader and kept.log.last < other.log.committed:
        return Relation.UNKNOWN
    return compare_logs(kept.log, other.log)


def by_revision(kept: DataCopy, other: DataCopy) -> Relation:
    """Compare a copy without a log. That it has a lower revision does not prove the same writes."""
    if (kept.kind.has_log and other.kind.has_log) or not (kept.revision and other.revision):
        return Relation.UNKNOWN
    return Relation.DIFFERS if other.revision > kept.revision else Relation.UNKNOWN


def judged(copies: Sequence[DataCopy]) -> tuple[DataCopy, ...]:
    """Decide for the copy of each member whether the cluster has its writes."""
    serving = [each for each in copies if each.leader]
    if serving:
        return tuple(beside_quorum(each, serving) for each in copies)
    return tuple(before_election(each, copies) for each in copies)


def with_relations(copy: DataCopy, others: Sequence[DataCopy]) -> DataCopy:
    relations = {each.name: compare(each, copy) for each in others if each is not copy}
    return replace(
        copy,
        missing_in=frozenset(x for x, each in relations.items() if each is Relation.DIFFERS),
        found_in=frozenset(x for x, each in relations.items() if each is Relation.CONTAINS),
    )


def beside_quorum(copy: DataCopy, serving: Sequence[DataCopy]) -> DataCopy:
    copy = with_relations(copy, serving)
    if copy.found_in or copy.leader:
        return replace(copy, fate=Relation.CONTAINS)
    return replace(copy, fate=Relation.DIFFERS if copy.missing_in else Relation.UNKNOWN)


def before_election(copy: DataCopy, copies: Sequence[DataCopy]) -> DataCopy:
    """Decide whether each leader that the members could elect has the writes of this copy.

    In raft a majority has every committed entry, and no member that lacks one can win. Older disks
    break that rule: then a quorum lacks the entry, or a member lacks it and has the later term.
    A member that is only behind is no danger, and is not noted. If unread voters could complete
    such a quorum, the fate is unknown, unless this member runs: it would have met them already.
    """
    if copy.has_no_write or copy.is_settled:
        return replace(copy, fate=Relation.CONTAINS)
    if copy.kind is CopyKind.RETURNED:
        return replace(copy, fate=Relation.DIFFERS)
    others = [x for x in copies if x is not copy and x.kind is CopyKind.MEMBER]
    unable = [x for x in others if x.is_damaged or (x.has_no_write and not x.log.last)]
    peers = [x for x in others if x not in unable and may_vote_with(x, copy)]
    voters = len(copy.voter_ids) or len(others) + 1
    related = with_relations(copy, peers)
    lacking = [each for each in peers if each.name in related.missing_in]
    is_outnumbered = len(votes_of(lacking)) >= majority(voters)
    is_outnumbered |= any(x.voter_ids == {x.member_id} for x in lacking)  # it elects itself
    if is_outnumbered or any(x.log.could_outvote(copy.log) for x in lacking):
        return replace(related, fate=Relation.DIFFERS)
    having = (each for each in peers if each.name in related.found_in)
    doubtful_voters = voters - len(votes_of((copy, *having, *unable)))
    are_all_compared = len(related.found_in) + len(lacking) == len(peers)
    is_safe = are_all_compared and (copy.runs or doubtful_voters < majority(voters))
    fate = Relation.CONTAINS if is_safe else Relation.UNKNOWN
    salvageable = with_relations(copy, [x for x in unable if x.may_share_lineage(copy)])
    return replace(copy, found_in=related.found_in | salvageable.found_in, fate=fate)


def votes_of(copies: Iterable[DataCopy]) -> set[str]:
    """Count each member once. One whose address changes is read at the old and the new one."""
    return {each.member_id or each.name for each in copies}


def may_vote_with(peer: DataCopy, copy: DataCopy) -> bool:
    is_voter = not (peer.member_id and copy.voter_ids) or peer.member_id in copy.voter_ids
    return is_voter and peer.may_share_lineage(copy)


def as_shown(copy: DataCopy) -> ShownCopy:
    return ShownCopy(copy.name, copy.revision or 0, max(copy.log.last, copy.raft_index))


def consent_covers(consent: Consent, copies: Iterable[DataCopy]) -> bool:
    """Tell whether these copies have no write beyond those that the person was told of."""

    def covers(shown: ShownCopy, copy: DataCopy) -> bool:
        has_more = (copy.revision or 0) > shown.revision or copy.log.written > shown.raft_index
        return copy.name == shown.name and not has_more

    if consent.shown is None:
        return True
    return all(any(covers(each, copy) for each in consent.shown) for copy in copies)
