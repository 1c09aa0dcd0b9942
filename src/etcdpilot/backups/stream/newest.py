"""Answers "what is the newest data?" from the store, over snapshots and recorded changes."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from etcdpilot.backups.catalogue import StoredBackups
from etcdpilot.backups.stream.chains import Chain
from etcdpilot.backups.stream.segments import SegmentHead
from etcdpilot.backups.timelines import timeline_of
from etcdpilot.libs.snapshot.values import Manifest

Position = tuple[int, int]  # the number of restores before it, and the revision
NOTHING: Position = (-1, 0)


class NewestData(Struct, frozen=True):
    """Holds the newest of each kind that is not known to be damaged. `is_at_end`: no damaged
    segment follows `recorded`, so `--at latest` gives it."""

    stored: StoredBackups
    snapshot: Manifest | None
    recorded: SegmentHead | None
    is_at_end: bool

    @classmethod
    def of(cls, stored: StoredBackups, chains: Sequence[Chain]) -> NewestData:
        snapshot = next((x for x in reversed(stored.own) if x.name not in stored.damage), None)
        usable = [each.usable for chain in chains for each in chain.stretches if each.usable]
        if not usable:
            return cls(stored, snapshot, None, is_at_end=False)
        end, chain = usable[-1], chains[-1]
        is_last = (end.cluster_id, end.number) == (chain.cluster_id, chain.length)
        return cls(stored, snapshot, end, is_last and not chain.lost_end)

    @property
    def saved_to(self) -> Position:
        snapshot, tree = self.snapshot, self.stored.attribution.tree
        return (tree.depth(timeline_of(snapshot)), snapshot.revision) if snapshot else NOTHING

    @property
    def recorded_to(self) -> Position:
        end, tree = self.recorded, self.stored.attribution.tree
        return (tree.depth(end.cluster_id), end.last) if end else NOTHING

    @property
    def snapshot_is_newer(self) -> bool:
        return self.saved_to > self.recorded_to

    @property
    def recording_is_newer(self) -> bool:
        return self.recorded_to > self.saved_to

    @property
    def snapshot_repeats_recording(self) -> bool:
        """Tell whether `latest` has the last recorded keys, and the users of a later time."""
        snapshot, end = self.snapshot, self.recorded
        if not (snapshot and end and self.saved_to == self.recorded_to):
            return False
        is_usable = snapshot in self.stored.sound and snapshot.name == self.stored.latest
        return is_usable and snapshot.taken_at > end.until

    @property
    def words(self) -> tuple[str, ...]:
        """Return the arguments with which `restore` takes the newest data."""
        is_forked = len(self.stored.attribution.heads) > 1  # the other side may have no recording
        if self.recorded is None or not self.recording_is_newer or is_forked:
            return ("latest",)
        return ("--at", "latest") if self.is_at_end else ("--revision", str(self.recorded.last))
