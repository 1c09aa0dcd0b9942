"""Decides which kept copies may be deleted, and describes what only they contain."""

from collections.abc import Mapping
from enum import Enum

from msgspec import Struct, field

from etcdpilot.model.key_counts import KeyCounts
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.copies import DataCopy


class Hold(Enum):
    """Says why a kept copy stays."""

    LIVE = "live"
    OPEN = "open"
    NESTED = "nested"
    RESTORE = "restore"
    REBUILD = "rebuild"
    CHANGED = "changed"
    UNIDENTIFIED = "unidentified"
    LAST_DATA = "last-data"
    FAILED = "failed"


class PresentData(Struct, frozen=True):
    """Describes the data with which the copies are compared."""

    member: str
    serves: bool  # it has a leader, and keys
    revision: int = 0  # by its own answer


class JudgedCopy(Struct, frozen=True):
    copy: DataCopy
    counts: Known[KeyCounts] | Unknown  # `lost` are the keys that the present data lacks
    hold: Hold | None = None
    notes: tuple[str, ...] = ()
    fingerprint: str = ""
    is_deleted: bool = False
    left: tuple[str, ...] = ()  # directories with files that are not etcd's
    v2_keys: int = 0  # no restore or rejoin is known to have kept them


class CopyPruning(Struct, frozen=True):
    copies: tuple[JudgedCopy, ...]
    present: PresentData | None = None  # None if no member has data that can be read
    unexamined: Mapping[str, str] = field(default_factory=dict)

    @property
    def going(self) -> tuple[JudgedCopy, ...]:
        return self.held_by(None)

    def held_by(self, hold: Hold | None) -> tuple[JudgedCopy, ...]:
        return tuple(each for each in self.copies if each.hold is hold)


def may_be_last_data(counts: Known[KeyCounts] | Unknown, present: PresentData | None) -> bool:
    """Tell whether the cluster may need this copy to get its data back.

    Old data nearly always has keys that were changed since, so that alone does not count. But a
    quorum proves little: the members may have started empty.
    """
    if present is None:
        return True
    if isinstance(counts, Unknown):
        return not present.serves
    keys = counts.value
    if not (keys.lost or keys.changed):
        return False
    is_newer = keys.revision_before > keys.revision_after
    may_be_needed = keys.lost > 0 and not present.serves  # as the source of a repair
    return 2 * keys.lost > keys.keys_before or is_newer or may_be_needed


def has_unique_data(judged: JudgedCopy, present: PresentData | None) -> bool:
    """Tell whether it may be the last data, also by what no comparison of keys has shown."""
    if present is None or judged.v2_keys:
        return True
    is_newer = (judged.copy.revision or 0) > present.revision
    return (isinstance(judged.counts, Unknown) and is_newer) or may_be_last_data(
        judged.counts, present
    )


def is_covered(now: JudgedCopy, shown: JudgedCopy) -> bool:
    """Tell whether the answer to what was `shown` still holds: no further key is only there."""
    if isinstance(now.counts, Known) and isinstance(shown.counts, Known):
        after, before = now.counts.value, shown.counts.value
        # Clients keep changing values, so only a jump counts.
        return (
            now.hold is None and after.lost <= before.lost and after.changed <= 2 * before.changed
        )
    return now.hold is None and isinstance(shown.counts, Unknown)
