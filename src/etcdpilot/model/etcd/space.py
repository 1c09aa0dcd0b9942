"""When a database counts as nearly full, and when its free space is worth a defragmentation.
`status`, `doctor`, `defrag` and `recover nospace` all ask here."""

from collections.abc import Mapping
from enum import Enum

from msgspec import Struct

MIB = 2**20
DEFAULT_QUOTA = 2 << 30  # bytes; etcd's own, when no option names another
QUOTA_OPTION = "quota-backend-bytes"
NEARLY_FULL, FULL = 0.75, 0.95  # of the quota
FREE_SHARE, FREE_BYTES = 0.45, 100 * MIB  # of the file; both must be reached
FREE_OF_QUOTA = 0.05  # in place of FREE_BYTES if that is less, so for quotas below 2 GB
RELIEF = 0.1  # of the quota: so much free space is worth it in a file that is nearly full

# A line of 100 Mbit/s, or a disk with 2,500 reads a second: etcd reads its database page by page.
SLOWEST_BYTES_A_SECOND = 10 * 2**20


def is_nearly_full(size: int, quota: int | None) -> bool:
    """Never if the quota is unknown (None or 0), or switched off (negative)."""
    return quota is not None and 0 < quota * NEARLY_FULL <= size


def is_full(size: int, quota: int) -> bool:
    """Tell whether etcd would refuse writes at once, or after a few. Never without a quota."""
    return 0 < quota * FULL <= size


def least_free_bytes(quota: int | None) -> float:
    return min(FREE_BYTES, FREE_OF_QUOTA * quota) if quota and quota > 0 else FREE_BYTES


def is_worth_defragmenting(size: int, in_use: int, quota: int | None) -> bool:
    free = size - in_use
    if quota and is_nearly_full(size, quota) and free >= RELIEF * quota:
        return True
    return free >= least_free_bytes(quota) and free >= FREE_SHARE * size


def quota_in(options: Mapping[str, str]) -> int:
    given = options.get(QUOTA_OPTION, "")
    return (given.isdecimal() and int(given)) or DEFAULT_QUOTA


class Compaction(Enum):
    """Its value is the number of revisions that it keeps. A defragmentation follows each."""

    OLD_HISTORY = 1000
    ALL_HISTORY = 0  # needs consent, because it cancels watches


class SpaceForecast(Struct, frozen=True):
    """Says how many bytes each compaction would leave on the fullest member."""

    quota: int
    file: int
    after: dict[Compaction, int]
    has_alarm: bool
    tried: frozenset[Compaction] = frozenset()
    may_delete_history: bool = False

    @property
    def choice(self) -> Compaction | None:
        """Return the compaction to make, or None if only a larger quota or fewer keys help.

        The mildest one that leaves room to grow is best. But writes do not wait for an answer if
        the mild one brings them back.
        """
        enough = [each for each in Compaction if self.after[each] < NEARLY_FULL * self.quota]
        helpful = [each for each in Compaction if self.brings_relief(each)]
        if self.has_alarm and Compaction.OLD_HISTORY in helpful and not self.may_delete_history:
            return Compaction.OLD_HISTORY
        return next(iter((*enough, *helpful)), None)

    def brings_relief(self, compaction: Compaction) -> bool:
        if self.tried & {compaction, Compaction.ALL_HISTORY}:
            return False
        if self.has_alarm:
            return self.after[compaction] < FULL * self.quota
        return self.file - self.after[compaction] >= RELIEF * self.quota


# How much longer something may take because the database is large.


def seconds_for(size: int) -> float:
    """To load, hash, compact or send a database of so many bytes."""
    return size / SLOWEST_BYTES_A_SECOND
