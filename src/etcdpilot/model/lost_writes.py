"""Describes writes that a new cluster would lack, as values that a consent can cover."""

from dataclasses import dataclass, field
from enum import Enum, auto

OPEN_END = 1 << 63


class LossKind(Enum):
    """Says how writes are known or feared to be missing, and what the ranges of the loss count."""

    ALL_KEYS = auto()
    REVISIONS = auto()  # revisions that the source lacks
    GAPS = auto()  # keys that may be outdated
    LOG_ENTRIES = auto()  # raft indexes
    LATER_TERM = auto()  # raft indexes
    UNREAD_LOG = auto()  # raft indexes
    UNPROVEN = auto()  # revisions that a compaction hides
    V2_KEYS = auto()  # keys
    CONFLICT = auto()  # records that differ from those of another copy
    UNREAD_COPY = auto()  # revisions that a store or backup may have


@dataclass(frozen=True, slots=True)
class Loss:
    """Is one gap in the data of a new cluster. Its sentence is only for people."""

    kind: LossKind
    source: str  # the copy that lacks the writes
    copy: str = ""  # the one that has them, if any is known
    ranges: tuple[tuple[int, int], ...] = ()  # with both ends
    sentence: str = field(default="", compare=False)

    def __str__(self) -> str:
        return self.sentence

    def is_within(self, other: Loss) -> bool:
        """Tell whether who has accepted the `other` loss has accepted this one too."""
        if (self.kind, self.source, self.copy) != (other.kind, other.source, other.copy):
            return False
        return all(
            any(low <= first and last <= high for low, high in other.ranges)
            for first, last in self.ranges
        )


def lacking(source: str, revision: int, copy: str, up_to: int | None, sentence: str) -> Loss:
    """Return the loss of the revisions after those of the source, perhaps without a known end."""
    last = OPEN_END if up_to is None else up_to
    return Loss(LossKind.REVISIONS, source, copy, ((min(revision + 1, last), last),), sentence)
