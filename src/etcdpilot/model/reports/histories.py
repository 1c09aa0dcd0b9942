"""Decides whether members have one history of writes. Equal IDs and a quorum do not prove that:
etcd computes its IDs from the peer URLs and the token, and any new cluster has a quorum."""

from __future__ import annotations

from collections.abc import Sequence

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Command
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.reports.starts import StartQuestion
from etcdpilot.model.sentences import listed
from etcdpilot.model.units import plural


@dataclass(frozen=True, slots=True)
class DataCopy:
    """The data of one member, by its answers or by its files. None and "" mean not known."""

    name: str
    cluster_id: str
    member_id: str
    members: tuple[MemberEntry, ...] = ()
    revision: int | None = None
    keys: int | None = None
    url: str = ""  # empty if its files were read
    leader: int = 0  # only if it has a quorum
    started: float | None = None  # of its process
    place: StartQuestion | None = None
    stop: Command | None = None
    missing_in: frozenset[str] = frozenset()  # the members that lack writes of it
    found_in: frozenset[str] = frozenset()  # the members that have its newest write

    @property
    def has_keys(self) -> bool:
        return (self.revision or 0) > 1 if self.keys is None else self.keys > 0


History = tuple[DataCopy, ...]


def is_apart(copy: DataCopy, other: DataCopy) -> bool:
    """Tell whether there is evidence that `other` does not continue the history of `copy`."""
    if other.name in copy.missing_in:
        return True
    if copy.cluster_id and other.cluster_id and copy.cluster_id != other.cluster_id:
        return True
    if not (copy.leader and other.leader and copy.members and other.members):
        return False
    if len(copy.members) == len(other.members) == 1:
        starts = {copy.started, other.started} - {None}
        return copy.members != other.members or len(starts) > 1
    return not (lists_leader_of(copy, other) and lists_leader_of(other, copy))


def lists_leader_of(copy: DataCopy, other: DataCopy) -> bool:
    return any(each.id == other.leader for each in copy.members)


def histories_of(copies: Sequence[DataCopy]) -> list[History]:
    """Group the copies. Those that most others agree with come first, so a member that only lacks
    writes joins them, and makes no history of its own."""

    def rank(copy: DataCopy) -> tuple[bool, int, int]:
        disagreeing = sum(is_apart(copy, each) or is_apart(each, copy) for each in copies)
        return not copy.leader, disagreeing, -(copy.revision or 0)

    groups: list[list[DataCopy]] = []
    for copy in sorted(copies, key=rank):
        group = next((each for each in groups if not is_apart(copy, each[0])), None)
        if group is None:
            groups.append([copy])
        else:
            group.append(copy)
    return [tuple(each) for each in groups]


def with_only_copies_apart(history: History, leaving: Sequence[DataCopy]) -> list[History]:
    """Split off the leaving members that have writes which all staying members lack."""
    staying = tuple(each for each in history if each not in leaving)
    serving = {each.name for each in staying if each.leader}
    only_copies = tuple(each for each in leaving if serving and serving <= each.missing_in)
    return [staying, only_copies] if only_copies else [history]


def names_in(history: History) -> str:
    return listed(tuple(sorted(each.name for each in history)))


def summary_of(history: History) -> str:
    newest = history[0]
    keys = "keys not counted" if newest.keys is None else plural(newest.keys, "key")
    return (
        f"{names_in(history)}: {keys}, last revision {newest.revision or 'unknown'}, "
        f"cluster ID {newest.cluster_id or 'unknown'}"
    )
