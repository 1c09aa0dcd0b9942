"""Compares two raft logs.

In raft, two logs that have the same entry are equal up to that entry. A term and an index alone do
not prove this here: members that boot from older disks hand out the same terms again. So the
requests themselves are compared.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from etcdpilot.libs.wal.summary import EntryMark

ANCHORS = 8  # the first entry of each term is empty, so one is not enough


class Relation(Enum):
    """Says whether one copy of the data has the writes of another."""

    CONTAINS = "contains"
    DIFFERS = "differs"  # it lacks writes of the other, also if it is only behind
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class RaftLog:
    """Describes the end of a log, and single entries. Zeros mean that it could not be read."""

    term: int = 0  # no entry has a later one
    last: int = 0
    committed: int = 0
    marks: Mapping[int, EntryMark] = field(default_factory=dict, repr=False)  # by index
    was_filled: bool = False  # its database is a snapshot that a leader has sent
    written: int = 0  # the entries after this one change no data

    @property
    def anchors(self) -> frozenset[int]:
        """Return the indexes of its last committed entries, which another log must have."""
        return frozenset(at for at in self.marks if 0 <= self.committed - at < ANCHORS)

    def could_outvote(self, other: RaftLog) -> bool:
        """Tell whether the member with the `other` log would vote for this one."""
        return (self.term, self.last) >= (other.term, other.last)


NO_LOG = RaftLog()


def compare_logs(kept: RaftLog, other: RaftLog) -> Relation:
    """Tell whether `kept` has every entry that `other` knows as committed.

    Later entries of `other` do not count: each new leader overwrites such entries.
    """
    if not (kept.last and other.committed):
        return Relation.UNKNOWN
    committed_term = max((other.marks[at].term for at in other.anchors), default=0)
    if kept.last < other.committed or 0 < kept.term < committed_term:
        return Relation.DIFFERS
    shared = other.anchors & kept.marks.keys()
    if any(kept.marks[at].contradicts(other.marks[at]) for at in shared):
        return Relation.DIFFERS
    return Relation.CONTAINS if other.committed in shared else Relation.UNKNOWN
