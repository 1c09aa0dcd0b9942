"""Describes the copies of a cluster's data, and decides whether one has the writes of another.

A `DataCopy` holds what was read. What a comparison has shown is in the relations of `Copies`. Every
command that starts, fills or gives up a copy, or builds a cluster from one, asks `Copies.compare`.
"""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.model.reports.starts"]

from collections.abc import Iterable, Iterator, Mapping
from copy import replace
from datetime import datetime
from enum import Enum
from typing import TYPE_CHECKING, Any

from msgspec import Struct, field

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.advice import Command
from etcdpilot.model.consent import Consent, ShownCopy
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.reports.raft_logs import NO_LOG, RaftLog, Relation, compare_logs
from etcdpilot.model.reports.starts import DataReport, MemberLocation
from etcdpilot.model.reports.unused_data import NOT_KEPT, KeptPlace
from etcdpilot.model.state.member_state import majority

if TYPE_CHECKING:
    from etcdpilot.libs.snapshot.table_values import StoredMember
    from etcdpilot.libs.wal.origin import LogOrigin
    from etcdpilot.libs.wal.summary import EntryMark
    from etcdpilot.model.state.restore_record import RestoreSource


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


class CopyContent(Struct, frozen=True):
    """Says how far the keys, users and roles of a copy go."""

    revision: int | None = None
    keys: int | None = None
    has_no_write: bool = False
    highest_revision: int | None = None  # that a stopped member can reach with its WAL
    has_auth: bool = False  # its files show that authentication is enabled
    auth_revision: int | None = None
    is_estimate: bool = False  # the revision depends on keys that were not read
    last_request: tuple[int, EntryMark] | None = None  # with its index; only beside an estimate


class CopyProcess(Struct, frozen=True):
    """Describes the etcd that uses a copy, by its own answers and by its host."""

    runs: bool = False
    url: str = ""  # empty if only its files were read
    leader: int = 0  # only if it has a quorum
    raft_index: int = 0  # by its own answer
    started: float | None = None
    is_detached: bool = False  # it runs on other files: they were deleted or moved
    stop: Command | None = None


class CopyStorage(Struct, frozen=True):
    """Describes the files of a copy: where they lie, their age and size, and their faults."""

    time: datetime | None = None  # when it was saved, set aside, or last written
    is_time_of_file: bool = False  # nothing tells when this snapshot was taken
    written: int = 0  # when its files were last changed, in seconds since 1970
    origin: LogOrigin | None = None  # how its cluster began, by its first WAL file
    size: int | None = None  # in bytes
    reference: str = ""  # the name that `backup diff` takes for a backup or a kept copy
    host: str = ""  # of a snapshot that a member has saved
    kept: KeptPlace = NOT_KEPT
    has_our_name: bool = False  # it is named like the data that etcdpilot sets aside
    is_damaged: bool = False
    problem: str = ""  # why it could not be read


class Salvaged(Struct, frozen=True):
    """Is the verified snapshot that was made of a copy, and what that salvage has lost.

    `term` and `index` are those of its last raft entry. If only the database could be read, the
    term may be 0: etcd 3.4 does not store it.
    """

    source: RestoreSource
    term: int
    index: int
    note: str = ""
    is_exact: bool = True  # the cluster once had exactly these keys
    certain: int | None = None  # keys; None if they were not counted
    doubtful: int = 0
    lost: tuple[tuple[int, int], ...] = ()  # ranges of revisions, with both ends
    base: str = ""  # what has filled the gaps of its own data
    uncommitted: int = 0  # how many of its last entries have no commit mark
    are_values_checked: bool = True  # by a checksum, the WAL, or another copy
    corrected_by: str = ""  # the copy whose records have replaced damaged ones
    writes: tuple[KeyValue, ...] = ()  # its newest committed ones, digested
    members: tuple[StoredMember, ...] = ()  # its member list, with the changes in its WAL

    @property
    def revision(self) -> int:
        return self.source.revision

    @property
    def committed_revision(self) -> int:
        """Return a revision that is known to be committed. An entry makes at most one."""
        return max(1, self.revision - self.uncommitted)

    @property
    def revisions_kept(self) -> int:
        """Return how many revisions this data has: its last one, minus those that are lost."""
        return self.revision - sum(last - first + 1 for first, last in self.lost)


class DataCopy(Struct, frozen=True):
    """Describes any copy of the data, as far as it was read. None and "" mean not known.

    A listing gives its name and `storage`. A manifest, a member's answer or the head of a database
    adds the IDs and the `content`, and the WAL adds the `log`. Only a recovery or a rebuild reads
    all of it, which gives its `snapshot`.
    """

    name: str
    cluster_id: str
    member_id: str = ""
    members: tuple[MemberEntry, ...] = ()
    kind: CopyKind = CopyKind.MEMBER
    content: CopyContent = CopyContent()
    log: RaftLog = NO_LOG
    process: CopyProcess = CopyProcess()
    place: MemberLocation | None = None
    storage: CopyStorage = CopyStorage()
    snapshot: Salvaged | None = None

    @property
    def key(self) -> CopyKey:
        """Tell it from the other copies. A name does not: members of two clusters may share one."""
        where = (self.place.name, self.place.host, self.place.data) if self.place else ()
        return self.name, self.cluster_id, self.member_id, self.url, *where

    @property
    def revision(self) -> int | None:
        return self.content.revision

    @property
    def has_no_write(self) -> bool:
        return self.content.has_no_write

    @property
    def runs(self) -> bool:
        return self.process.runs

    @property
    def stop_command(self) -> Command | None:
        return self.process.stop

    @property
    def is_detached(self) -> bool:
        return self.process.is_detached

    @property
    def url(self) -> str:
        return self.process.url

    @property
    def leader(self) -> int:
        return self.process.leader

    @property
    def kept(self) -> KeptPlace:
        return self.storage.kept

    @property
    def salvaged(self) -> Salvaged:
        """Return the snapshot of a copy that is known to have one."""
        assert self.snapshot is not None, f"{self.name} was not salvaged"
        return self.snapshot

    @property
    def has_keys(self) -> bool:
        """Tell whether it holds any key. If they were not counted, its revision decides."""
        return (self.revision or 0) > 1 if self.content.keys is None else self.content.keys > 0

    @property
    def voter_ids(self) -> frozenset[str]:
        """Return the hex IDs of the voters in the member list of this copy."""
        return frozenset(as_hex(member.id) for member in self.members if not member.is_learner)

    def with_content(self, **changes: Any) -> DataCopy:
        return replace(self, content=replace(self.content, **changes))

    def with_process(self, **changes: Any) -> DataCopy:
        return replace(self, process=replace(self.process, **changes))

    def with_storage(self, **changes: Any) -> DataCopy:
        return replace(self, storage=replace(self.storage, **changes))

    def with_snapshot(self, **changes: Any) -> DataCopy:
        return replace(self, snapshot=replace(self.salvaged, **changes))

    def with_files(self, data: DataReport) -> DataCopy:
        """Return a copy with what the data directory shows. IDs and members it has told stay."""
        content = CopyContent(
            data.revision or self.revision,
            len(data.unapplied_keys) if data.keys == 0 else data.keys,
            data.has_no_write,
            data.revision and data.revision + max(0, data.log.last - data.applied),
            data.has_auth,
        )
        return replace(
            self.with_storage(is_damaged=bool(data.damage)),
            cluster_id=self.cluster_id or data.cluster_id,
            member_id=self.member_id or data.member_id,
            members=self.members or data.stored,
            content=content,
            log=data.log,
        )

    def kept_at(self, place: KeptPlace) -> DataCopy:
        """Return it as the kept copy at this place, which gives it its name."""
        moved = self.with_storage(reference=place.name, kept=place)
        return replace(moved, name=place.name, kind=CopyKind.KEPT)

    def may_share_lineage(self, other: DataCopy) -> bool:
        """Tell whether both may be of one cluster: their cluster IDs are equal, or one is unknown.

        A restore changes the ID. Equal IDs are no proof of the same history.
        """
        return len({self.cluster_id, other.cluster_id} - {""}) < 2


UNREAD = DataCopy("", "")

type CopyKey = tuple[str, ...]


class Relations(Struct, frozen=True):
    """Says what is known of one copy's writes in the other copies, by the names of those."""

    # What a search has shown.
    samples: Mapping[str, Relation] = field(default_factory=dict)  # for its newest keys
    lack_its_puts: frozenset[str] = frozenset()  # those that never had the next keys of its WAL
    is_settled: bool = False  # a restore has kept its writes, or had the consent to give them up
    # What `judged` has concluded.
    missing_in: frozenset[str] = frozenset()  # the members that lack writes of it
    found_in: frozenset[str] = frozenset()  # the members that have all of them
    fate: Relation = Relation.UNKNOWN  # whether the cluster has its writes once the members run


NOT_COMPARED = Relations()


class Copies(Struct, frozen=True):
    """Lists copies of the data, with the relations between them."""

    copies: tuple[DataCopy, ...] = ()
    relations: Mapping[CopyKey, Relations] = field(default_factory=dict)

    def __iter__(self) -> Iterator[DataCopy]:
        return iter(self.copies)

    def __len__(self) -> int:
        return len(self.copies)

    def __contains__(self, copy: object) -> bool:
        return copy in self.copies

    def __getitem__(self, index: int) -> DataCopy:
        return self.copies[index]

    def __add__(self, other: Copies) -> Copies:
        return Copies((*self, *other), {**self.relations, **other.relations})

    def only(self, copies: Iterable[DataCopy]) -> Copies:
        """Return these of the copies, which keep their relations."""
        return replace(self, copies=tuple(copies))

    def of(self, copy: DataCopy) -> Relations:
        """Return what is known of this copy's writes in the others."""
        return self.relations.get(copy.key, NOT_COMPARED)

    def fate(self, copy: DataCopy) -> Relation:
        """Tell whether the running cluster will have the writes of this copy, once it is judged."""
        return self.of(copy).fate

    def has_own_writes(self, copy: DataCopy) -> bool:
        """Tell whether this copy may have a write that anybody could miss."""
        return not (copy.has_no_write or self.of(copy).is_settled)

    def compare(self, kept: DataCopy, other: DataCopy) -> Relation:
        """Tell whether `kept` has every acknowledged write of `other`.

        Any evidence of a difference counts. The logs show one that a compaction has hidden from the
        keys. The keys show one between members that were restored from different snapshots, and so
        share a log.
        """
        if not self.has_own_writes(other):
            return Relation.CONTAINS
        if not kept.may_share_lineage(other):
            return Relation.DIFFERS
        by_keys = self.of(other).samples.get(kept.name, Relation.UNKNOWN)
        evidence = {by_keys, compare_by_log(kept, other), compare_by_revision(kept, other)}
        if Relation.DIFFERS in evidence:
            return Relation.DIFFERS
        if Relation.CONTAINS in evidence:
            return Relation.CONTAINS
        # A WAL also has the puts that etcd has rejected, so they count only without other evidence.
        return Relation.DIFFERS if kept.name in self.of(other).lack_its_puts else Relation.UNKNOWN

    def differ_both_ways(self, one: DataCopy, other: DataCopy) -> bool:
        """Tell whether each has writes that the other lacks, so that neither is merely behind."""
        return {self.compare(one, other), self.compare(other, one)} == {Relation.DIFFERS}

    def may_have_forked(self, one: DataCopy, other: DataCopy) -> bool:
        """Tell whether both logs were read, and nothing shows that either has the other's writes.

        A WAL that begins after the end of the other one hides a fork, and so does a compaction.
        """
        relations = {self.compare(one, other), self.compare(other, one)}
        were_read = bool(one.log.anchors and other.log.anchors)
        return were_read and Relation.CONTAINS not in relations

    def may_set_aside(self, copy: DataCopy) -> bool:
        """Tell whether a judged copy may be renamed without a question, while these members serve.

        One that cannot be compared is no loss if it is of their lineage: raft gives them its
        writes, and it stays on its disk.
        """
        is_of_lineage = any(each.cluster_id == copy.cluster_id for each in self if each.leader)
        fate = self.fate(copy)
        return fate is Relation.CONTAINS or (fate is Relation.UNKNOWN and is_of_lineage)


NO_COPIES = Copies()  # compares any two copies by their IDs, logs and revisions alone


def not_compared(name: str) -> str:
    """Return the warning that the data of this member could not be compared, and must be kept."""
    return (
        f"Any data of {name} could not be compared with that of the other members. Keep it until you have "
        "checked that they have your keys."
    )


def compare_by_log(kept: DataCopy, other: DataCopy) -> Relation:
    """Tell by the raft logs whether `kept` has every acknowledged write of `other`.

    Two running members are read at different times, so one that only seems behind gives UNKNOWN.
    That does not excuse a salvaged one, because a cluster may be built from it.
    """
    may_catch_up = kept.runs and other.runs and not (kept.leader or kept.snapshot)
    if may_catch_up and kept.log.last < other.log.committed:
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


def judged(copies: Copies) -> Copies:
    """Return the copies with the `fate` of each: whether the cluster will have its writes."""
    judge = fate_beside_quorum if any(copy.leader for copy in copies) else fate_before_election
    return replace(copies, relations={copy.key: judge(copies, copy) for copy in copies})


def compared_with(copies: Copies, copy: DataCopy, others: Iterable[DataCopy]) -> Relations:
    """Return its relations, with the names of the others that have all its writes, or lack some."""
    relations = {other.name: copies.compare(other, copy) for other in others if other is not copy}
    lacking = (name for name, relation in relations.items() if relation is Relation.DIFFERS)
    having = (name for name, relation in relations.items() if relation is Relation.CONTAINS)
    return replace(copies.of(copy), missing_in=frozenset(lacking), found_in=frozenset(having))


def fate_beside_quorum(copies: Copies, copy: DataCopy) -> Relations:
    """Decide whether the members that serve have the writes of this copy."""
    related = compared_with(copies, copy, (each for each in copies if each.leader))
    if related.found_in or copy.leader:
        return replace(related, fate=Relation.CONTAINS)
    return replace(related, fate=Relation.DIFFERS if related.missing_in else Relation.UNKNOWN)


def fate_before_election(copies: Copies, copy: DataCopy) -> Relations:
    """Decide whether each leader that the members could elect has the writes of this copy.

    In raft a majority has every committed entry, and no member that lacks one can win. Older disks
    break that rule: then a quorum lacks the entry, or a member lacks it and has the later term.
    A member that is only behind is no danger, and is not noted. If unread voters could complete
    such a quorum, the fate is unknown, unless this member runs: it would have met them already.
    """
    if not copies.has_own_writes(copy):
        return replace(copies.of(copy), fate=Relation.CONTAINS)
    if copy.kind is CopyKind.RETURNED:
        return replace(copies.of(copy), fate=Relation.DIFFERS)
    others = [peer for peer in copies if peer is not copy and peer.kind is CopyKind.MEMBER]
    unable = [x for x in others if x.storage.is_damaged or (x.has_no_write and not x.log.last)]
    peers = [peer for peer in others if peer not in unable and may_vote_with(peer, copy)]
    voters = len(copy.voter_ids) or len(others) + 1
    related = compared_with(copies, copy, peers)
    lacking = [peer for peer in peers if peer.name in related.missing_in]
    elects_itself = any(peer.voter_ids == {peer.member_id} for peer in lacking)
    is_outnumbered = elects_itself or len(votes_of(lacking)) >= majority(voters)
    if is_outnumbered or any(peer.log.could_outvote(copy.log) for peer in lacking):
        return replace(related, fate=Relation.DIFFERS)
    having = (peer for peer in peers if peer.name in related.found_in)
    doubtful_voters = voters - len(votes_of((copy, *having, *unable)))
    are_all_compared = len(related.found_in) + len(lacking) == len(peers)
    is_safe = are_all_compared and (copy.runs or doubtful_voters < majority(voters))
    fate = Relation.CONTAINS if is_safe else Relation.UNKNOWN
    salvageable = compared_with(copies, copy, filter(copy.may_share_lineage, unable))
    return replace(copies.of(copy), found_in=related.found_in | salvageable.found_in, fate=fate)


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
    return ShownCopy(copy.name, copy.revision or 0, max(copy.log.last, copy.process.raft_index))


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
