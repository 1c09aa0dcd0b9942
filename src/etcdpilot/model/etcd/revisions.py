"""The revision at which a restored cluster begins.

A client that watches continues after the last revision that it has seen. If the restored cluster
had that revision too, the client would miss changes without an error. So the cluster begins above
all revisions of its earlier identities, and marks those as compacted.
"""

from datetime import UTC, datetime

from msgspec import Struct

# For the changes after the highest known revision, which cannot be counted.
BUMP = 1_000_000_000

# More than etcd can write. Revisions stay below 10^14 until 2056: Lua, and so APISIX, writes larger
# numbers with an exponent.
REVISIONS_PER_SECOND, EPOCH = 100_000, datetime(2025, 1, 1, tzinfo=UTC)
# Only a restore for which no old member has answered raises the revision by more.
UNSEEN_BUMP = 1000 * BUMP


class RevisionFloor(Struct, frozen=True):
    """What is known of the revisions that clients can have seen.

    `unrecorded_restores`: those whose revision the state lacks. Each has added up to BUMP.
    `raises`: False if the user keeps the revision of the snapshot.
    `by_etcd`: whether the restore tool of the cluster's release can raise it.
    `by_clock`: the bound for a snapshot of another cluster, whose later revisions are unknown. That
    may be this cluster before it was destroyed and built again, with the same clients.
    """

    seen: int = 0
    unrecorded_restores: int = 0
    raises: bool = True
    by_etcd: bool = True
    by_clock: int = 0

    def highest(self, of_snapshot: int, *, of_another: bool = False) -> int:
        known = max(self.seen, of_snapshot + self.unrecorded_restores * BUMP)
        return max(known, self.by_clock) if of_another else known


def revision_by_clock(now: datetime) -> int:
    """A bound for a cluster that cannot be asked. It needs no record, which may be lost or out of
    date, and grows faster than the revision of any cluster."""
    return int((now - EPOCH).total_seconds() * REVISIONS_PER_SECOND)
