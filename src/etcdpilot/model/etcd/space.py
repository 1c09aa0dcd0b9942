"""When a database counts as nearly full, and when its free space is worth a defragmentation.
`status`, `doctor`, `defrag` and `recover nospace` all ask here."""

from collections.abc import Mapping

MIB = 2**20
DEFAULT_QUOTA = 2 << 30  # bytes; etcd's own, when no option names another
QUOTA_OPTION = "quota-backend-bytes"
NEARLY_FULL, FULL = 0.75, 0.95  # of the quota
FREE_SHARE, FREE_BYTES = 0.45, 100 * MIB  # of the file; both must be reached
FREE_OF_QUOTA = 0.05  # in place of FREE_BYTES if that is less, so for quotas below 2 GB
RELIEF = 0.1  # of the quota: so much free space is worth it in a file that is nearly full


def is_nearly_full(size: int, quota: int | None) -> bool:
    """Never if the quota is unknown (None or 0), or switched off (negative)."""
    return quota is not None and 0 < quota * NEARLY_FULL <= size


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
