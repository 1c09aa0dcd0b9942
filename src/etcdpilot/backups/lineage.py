"""Decides whose a backup or a chain is. Several clusters may have one name and one store.

A lineage is a cluster with all IDs that restores and recoveries have given it, and is named after
the first. Each ID is a timeline. With a `token` in the cluster file, two clusters can get the same
ID, so the names of their lineages and timelines end with `-` and a random suffix.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from datetime import datetime
from itertools import pairwise

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.values import Manifest
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import NamedRefusal, SpecError
from etcdpilot.model.etcd.revisions import BUMP
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import FORMER, LINEAGE_SUFFIX, SAVED_CLUSTER

# What this command reads in place of its own backups: a lineage, a timeline, or ANOTHER_CLUSTER.
REQUESTED: ContextVar[str] = ContextVar("requested_lineage", default="")
ANOTHER_CLUSTER = "another"


class UnclearLineage(NamedRefusal):
    """The user has to say whose backups are meant."""

    code = "BAK-010"
    promise = code


@dataclass(frozen=True, slots=True)
class Lineage:
    """`timelines`: when each has ended, the oldest first. Empty if the state knows no cluster."""

    timelines: Mapping[str, datetime | None] = field(default_factory=dict)
    suffix: str = ""

    @classmethod
    def of(cls, state: StateFolder | None) -> Lineage:
        if state is None:
            return cls()
        identity = None
        with suppress(SpecError):  # backups stay readable with a damaged state
            identity = state.identity()
        if identity is None or not identity.formed:
            saved = state.read(SAVED_CLUSTER)
            return cls({saved: None} if saved else {})
        suffix = state.read(LINEAGE_SUFFIX)
        ended = {x.cluster_id + suffix: datetime.fromisoformat(x.until) for x in state.read(FORMER)}
        return cls({**ended, identity.cluster_id + suffix: None}, suffix)

    def timeline(self, cluster_id: int | None) -> str:
        return as_hex(cluster_id or 0) + self.suffix

    def name_for(self, cluster_id: int | None, later_ids: Collection[str] = ()) -> str:
        """Return the lineage that a new backup with this ID names."""
        timeline = self.timeline(cluster_id)
        is_own = timeline in self.timelines or as_hex(cluster_id or 0) in later_ids
        return next(iter(self.timelines), timeline) if is_own else timeline

    def includes(self, timeline: str, at: datetime | None) -> bool:
        """A timeline that goes on after its end is another cluster's: this one was restored
        elsewhere, with a copy of the state."""
        end = self.timelines.get(timeline)
        return timeline in self.timelines and (end is None or at is None or at <= end)

    def owns(self, manifest: Manifest) -> bool:
        return self.includes(timeline_of(manifest), manifest.taken_at)


def timeline_of(manifest: Manifest) -> str:
    _, dash, suffix = manifest.lineage.partition("-")
    return as_hex(manifest.cluster_id or 0) + dash + suffix


def request_running_cluster(state: StateFolder | None, cluster_id: int) -> None:
    """Make this task read the backups of the cluster that answers, if the state lacks its ID."""
    own = Lineage.of(state)
    if not REQUESTED.get() and own.timeline(cluster_id) not in own.timelines:
        REQUESTED.set(as_hex(cluster_id))


@dataclass(frozen=True, slots=True)
class Attribution:
    """The files of one name in a store that a command is about. `lineages`: by timeline, as far as
    manifests name them; those of earlier releases do not."""

    own: Lineage = field(default_factory=Lineage)
    lineages: Mapping[str, str] = field(default_factory=dict)
    requested: str = ""

    @classmethod
    def of(cls, own: Lineage, manifests: Collection[Manifest]) -> Attribution:
        lineages: dict[str, str] = {}
        for manifest in manifests:
            timeline = timeline_of(manifest)
            # A machine without the state takes the present ID for the first one.
            if manifest.lineage and lineages.get(timeline, timeline) == timeline:
                lineages[timeline] = manifest.lineage
        # Earlier releases name no lineage. But a restore raises the revision, unlike a new start.
        by_time = sorted(manifests, key=lambda each: each.taken_at)
        for pair in pairwise(by_time):
            if pair[1].revision < BUMP and len(set(map(timeline_of, pair))) > 1:
                lineages = {timeline_of(each): timeline_of(each) for each in pair} | lineages
        requested = REQUESTED.get()
        if requested == ANOTHER_CLUSTER and all(map(own.owns, manifests)):
            requested = ""
        return cls(own, lineages, requested)

    @property
    def is_certain(self) -> bool:
        """Tell whether the state or the user names one cluster. If not, several may be selected."""
        return self.requested != ANOTHER_CLUSTER and bool(self.requested or self.own.timelines)

    def lineage_of(self, timeline: str) -> str:
        return self.lineages.get(timeline, timeline)

    def selects(self, timeline: str, at: datetime | None) -> bool:
        if not self.is_certain:
            return not self.own.includes(timeline, at)
        if self.requested:
            return self.lineage_of(timeline) == self.lineage_of(self.requested)
        return self.own.includes(timeline, at)

    def selects_backup(self, manifest: Manifest) -> bool:
        return self.selects(timeline_of(manifest), manifest.taken_at)

    def later_timelines(self, manifests: Collection[Manifest]) -> set[str]:
        """Return the timelines from restores after this copy of the state was made. One that runs
        beside ours is a clone."""
        name = next(iter(self.own.timelines), None)
        newest = max((each.taken_at for each in manifests if self.own.owns(each)), default=None)
        related = {timeline_of(each) for each in manifests if each.lineage == name}
        parallel = {timeline_of(each) for each in manifests if newest and each.taken_at < newest}
        return related - parallel - self.own.timelines.keys()

    def require_newest_timeline(self, manifests: Collection[Manifest]) -> None:
        """Refuse `latest` if the lineage was restored after this copy of the state was made."""
        if self.requested or not any(map(self.own.owns, manifests)):
            return
        if self.later_timelines(manifests):
            name = next(iter(self.own.timelines))
            raise UnclearLineage(
                "The store has newer backups, from a restore that this state does not know. Nothing was changed.",
                why="The state may be an outdated copy.",
                remedy=Remedy(
                    f"Add --lineage {name} to use the newest, or name an older backup:",
                    Command("backup list"),
                ),
            )

    def require_one(self, selected: Collection[str], stored: Iterable[str]) -> None:
        """Refuse to choose among these timelines if all are foreign, or of several clusters."""
        names = sorted({self.lineage_of(each) for each in selected or stored})
        named = {self.lineages[each] for each in selected if each in self.lineages}
        advice = "Add --lineage ID to say which one you mean."
        if names and not selected:
            what = "The store has this only from another cluster with the same name."
            advice += " For a restore, --of-another-cluster does too." if len(names) == 1 else ""
        elif len(named) > 1 and not self.is_certain:
            what = "The store has backups of several clusters with this name."
        else:
            return
        raise UnclearLineage(
            f"{what} Nothing was changed.",
            why=f"Lineages: {', '.join(names)}.",
            remedy=Remedy(f"{advice} To see their backups:", Command("backup list")),
        )
