"""Describes the copies of a cluster's data, and decides whether one has the writes of another.

Every command that starts, fills or gives up a copy, or builds a cluster from one, asks `compare`.
"""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.model.reports.starts"]

from collections.abc import Iterable, Mapping, Sequence
from copy import replace
from datetime import datetime
from enum import Enum
from typing import TYPE_CHECKING

from msgspec import Struct, field

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command
from etcdpilot.model.consent import Consent, ShownCopy
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.reports.kept_copies import NOT_KEPT, KeptPlace
from etcdpilot.model.reports.raft_logs import NO_LOG, RaftLog, Relation, compare_logs
from etcdpilot.model.reports.starts import DataReport, MemberLocation
from etcdpilot.model.state.member_state import majority

if TYPE_CHECKING:
    from etcdpilot.libs.wal.summary import EntryMark


class CopyKind(Enum):
    """Says where a copy of the data is: at a member, in a backup, or set aside."""

    MEMBER = "member"
    RETURNED = "returned member"  # with the data from before a restore or recovery
    BACKUP = "backup"  # also a snapshot that k3s or RKE2 has saved
    RECORDING = "recorded changes"
    KEPT = "kept"  # no member uses it any more

    @property
    def has_log(self) -> bool:
        """Tell whether such a copy has a raft log. Only the data of a member does."""
        return self in (CopyKind.MEMBER, CopyKind.RETURNED)


class DataCopy(Struct, frozen=True):
    """Describes any copy of the data, as far as it was read. None and "" mean not known.

    A listing gives its name, time and size. A manifest, a member's answer or the head of a database
    adds the IDs and the revision, and the WAL adds the log.
    """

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
    place: MemberLocation | None = None
    stop: Command | None = None
    kind: CopyKind = CopyKind.MEMBER
    log: RaftLog = NO_LOG
    runs: bool = False
    highest_revision: int | None = None  # that a stopped member can reach with its WAL
    is_damaged: bool = False
    is_detached: bool = False  # its member runs on other files: they were deleted or moved
    has_no_write: bool = False
    has_auth: bool = False  # its files show that authentication is enabled
    is_settled: bool = False  # a restore has kept its writes, or had the consent to give them up
    time: datetime | None = None  # when it was saved, set aside, or last written
    size: int | None = None  # in bytes
    kept: KeptPlace = NOT_KEPT
    reference: str = ""  # the name that `backup diff` takes for a backup or a kept copy
    note: str = ""  # for a table of copies
    problem: str = ""  # why it could not be read
    auth_revision: int | None = None
    is_estimate: bool = False  # the revision depends on keys that were not read
    last_request: tuple[int, EntryMark] | None = None  # with its index; only beside an estimate
    # What a search for its newest keys has shown, by the name of the copy that was searched.
    samples: Mapping[str, Relation] = field(default_factory=dict)
    lack_its_puts: frozenset[str] = frozenset()  # those that never had the next keys of its WAL
    # The results of `judged`.
    missing_in: frozenset[str] = frozenset()  # the members that lack writes of it
    found_in: frozenset[str] = frozenset()  # the members that have all of them
    fate: Relation = Relation.UNKNOWN  # whether the cluster has its writes once the members run

    @property
    def has_keys(self) -> bool:
        """Tell whether it holds any key. If they were not counted, its revision decides."""
        return (self.revision or 0) > 1 if self.keys is None else self.keys > 0

    @property
    def voter_ids(self) -> frozenset[str]:
        """Return the hex IDs of the voters in the member list of this copy."""
        return frozenset(as_hex(member.id) for member in self.members if not member.is_learner)

    def with_files(self, data: DataReport) -> DataCopy:
        """Return a copy with what the data directory shows. IDs and members it has told stay."""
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
            has_auth=data.has_auth,
        )

    def kept_at(self, place: KeptPlace) -> DataCopy:
        """Return it as the kept copy at this place, which gives it its name."""
        return replace(self, name=place.name, reference=place.name, kind=CopyKind.KEPT, kept=place)

    def may_share_lineage(self, other: DataCopy) -> bool:
        """Tell whether both may be of one cluster: their cluster IDs are equal, or one is unknown.

        A restore changes the ID. Equal IDs are no proof of the same history.
        """
        return len({self.cluster_id, other.cluster_id} - {""}) < 2


UNREAD = DataCopy("", "")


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
    evidence = {by_keys, compare_by_log(kept, other), compare_by_revision(kept, other)}
    if Relation.DIFFERS in evidence:
        return Relation.DIFFERS
    if Relation.CONTAINS in evidence:
        return Relation.CONTAINS
    # A WAL also has the puts that etcd has rejected, so this counts only without other evidence.
    return Relation.DIFFERS if kept.name in other.lack_its_puts else Relation.UNKNOWN


def differ_both_ways(one: DataCopy, other: DataCopy) -> bool:
    """Tell whether each has writes that the other lacks, so that neither is merely behind."""
    return {compare(one, other), compare(other, one)} == {Relation.DIFFERS}


def may_have_forked(one: DataCopy, other: DataCopy) -> bool:
    """Tell whether both logs were read, and nothing shows that either has the other's writes.

    A WAL that begins after the end of the other one hides a fork, and so does a compaction.
    """
    relations = {compare(one, other), compare(other, one)}
    were_read = bool(one.log.anchors and other.log.anchors)
    return were_read and Relation.CONTAINS not in relations


def may_set_aside(copy: DataCopy, serving: Sequence[DataCopy]) -> bool:
    """Tell whether a judged copy may be renamed without a question, while these members serve.

    One that cannot be compared is no loss if it is of their lineage: raft gives them its writes,
    and it stays on its disk.
    """
    is_of_lineage = any(member.cluster_id == copy.cluster_id for member in serving if member.leader)
    return copy.fate is Relation.CONTAINS or (copy.fate is Relation.UNKNOWN and is_of_lineage)


def not_compared(name: str) -> str:
    """Return the warning that the data of this member could not be compared, and must be kept."""
    return (
        f"Any data of {name} could not be compared with that of the other members. Keep it until you have "
        "checked that they have your keys."
    )


def compare_by_log(kept: DataCopy, other: DataCopy) -> Relation:
    """Tell by the raft logs whether `kept` has every acknowledged write of `other`.

    Two running members are read at different times, so one that only seems behind gives UNKNOWN.
    """
    if kept.runs and other.runs and not kept.leader and kept.log.last < other.log.committed:
        return Relation.UNKNOWN
    return compare_logs(kept.log, other.log)


def compare_by_revision(kept: DataCopy, other: DataCopy) -> Relation:
    """Return DIFFERS if `other` has a higher revision than `kept`, and otherwise UNKNOWN.

    This is only for backups and recordings, which have no raft log. A lower revision does not prove
    the same writes.
    """
    if (kept.kind.has_log and other.kind.has_log) or not (kept.revision and other.revision):
        return Relation.UNKNOWN
    return Relation.DIFFERS if other.revision > kept.revision else Relation.UNKNOWN


def judged(copies: Sequence[DataCopy]) -> tuple[DataCopy, ...]:
    """Return the copies, each with its `fate`: whether the running cluster will have its writes."""
    serving = [copy for copy in copies if copy.leader]
    if serving:
        return tuple(judge_beside_quorum(copy, serving) for copy in copies)
    return tuple(judge_before_election(copy, copies) for copy in copies)


def with_relations(copy: DataCopy, others: Sequence[DataCopy]) -> DataCopy:
    """Return the copy with the names of the others that have all its writes, or that lack some."""
    relations = {other.name: compare(other, copy) for other in others if other is not copy}
    lacking = (name for name, relation in relations.items() if relation is Relation.DIFFERS)
    having = (name for name, relation in relations.items() if relation is Relation.CONTAINS)
    return replace(copy, missing_in=frozenset(lacking), found_in=frozenset(having))


def judge_beside_quorum(copy: DataCopy, serving: Sequence[DataCopy]) -> DataCopy:
    """Return the copy with its `fate`: whether the members that are `serving` have its writes."""
    copy = with_relations(copy, serving)
    if copy.found_in or copy.leader:
        return replace(copy, fate=Relation.CONTAINS)
    return replace(copy, fate=Relation.DIFFERS if copy.missing_in else Relation.UNKNOWN)


def judge_before_election(copy: DataCopy, copies: Sequence[DataCopy]) -> DataCopy:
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
    others = [peer for peer in copies if peer is not copy and peer.kind is CopyKind.MEMBER]
    unable = [
        peer for peer in others if peer.is_damaged or (peer.has_no_write and not peer.log.last)
    ]
    peers = [peer for peer in others if peer not in unable and may_vote_with(peer, copy)]
    voters = len(copy.voter_ids) or len(others) + 1
    related = with_relations(copy, peers)
    lacking = [peer for peer in peers if peer.name in related.missing_in]
    is_outnumbered = len(votes_of(lacking)) >= majority(voters)
    is_outnumbered |= any(
        peer.voter_ids == {peer.member_id} for peer in lacking
    )  # it elects itself
    if is_outnumbered or any(peer.log.could_outvote(copy.log) for peer in lacking):
        return replace(related, fate=Relation.DIFFERS)
    having = (peer for peer in peers if peer.name in related.found_in)
    doubtful_voters = voters - len(votes_of((copy, *having, *unable)))
    are_all_compared = len(related.found_in) + len(lacking) == len(peers)
    is_safe = are_all_compared and (copy.runs or doubtful_voters < majority(voters))
    fate = Relation.CONTAINS if is_safe else Relation.UNKNOWN
    salvageable = with_relations(copy, [peer for peer in unable if peer.may_share_lineage(copy)])
    return replace(copy, found_in=related.found_in | salvageable.found_in, fate=fate)


def votes_of(copies: Iterable[DataCopy]) -> set[str]:
    """Return the distinct members behind these copies, by ID or else by name.

    One whose address changes is read at the old and the new one, but has only one vote.
    """
    return {copy.member_id or copy.name for copy in copies}


def may_vote_with(peer: DataCopy, copy: DataCopy) -> bool:
    """Tell whether `peer` may be a voter of the same cluster as `copy`, as far as is known."""
    is_voter = not (peer.member_id and copy.voter_ids) or peer.member_id in copy.voter_ids
    return is_voter and peer.may_share_lineage(copy)


def as_shown(copy: DataCopy) -> ShownCopy:
    """Return the name, revision and log index of a copy, as a consent to its loss records them."""
    return ShownCopy(copy.name, copy.revision or 0, max(copy.log.last, copy.raft_index))


def consent_covers(consent: Consent, copies: Iterable[DataCopy]) -> bool:
    """Tell whether these copies have no write beyond those that the person was told of."""

    if consent.shown is None:
        return True
    return all(was_shown(copy, consent.shown) for copy in copies)


def was_shown(copy: DataCopy, shown_copies: Iterable[ShownCopy]) -> bool:
    """Tell whether this copy is among those that a person was shown, and has no newer write."""
    for shown in shown_copies:
        has_more = (copy.revision or 0) > shown.revision or copy.log.written > shown.raft_index
        if copy.name == shown.name and not has_more:
            return True
    return False
