"""Has the one order in which a cluster gets other data: by a restore, a rebuild or an undo.

The invariant: old and new data never start together, and the new data has each write that the
members had at their stop, unless the user has accepted its loss.
"""

from collections.abc import Iterator

from msgspec import Struct

from etcdpilot.model.steps.restore_steps import (
    ActivateRestoredData,
    PrepareData,
    SwitchToRestoredCluster,
)
from etcdpilot.model.steps.steps import StartMembers, Step

Names = tuple[str, ...]
Steps = tuple[Step, ...]


def replace_data(left: Replacement) -> Iterator[Step]:
    """Yield the steps that are left, in the order that keeps the invariant."""
    # Stage. This takes long and can fail, so the old cluster still runs.
    yield from left.before_staging
    if left.unstaged:
        yield PrepareData(left.unstaged, left.source)

    # Stop, and read again. If a log has grown beyond the staged data, the command plans again.
    if left.stopping is not None:
        yield from left.before_stop
        yield SwitchToRestoredCluster(left.stopping, left.members, left.cluster_id, left.because)

    # Block each start with old data, and only then swap. The old data is renamed, never deleted.
    yield from left.blocking
    if left.unswapped:
        yield ActivateRestoredData(left.unswapped)

    # Start. From here on, both clusters may have acknowledged writes.
    if left.unstarted:
        yield StartMembers(left.unstarted)

    # Prove that the members serve the new data, before their clients come back.
    yield from left.proving


class Replacement(Struct, frozen=True):
    """Says what is left of a replacement. The platform adds its own steps at the named places."""

    source: str
    members: Names  # of the new cluster
    cluster_id: str  # hex
    because: str
    before_staging: Steps = ()
    unstaged: Names = ()
    before_stop: Steps = ()
    stopping: Names | None = None  # None: the members have stopped, and were read again
    blocking: Steps = ()
    unswapped: Names = ()
    unstarted: Names = ()
    proving: Steps = ()
