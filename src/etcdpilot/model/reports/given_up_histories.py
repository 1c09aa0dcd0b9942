"""Groups the data that a change replaces by its histories, so that each gets one way back."""

from collections.abc import Collection, Mapping, Sequence
from copy import replace

from etcdpilot.model.reports.copies import Copies, DataCopy
from etcdpilot.model.reports.raft_logs import RaftLog, Relation
from etcdpilot.model.state.restore_record import GivenUpCopy, LogEnd


def given_up_beside(
    copies: Copies, leaving: Sequence[DataCopy], keeps: Collection[str]
) -> list[GivenUpCopy]:
    """Return the `leaving` copies with writes that the staying members are not known to have.

    `keeps`: the history that a person has chosen. A quorum beside it proves nothing.
    """
    staying = copies.only(x for x in copies if x not in leaving and (x.name in keeps or not keeps))

    def has_own_writes(copy: DataCopy) -> bool:
        if not copies.has_own_writes(copy) or copy.name in keeps:
            return False
        if keeps and (copy.revision or copy.log.committed):
            return bool(copy.leader) or copies.of(copy).found_in.isdisjoint(keeps)
        return bool(copy.revision) and not staying.may_set_aside(copy)

    own = as_sides(copies.only(x for x in copies if x not in staying and has_own_writes(x)))
    names = set(map(owner_of, leaving))
    return [each for each in own if each.member in names]


def sides_of_survivors(
    survivors: Copies, left_out: Mapping[str, LogEnd] | None = None, old_id: str = ""
) -> list[GivenUpCopy]:
    """Group the data that a recovery or rebuild has read. Empty data leads nowhere.

    Of the members that are `left_out`, only the logs were read.
    """
    written = (each for each in survivors if not each.has_no_write)
    copies = [each.with_storage(is_damaged=not each.salvaged.is_exact) for each in written]
    for name, log in (left_out or {}).items():
        if log.index:
            copies.append(DataCopy(name, old_id, log=RaftLog(log.term, log.index)))
    is_of_kubernetes = any(each.salvaged.source.programs.kubernetes for each in survivors)
    return as_sides(survivors.only(copies), is_of_kubernetes=is_of_kubernetes)


def as_sides(copies: Copies, *, is_of_kubernetes: bool = False) -> list[GivenUpCopy]:
    """Group the copies, so that the best one of each side has the writes of its others."""
    sides: list[list[DataCopy]] = []
    for copy in sorted(copies, key=rank_of, reverse=True):
        side = next((each for each in sides if continues(copies, each[0], copy)), None)
        if side is None:
            sides.append([copy])
        else:
            side.append(copy)
    given_up: list[GivenUpCopy] = []
    for side in sides:
        shared = GivenUpCopy("", side[0].cluster_id, tuple(map(owner_of, side)))
        shared = replace(shared, is_of_kubernetes=is_of_kubernetes)
        given_up += (replace(shared, member=owner_of(x), rank=rank_of(x)) for x in side)
    return given_up


def continues(copies: Copies, best: DataCopy, other: DataCopy) -> bool:
    if best.leader and other.leader:
        is_one_group = (best.cluster_id, best.leader) == (other.cluster_id, other.leader)
        return is_one_group and best.name not in copies.of(other).missing_in
    differs = copies.compare(best, other) is Relation.DIFFERS
    return not (differs or copies.may_have_forked(best, other))


def rank_of(copy: DataCopy) -> tuple[int, ...]:
    """A leader has each write that its side acknowledges until it stops."""
    leads = bool(copy.leader) and copy.leader == int(copy.member_id or "0", 16)
    last = max(copy.log.last, copy.process.raft_index)
    return int(leads), int(not copy.storage.is_damaged), copy.log.term, last, copy.revision or 0


def owner_of(copy: DataCopy) -> str:
    """Name the member beside whose data it will be kept."""
    return copy.place.name if copy.place else copy.name
