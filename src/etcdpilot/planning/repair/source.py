"""Decides from which data a cluster is built again, and what that gives up.

Every recovery and rebuild asks `choose`, on every platform. They differ only in their `SourceWish`.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from copy import replace
from functools import partial
from itertools import combinations

from msgspec import Struct, field

from etcdpilot.model.lost_writes import Loss, LossKind, lacking
from etcdpilot.model.record_conflicts import RecordConflict
from etcdpilot.model.reports.clearance import PlannedLoss
from etcdpilot.model.reports.copies import Copies, DataCopy
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.salvaged_copies import has_majority, losses
from etcdpilot.model.reports.sources import (
    best_source,
    hidden_by_compaction,
    rivals_of,
    stored_losses,
)
from etcdpilot.model.state.restore_record import LogEnd, RestoreSource
from etcdpilot.model.units import plural


class SourceCandidates(Struct, frozen=True):
    """Holds the copies of the data from which a cluster could be rebuilt, and where their logs end.

    The mappings are by member. The relations of `members` include those of the backups.
    """

    members: Copies  # those that gave a snapshot
    logs: Mapping[str, LogEnd]  # also if their data cannot be used
    backups: Sequence[DataCopy] = ()  # the stored copies that were read
    stored: Sequence[DataCopy] = ()  # all of them, the highest revision first
    logs_left_out: Mapping[str, LogEnd] = field(default_factory=dict)
    voters: Collection[str] | None = ()  # None: only the members' data knows them
    v2_keys: Mapping[str, int] = field(default_factory=dict)
    served: Mapping[str, int] = field(default_factory=dict)  # revisions that clients have seen
    conflicts: Sequence[RecordConflict] = ()
    unread: Sequence[DataCopy] = ()  # stores and stored copies, each with its problem
    uncopied: Collection[str] = ()  # members that gave nothing, as their files cannot be copied

    @property
    def written_logs(self) -> dict[str, LogEnd]:
        """Leave out the logs of members that have stored no write, whose terms mean nothing."""
        empty = {member.name for member in self.members if member.has_no_write}
        return {name: log for name, log in self.logs.items() if name not in empty}

    def voters_by(self, member: DataCopy | None) -> Collection[str]:
        """Name the voters of the cluster of this member."""
        if self.voters is not None or member is None:
            return self.voters or ()
        return {x.name or f"{x.id:x}" for x in member.salvaged.members if not x.is_learner}


class SourceWish(Struct, frozen=True):
    """Holds what the user wants as the source of a rebuild: a member, a snapshot, or nothing."""

    member: str | None = None
    side: tuple[str, ...] = ()  # others with its history, which may have got further
    is_split: bool = False  # the histories are separate, even if the files do not show that
    covers_logs: bool = False  # naming a member also gives up the later writes of its peers
    newer: Collection[str] = ()  # but not of these, whose logs have gone on since
    file: str = ""  # a snapshot, used if the members' data loses something
    prefers_file: bool = False  # also if it does not, unless the file has completed that data
    insists: bool = False  # on exactly that file
    exports_v2: bool = False  # an export of the v2 keys counts as keeping them


class SourceDecision(Struct, frozen=True):
    """Says from which copy of the data a cluster is rebuilt, and which writes that gives up."""

    member: DataCopy | None = None  # with the best data of the history that is kept
    chosen: DataCopy | None = None  # that member, or a stored copy that continues it
    source: RestoreSource | None = None  # None if there is no data, or until `with_file`
    takes_file: bool = False  # in place of `chosen`
    rivals: tuple[DataCopy, ...] = ()  # a person must name one; nothing else is decided then
    history: tuple[str, ...] = ()  # the members of the kept one, if there are several
    given_up: tuple[DataCopy, ...] = ()  # those of the others
    lost: tuple[Loss, ...] = ()  # each gap in the keys
    v2_lost: tuple[Loss, ...] = ()
    doubts: tuple[Loss, ...] = ()  # another copy contradicts `chosen`, or could not be read
    lacks_stored: bool = False  # a stored copy has some of the lost writes

    @property
    def loss(self) -> PlannedLoss:
        """Return what this decision gives up, for the gate to compare with the consent."""
        others = tuple(each for each in self.given_up if not each.has_no_write)
        return PlannedLoss(not self.rivals, others, (*self.lost, *self.doubts, *self.v2_lost))

    def with_file(self, file: RestoreSource) -> SourceDecision:
        """Return this decision with the user's snapshot file as its source, and the resulting loss.

        This is a second stage, because the file is verified only if it is taken.
        """
        best, since = self.chosen, partial(lacking, file.name, file.revision)
        lost = [since("", None, f"Writes after {file.name} are lost.")]
        if best is not None and best.salvaged.revision > file.revision:
            sentence = f"Without --backup, {best.name} gives revision {best.salvaged.revision}."
            lost.append(since(best.name, best.salvaged.revision, sentence))
        return replace(self, source=file, lost=tuple(lost))


def choose(read: SourceCandidates, wish: SourceWish) -> SourceDecision:
    """Choose the data for a rebuild: first the history, then its best copy. Say what that lacks.

    The longer of two histories need not be the right one, so only a name chooses between them.
    """
    decision = chosen_copy(read, wish)
    if decision.rivals:
        return decision
    chosen = decision.chosen
    if not wish.exports_v2:
        owner = decision.member if decision.history else chosen
        decision = replace(decision, v2_lost=v2_losses(read.v2_keys, owner))
    if chosen is None:
        return replace(decision, takes_file=bool(wish.file))
    in_stores = () if decision.history else losses_in_stores(chosen, read, wish)
    lost = (*losses_in_logs(chosen, decision, read, wish), *in_stores)
    if wish.member is None:
        lost += tuple(hidden_losses(decision.member, read.members))
    used = {chosen.name, chosen.salvaged.base}
    used |= {chosen.salvaged.corrected_by} & {backup.name for backup in read.backups}
    is_file_unused = wish.file and wish.file not in used
    if wish.insists or (is_file_unused and (wish.prefers_file or lost)):
        return replace(decision, takes_file=True)
    doubts = (*conflicts_of(chosen, decision, read), *unread_copies(chosen, decision, read))
    if not (lost or decision.history or (wish.member and wish.covers_logs)):
        lost = losses_of_clients(chosen.salvaged.source, read.served)
        doubts += tuple(uncopied_members(chosen, read))
    return replace(
        decision,
        source=chosen.salvaged.source,
        lost=lost,
        doubts=doubts,
        lacks_stored=bool(in_stores),
    )


def chosen_copy(read: SourceCandidates, wish: SourceWish) -> SourceDecision:
    """Choose the member or backup with the best data, or return rivals for a person to judge.

    Rivals are returned if histories differ and the wish neither names a member nor insists on a
    file, or if the named member has no usable data. A named member limits the choice to its
    history.
    """
    rivals = tuple(read.members) if wish.is_split else rivals_among(read.members, read.written_logs)
    if wish.member is None and (wish.insists or not rivals):
        member = best_source(read.members)
        return SourceDecision(member, best_source(read.members, read.backups))
    if all(member.name != wish.member for member in read.members):
        if not read.members:
            return SourceDecision(None, best_source(read.members, read.backups))
        return SourceDecision(rivals=rivals or tuple(read.members))
    assert wish.member is not None
    history = confirmed_history(wish.member, wish.side, read.members)
    kept = read.members.only(member for member in read.members if member.name in history)
    member = best_source(kept)
    assert member is not None
    if not rivals:
        return SourceDecision(member, member)
    others = tuple(member for member in read.members if member.name not in history)
    chosen = best_source(kept, backups_of_history(member, others, read))
    return SourceDecision(member, chosen, history=history, given_up=others)


def confirmed_history(name: str, side: Sequence[str], members: Copies) -> tuple[str, ...]:
    """Return the named member and its side, without those that have another history.

    The side comes from a diagnosis, which reads only samples. So it can unite two histories, and
    the longer one would win. If two peers continue the named member in different ways, neither is
    kept: the user has not chosen between them.
    """
    named = next(member for member in members if member.name == name)
    diverged = {member.name for member in members if have_diverged(members, named, member)}
    diverged |= {member.name for member in members if would_displace(members, member, named)}
    compatible = [member for member in members if member.name in set(side) - diverged]
    for one, other in combinations(compatible, 2):
        if have_diverged(members, one, other):
            diverged |= {one.name, other.name}
    peers = [peer for peer in side if peer not in diverged]
    return tuple(dict.fromkeys((name, *peers)))


def would_displace(copies: Copies, peer: DataCopy, named: DataCopy) -> bool:
    """Tell whether a peer has got further, but is not known to have the named member's writes."""
    is_further = peer.salvaged.revision > named.salvaged.revision
    return is_further and named.salvaged.is_exact and copies.may_have_forked(peer, named)


def have_diverged(copies: Copies, one: DataCopy, other: DataCopy) -> bool:
    """Tell whether each has writes that the other lacks, and no damage explains that."""
    are_exact = one.salvaged.is_exact and other.salvaged.is_exact
    return are_exact and copies.differ_both_ways(one, other)


def rivals_among(members: Copies, logs: Mapping[str, LogEnd]) -> tuple[DataCopy, ...]:
    """Return the members between whose histories a person must choose, or nothing."""
    best = best_source(members)
    others = rivals_of(best, members, logs) if best else []
    return (best, *others) if best and others else ()


def backups_of_history(
    member: DataCopy, others: Sequence[DataCopy], read: SourceCandidates
) -> list[DataCopy]:
    """Return the backups that have the writes of this member, and none of another history."""
    compare = read.members.compare
    diverged = [other for other in others if compare(member, other) is Relation.DIFFERS]

    def continues_only_member(backup: DataCopy) -> bool:
        """Tell whether a backup has the member's writes, and differs from each diverged copy."""
        if compare(backup, member) is not Relation.CONTAINS:
            return False
        return all(compare(backup, copy) is Relation.DIFFERS for copy in diverged)

    return [backup for backup in read.backups if continues_only_member(backup)]


def losses_in_logs(
    chosen: DataCopy, decision: SourceDecision, read: SourceCandidates, wish: SourceWish
) -> Iterator[Loss]:
    """Return a loss for each member whose WAL has, or may have, writes that `chosen` lacks.

    Of a member that is left out, only entries that were found count. Members of other histories do
    not count, nor do the peers of a named member if the wish gives up their later writes.
    """
    history = decision.history or read.written_logs
    logs = {name: log for name, log in read.written_logs.items() if name in history}
    logs |= {x: log for x, log in read.logs_left_out.items() if log.goes_beyond(chosen.salvaged)}
    if wish.member and wish.covers_logs:
        counting = (chosen.name, *wish.newer)
        return losses(chosen, {name: log for name, log in logs.items() if name in counting})
    return losses(chosen, logs, read.voters_by(decision.member))


def is_hidden_from(copies: Copies, best: DataCopy, member: DataCopy) -> bool:
    """Tell whether two sound copies do not show if the best one has the member's writes."""
    is_unknown = copies.compare(best, member) is Relation.UNKNOWN
    are_sound = best.salvaged.is_exact and member.salvaged.is_exact and best.name != member.name
    return is_unknown and are_sound and copies.may_have_forked(best, member)


def hidden_losses(best: DataCopy | None, members: Copies) -> Iterator[Loss]:
    """Yield a loss for each member that seems to be behind, but may have another history."""
    for member in members:
        if best is not None and is_hidden_from(members, best, member):
            yield hidden_by_compaction(best, member)


def losses_in_stores(
    chosen: DataCopy, read: SourceCandidates, wish: SourceWish
) -> tuple[Loss, ...]:
    """Return a loss for each backup or other stored copy with writes that `chosen` lacks.

    Who names a member accepts the loss of what the other members have, so those writes do not
    count.
    """
    covered = max((x.salvaged.revision for x in read.members), default=0) if wish.member else 0
    stored = (each for each in read.stored if each.revision and each.may_share_lineage(chosen))
    own = chosen.salvaged.revision  # a backup of this revision may have later users
    uncovered = [each for each in stored if (each.revision or 0) > covered or each.revision == own]
    return tuple(stored_losses(chosen, read.members, uncovered))


def conflicts_of(
    chosen: DataCopy, decision: SourceDecision, read: SourceCandidates
) -> Iterator[Loss]:
    """Yield a loss for each copy that contradicts `chosen`, unless the evidence settles that.

    A copy with gaps is known to be damaged. Who has named a history has chosen against the others.
    """
    with_gaps = {member.name for member in read.members if not member.salvaged.is_exact}
    for conflict in read.conflicts:
        names = {conflict.member, conflict.other}
        if chosen.name not in names or not conflict.needs_consent:
            continue
        (other,) = names - {chosen.name}
        if not conflict.is_corrected:
            if decision.history or other in with_gaps:
                continue
            sentence = (
                f"{chosen.name} and {other} differ in {conflict.keys_text}. The cluster would go on with "
                f"the records of {chosen.name}, which may be the wrong ones."
            )
        elif chosen.name == conflict.member:
            sentence = (
                f"The data of {chosen.name} seems damaged in {conflict.keys_text}. The cluster gets these records "
                f"from {other}, and all else up to revision {chosen.salvaged.revision} from {chosen.name}, "
                "where more may be damaged."
            )
        else:
            sentence = (
                f"If {other} is not damaged in {conflict.keys_text}, its writes there are lost."
            )
        yield Loss(LossKind.CONFLICT, chosen.name, other, ((0, conflict.records),), sentence)


def unread_copies(
    chosen: DataCopy, decision: SourceDecision, read: SourceCandidates
) -> Iterator[Loss]:
    """Yield a loss for each store or backup that cannot be read, and may go beyond `chosen`.

    None can if the WALs of a majority were read to their ends: these have every acknowledged write.
    """
    voters = read.voters_by(decision.member)
    if decision.history or has_majority({**read.written_logs, **read.logs_left_out}, voters):
        return
    revision = chosen.salvaged.revision
    for copy in read.unread:
        if copy.revision is None or copy.revision > revision:
            sentence = (
                f"Could not read {copy.name}, which may have writes after revision {revision} of "
                f"{chosen.name}. {copy.storage.problem}"
            )
            lost = lacking(chosen.name, revision, copy.name, copy.revision, sentence)
            yield replace(lost, kind=LossKind.UNREAD_COPY)


def uncopied_members(chosen: DataCopy, read: SourceCandidates) -> Iterator[Loss]:
    """Yield a loss for each member whose files were not read: they may have another history."""
    for name in read.uncopied:
        sentence = f"The files of {name} cannot be copied. Writes that only they have are lost."
        lost = lacking(chosen.name, chosen.salvaged.revision, name, None, sentence)
        yield replace(lost, kind=LossKind.UNREAD_COPY)


def losses_of_clients(source: RestoreSource, served: Mapping[str, int]) -> tuple[Loss, ...]:
    """Return a loss if a member has served clients a higher revision than the source has."""
    for name, revision in served.items():
        if revision > source.revision:
            ends = f"{source.name} ends at {source.revision}"
            sentence = f"{name} has served revision {revision}, but {ends}."
            return (lacking(source.name, source.revision, name, revision, sentence),)
    return ()


def v2_losses(counts: Mapping[str, int], member: DataCopy | None) -> tuple[Loss, ...]:
    """Return the loss of the v2 keys, because no snapshot has them.

    It counts those of `member`. If `counts` has no entry for it, the member with the most is taken.
    There is no loss if the count is zero.
    """
    name = max(counts, key=counts.__getitem__, default="")
    if member is not None and member.name in counts:
        name = member.name
    if count := counts.get(name):
        sentence = f"{name} has {plural(count, 'v2 key')}, and the new data has none."
        return (Loss(LossKind.V2_KEYS, "", name, ((0, count),), sentence),)
    return ()
