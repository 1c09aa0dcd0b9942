"""Decides whether members have one history of writes. Equal IDs and a quorum do not prove that:
etcd computes its IDs from the peer URLs and the token, and any new cluster has a quorum."""

from collections.abc import Iterator, Sequence

from etcdpilot.model.etcd.comparison import Difference, Digest, differences
from etcdpilot.model.knowledge import known_values
from etcdpilot.model.reports.copies import Copies, CopyKind, DataCopy
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.observation import BEFORE_RESTORE
from etcdpilot.model.units import plural

type History = Copies


def is_apart(copies: Copies, copy: DataCopy, other: DataCopy) -> bool:
    """Tell whether there is evidence that `other` does not continue the history of `copy`."""
    if other.name in copies.of(copy).missing_in or not copy.may_share_lineage(other):
        return True
    if not (copy.leader and other.leader and copy.members and other.members):
        return False
    if len(copy.members) == len(other.members) == 1:
        starts = {copy.process.started, other.process.started} - {None}
        return copy.members != other.members or len(starts) > 1
    return not (lists_leader_of(copy, other) and lists_leader_of(other, copy))


def have_stopped_apart(copies: Copies, copy: DataCopy, other: DataCopy) -> bool:
    """Tell whether both have writes that the cluster lacks, and may have got them separately.

    A person must choose anyway, so logs that cannot be compared count as separate. So do member
    lists that have no voter in common.
    """
    if {copies.fate(copy), copies.fate(other)} != {Relation.DIFFERS}:
        return False
    if other.name in copies.of(copy).found_in:
        return False
    if copies.may_have_forked(copy, other):
        return True
    return bool(copy.voter_ids and other.voter_ids) and copy.voter_ids.isdisjoint(other.voter_ids)


def lists_leader_of(copy: DataCopy, other: DataCopy) -> bool:
    return any(each.id == other.leader for each in copy.members)


def histories_of(copies: Copies) -> list[History]:
    """Group the copies. Those that most others agree with come first, so a member that only lacks
    writes joins them, and makes no history of its own. One that loses nothing comes before all,
    and one without any write last.

    Nothing disagrees with a damaged or unread copy. So it comes last, or it would unite all others.
    """

    def rank(copy: DataCopy) -> tuple[int, ...]:
        is_obscure = copy.storage.is_damaged or not (copy.url or copy.log.last or copy.revision)
        is_endangered = copies.fate(copy) is Relation.DIFFERS
        disagreeing = sum(is_apart(copies, copy, x) or is_apart(copies, x, copy) for x in copies)
        return not copy.leader, is_obscure, is_endangered, disagreeing, -(copy.revision or 0)

    groups: list[list[DataCopy]] = []
    for copy in sorted(copies, key=rank):
        fitting = (each for each in groups if not is_apart(copies, copy, each[0]))
        fitting = (each for each in fitting if not have_stopped_apart(copies, copy, each[0]))
        found_in = copies.of(copy).found_in
        group = min(fitting, key=lambda each: each[0].name not in found_in, default=None)
        if group is None:
            groups.append([copy])
        else:
            group.append(copy)
    histories = list(map(copies.only, groups))
    histories.sort(key=is_older_state)
    histories.sort(key=lambda history: all(copy.has_no_write for copy in history))
    return sorted(histories, key=lambda each: not has_all_writes(each, histories))


def is_older_state(history: History) -> bool:
    """Tell whether it does not serve, and members of other histories have all its writes."""
    names = {copy.name for copy in history}
    return all(history.of(copy).found_in - names and not copy.leader for copy in history)


def has_all_writes(history: History, histories: Sequence[History]) -> bool:
    """Tell whether the other histories are only older states of this one, and nothing serves."""
    others = (copy for each in histories if each is not history for copy in each)
    return all(history[0].name in history.of(each).found_in and not each.leader for each in others)


def worth_offering(histories: Sequence[History]) -> Sequence[History]:
    """Offer no history that is only an older state of the first."""
    return histories[:1] if has_all_writes(histories[0], histories) else histories


def with_writes(copies: Copies) -> Copies:
    """Leave out the silent members that are not known to have a write which anybody could miss."""
    known = (each for each in copies if each.url or each.revision or each.log.committed)
    return copies.only(each for each in known if each.url or copies.has_own_writes(each))


def contested(copies: Copies) -> Copies:
    """Return the copies to choose from. Without a quorum, stopped members count only if an election
    could overwrite one. Otherwise they merely have to start."""
    if any(each.leader for each in copies):
        return with_writes(copies)
    if any(copies.fate(each) is Relation.DIFFERS for each in copies):
        written = with_writes(copies)
        logged = [each for each in copies if each.log.last and not copies.of(each).is_settled]
        return copies.only(each for each in copies if each in written or each in logged)
    return copies.only(each for each in copies if each.url)


def with_only_copies_apart(history: History, leaving: Sequence[DataCopy]) -> list[History]:
    """Split off the leaving members that have writes which all staying members lack."""
    staying = history.only(each for each in history if each not in leaving)
    serving = {each.name for each in staying if each.leader}
    only_copies = history.only(
        x for x in leaving if serving and serving <= history.of(x).missing_in
    )
    return [staying, only_copies] if only_copies else [history]


def strangers_among(copies: Copies) -> list[DataCopy]:
    """Return the members of unrelated clusters that answer at the address of a lost member.

    Their hosts were not read, and their lists have none of the names that the others have.
    """
    own = [each for each in copies if each.place]
    names = {x.name for each in own for x in each.members} | {each.name for each in own}
    others = (x for x in copies if x.members and not (x.place or x.kind is CopyKind.RETURNED))
    return [
        each
        for each in others
        if own
        and names.isdisjoint(x.name for x in each.members)
        and not any(map(each.may_share_lineage, own))
    ]


def names_in(history: History) -> str:
    return listed(sorted(each.name for each in history))


def summary_of(history: History) -> str:
    newest, count = history[0], history[0].content.keys
    keys = "keys not counted" if count is None else plural(count, "key")
    origin = f" ({BEFORE_RESTORE})" if newest.kind is CopyKind.RETURNED else ""
    return (
        f"{names_in(history)}{origin}: {keys}, last revision {newest.revision or 'unknown'}, "
        f"cluster ID {newest.cluster_id or 'unknown'}"
    )


def is_contested(histories: Sequence[History]) -> bool:
    return sum(any(copy.has_keys for copy in each) for each in histories) > 1


def at_stake(copies: Copies) -> list[DataCopy]:
    """Return the copies whose member could choose a history by its start.

    A leader overwrites the data of a member that has its cluster ID. And if several histories
    have keys, a corrected member may leave those that it serves.
    """
    histories = histories_of(copies)
    if is_contested(histories):
        return [copy for each in histories for copy in each]
    ids = [each[0].cluster_id for each in histories]
    return [each for each in copies if not each.url and ids.count(each.cluster_id) > 1]


def digests_in(evidence: ClusterEvidence) -> dict[str, Digest]:
    """Return the hash of each member's keys by name. Endpoints of no member are left out."""
    return known_values((member.name, member.hash) for member in evidence.members if member.entry)


def differences_in(evidence: ClusterEvidence) -> Iterator[Difference]:
    """Compare the members' hashes, and yield each difference with the groups that disagree."""
    filled = {copy.name for copy in evidence.copies if copy.log.was_filled}
    filled |= {each.name for each in evidence.members if each.entry and each.entry.is_learner}
    return differences(digests_in(evidence), filled)


def sides_of(evidence: ClusterEvidence) -> list[History]:
    """Return the groups of members between whose data a person must choose, or nothing."""
    histories = histories_of(evidence.copies)
    if len(histories) > 1:
        return histories
    for difference in differences_in(evidence):
        majority_first = sorted(difference.sides, key=lambda side: side[0] in difference.outliers)
        sides = []
        for names in majority_first:
            sides.append(evidence.copies.only(x for x in evidence.copies if x.name in names))
        if all(sides):
            return sides
    return []
