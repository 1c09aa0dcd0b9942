"""Orders what a store has: by timeline, and within one by revision. No clock decides that.

Each restore begins a timeline, whose backups name the earlier ones. A restore on other hosts leaves
the old cluster running, so the timelines of a lineage form a tree. Its heads are separate
histories, and none of them is newer than another.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from copy import replace
from datetime import datetime
from typing import NamedTuple

from msgspec import Struct, field

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.origins import TimelineEnd
from etcdpilot.libs.snapshot.values import Manifest
from etcdpilot.model.etcd.revisions import UNSEEN_BUMP

Ancestors = tuple[TimelineEnd, ...]  # the oldest first


class Reach(NamedTuple):
    """The newest data of a timeline."""

    revision: int
    at: datetime


def timeline_of(manifest: Manifest) -> str:
    _, dash, suffix = manifest.lineage.partition("-")
    return as_hex(manifest.cluster_id or 0) + dash + suffix


def order_in_timeline(manifest: Manifest) -> tuple[int, int, datetime]:
    """A change of the users has no revision, but a generation."""
    return manifest.revision, manifest.state.generation if manifest.state else 0, manifest.taken_at


class Timelines(Struct, frozen=True):
    ancestors: Mapping[str, Ancestors] = field(default_factory=dict)
    reach: Mapping[str, Reach] = field(default_factory=dict)

    @classmethod
    def of(cls, manifests: Iterable[Manifest]) -> Timelines:
        timelines, reach, declared = cls(), {}, {}
        for manifest in sorted(manifests, key=order_in_timeline):
            reach[timeline_of(manifest)] = Reach(manifest.revision, manifest.taken_at)
            if manifest.restored_from:
                declared[timeline_of(manifest)] = manifest.restored_from
        for timeline, ancestors in declared.items():
            timelines = timelines.with_history(timeline, ancestors)
        return replace(timelines, reach=reach)

    def with_history(self, head: str, ancestors: Ancestors) -> Timelines:
        earlier = {end.timeline: ancestors[:at] for at, end in enumerate(ancestors)}
        return replace(self, ancestors={**earlier, **self.ancestors, head: ancestors})

    def with_guesses(self, by_time: Iterable[Manifest], lineages: Mapping[str, str]) -> Timelines:
        """Give ancestors to the timelines of earlier releases, whose backups name none. Each
        continues the last one of its lineage that was silent when it began."""
        ancestors = dict(self.ancestors)
        for first in by_time:
            if (timeline := timeline_of(first)) in ancestors:
                continue
            silent = [
                (reach.at, other)
                for other, reach in self.reach.items()
                if other in ancestors and reach.at <= first.taken_at
                if len({lineages.get(timeline), lineages.get(other)} - {None}) < 2
            ]
            ancestors[timeline] = ()
            if silent:
                _, last = max(silent)
                was_unseen = first.revision - self.reach[last].revision > UNSEEN_BUMP
                end = TimelineEnd(last, first.taken_at, may_run=was_unseen)
                ancestors[timeline] = (*ancestors[last], end)
        return replace(self, ancestors=ancestors)

    def reaching(self, timeline: str, reach: Reach) -> Timelines:
        furthest = max(reach, self.reach.get(timeline, reach))
        return replace(self, reach={**self.reach, timeline: furthest})

    def depth(self, timeline: str) -> int:
        """Count the restores before it."""
        return len(self.ancestors.get(timeline, ()))

    def order(self, manifest: Manifest) -> tuple[int, datetime, str, int, int, datetime]:
        """Sort from old to new. The first date only arranges timelines that are not related."""
        timeline = timeline_of(manifest)
        return self.depth(timeline), self.reach[timeline].at, timeline, *order_in_timeline(manifest)

    def went_on(self, end: TimelineEnd) -> bool:
        return end.timeline in self.reach and end.is_passed_by(*self.reach[end.timeline])

    def shared_with_others(self, head: str) -> set[str]:
        """Name the timelines before its last fork. The cluster that was left there needs them."""
        ends = self.ancestors.get(head, ())
        forks = (at for at, end in enumerate(ends, 1) if end.may_run or self.went_on(end))
        return {end.timeline for end in ends[: max(forks, default=0)]}

    def replaced_by(self, head: str) -> set[str]:
        """Name the earlier timelines that are known to have ended."""
        ends = self.ancestors.get(head, ())
        return {end.timeline for end in ends if not (end.may_run or self.went_on(end))}

    def heads(self, among: Collection[str]) -> list[str]:
        """Name those that no other one replaces. More than one is a fork."""
        heads = set(among).difference(*map(self.replaced_by, among))
        return sorted(heads, key=lambda each: (self.depth(each), each))
