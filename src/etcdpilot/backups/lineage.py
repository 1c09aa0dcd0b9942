"""Decides whose a backup or a chain is, and in which order they are. Several clusters may have one
name and one store.

A lineage is a cluster with all IDs that restores and recoveries have given it, and is named after
the first. Each ID is a timeline. With a `token` in the cluster file, two clusters can get the same
ID, so the names of their lineages and timelines end with `-` and a random suffix.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from contextvars import ContextVar
from copy import replace
from datetime import datetime
from itertools import pairwise
from typing import NamedTuple

from msgspec import Struct, field

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.origins import TimelineEnd
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import NamedRefusal, SpecError
from etcdpilot.model.etcd.revisions import BUMP, UNSEEN_BUMP
from etcdpilot.model.units import time_text
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import LINEAGE_SUFFIX, SAVED_CLUSTER

Ancestors = tuple[TimelineEnd, ...]  # the oldest first

# What this command reads in place of its own backups: ANOTHER_CLUSTER, a lineage by its name or by
# any of its timelines, or one history of a fork as LINEAGE/TIMELINE.
REQUESTED: ContextVar[str] = ContextVar("requested_lineage", default="")
ANOTHER_CLUSTER = "another"


# Orders what a store has: by timeline, and within one by revision. No clock decides that.
#
# Each restore begins a timeline, whose backups name the earlier ones. A restore on other hosts
# leaves the old cluster running, so the timelines of a lineage form a tree. Its heads are separate
# histories, and none of them is newer than another.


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


class UnclearLineage(NamedRefusal):
    """The user has to say whose backups are meant."""

    code = "BAK-010"
    promise = code


class Lineage(Struct, frozen=True):
    """`timelines`: how each has ended, the oldest first. Empty if the state knows no cluster."""

    timelines: Mapping[str, TimelineEnd | None] = field(default_factory=dict)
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
        ends = tuple(
            TimelineEnd(
                x.cluster_id + suffix,
                datetime.fromisoformat(x.until),
                x.revision,
                x.may_run,
                x.partly_seen,
            )
            for x in state.former()
        )
        return cls.up_to(identity.cluster_id + suffix, ends, suffix)

    @classmethod
    def up_to(cls, head: str, ends: Ancestors, suffix: str = "") -> Lineage:
        return cls({**{each.timeline: each for each in ends}, head: None}, suffix)

    @property
    def head(self) -> str:
        return next((name for name, end in self.timelines.items() if end is None), "")

    @property
    def ends(self) -> Ancestors:
        return tuple(filter(None, self.timelines.values()))

    def timeline(self, cluster_id: int | None) -> str:
        return as_hex(cluster_id or 0) + self.suffix

    def name_for(self, cluster_id: int | None, later_ids: Collection[str] = ()) -> str:
        """Return the lineage that a new backup with this ID names."""
        timeline = self.timeline(cluster_id)
        is_own = timeline in self.timelines or as_hex(cluster_id or 0) in later_ids
        return next(iter(self.timelines), timeline) if is_own else timeline

    def includes(self, timeline: str, revision: int, at: datetime | None) -> bool:
        """A timeline that goes on after its end is another cluster's: this one was restored
        elsewhere, with a copy of the state."""
        end = self.timelines.get(timeline)
        return timeline in self.timelines and not (end and at and end.is_passed_by(revision, at))

    def owns(self, manifest: Manifest) -> bool:
        return self.includes(timeline_of(manifest), manifest.revision, manifest.taken_at)


def request_running_cluster(state: StateFolder | None, cluster_id: int) -> None:
    """Make this task read the backups of the cluster that answers, if the state lacks its ID."""
    own = Lineage.of(state)
    if not REQUESTED.get() and own.timeline(cluster_id) not in own.timelines:
        REQUESTED.set(as_hex(cluster_id))


class Attribution(Struct, frozen=True):
    """The files of one name in a store that a command is about. `lineages`: by timeline, as far as
    manifests name them; those of earlier releases do not."""

    own: Lineage = field(default_factory=Lineage)
    lineages: Mapping[str, str] = field(default_factory=dict)
    requested: str = ""
    tree: Timelines = field(default_factory=Timelines)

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
        tree = Timelines.of(manifests)
        for at, timeline in enumerate(own.timelines):
            tree = tree.with_history(timeline, own.ends[:at])
        return cls(own, lineages, requested, tree.with_guesses(by_time, lineages))

    @property
    def is_certain(self) -> bool:
        """Tell whether the state or the user names one cluster. If not, several may be selected."""
        return self.requested != ANOTHER_CLUSTER and bool(self.requested or self.own.timelines)

    def lineage_of(self, timeline: str) -> str:
        return self.lineages.get(timeline, timeline)

    def history_of(self, head: str) -> Lineage:
        return Lineage.up_to(head, self.tree.ancestors.get(head, ()))

    def selects(self, timeline: str, revision: int = 0, at: datetime | None = None) -> bool:
        if not self.is_certain:
            return not self.own.includes(timeline, revision, at)
        if head := self.requested.partition("/")[2]:
            return self.history_of(head).includes(timeline, revision, at)
        if self.requested:
            return self.lineage_of(timeline) == self.lineage_of(self.requested)
        return self.own.includes(timeline, revision, at)

    def selects_backup(self, manifest: Manifest) -> bool:
        return self.selects(timeline_of(manifest), manifest.revision, manifest.taken_at)

    @property
    def heads(self) -> list[str]:
        """Name the last timeline of each history that is selected."""
        if head := self.requested.partition("/")[2] if self.requested else self.own.head:
            return [head]
        return self.tree.heads(list(filter(self.selects, self.tree.reach)))

    @property
    def shared_timelines(self) -> set[str]:
        """Name those in which nothing may be deleted, because another cluster may need them."""
        heads = self.heads
        if len(heads) != 1:
            return set(self.tree.reach)
        own = () if "/" in self.requested else self.tree.shared_with_others(self.own.head)
        return self.tree.shared_with_others(heads[0]).union(own)

    @property
    def relatives(self) -> set[str]:
        """Name the timelines of this lineage that the state does not know."""
        name = next(iter(self.own.timelines), None)
        related = {each for each, lineage in self.lineages.items() if lineage == name}
        return related - self.own.timelines.keys()

    @property
    def later_timelines(self) -> set[str]:
        """Name the timelines that have replaced ours since this copy of the state was made."""
        return {each for each in self.relatives if self.own.head in self.tree.replaced_by(each)}

    @property
    def rivals(self) -> list[str]:
        """Name the heads of the histories that went on beside that of the state."""
        if self.requested:
            return []
        continued = {end.timeline for end in self.own.ends if self.tree.went_on(end)}
        return self.tree.heads(self.relatives | continued)

    def option_for(self, head: str) -> str:
        """Return the value of --lineage that selects only this history."""
        return f"{self.lineage_of(next(iter(self.history_of(head).timelines)))}/{head}"

    def require_one_history(self, heads: Sequence[str], again: Command | None = None) -> None:
        """Refuse to choose between the sides of a fork. `again` repeats the command."""
        if len(heads) < 2:
            return
        choices: list[str | Command] = []
        again = again and again.without("--lineage")
        for head in heads:
            option = self.option_for(head)
            choices.append(self.description_of(head))
            choices.append(
                again.option("--lineage", option) if again else f"    --lineage {option}"
            )
        raise UnclearLineage(
            "The backup store has separate histories of this cluster. Nothing was changed.",
            why="It was restored without its old members: after their loss, or as a clone while they went on.",
            remedy=Remedy(*choices),
        ).with_facts(topic="history", lineages=list(map(self.option_for, heads)))

    def description_of(self, head: str) -> str:
        reach, ends = self.tree.reach.get(head), self.tree.ancestors.get(head, ())
        forks = [each for each in ends if each.may_run or self.tree.went_on(each)]
        what = "The cluster before that restore"
        if ends:
            place = " without the old members" if forks else ""
            what = f"The cluster that was restored{place} at {time_text((forks or ends)[-1].at)}"
        whose = ", which this state manages" if head == self.own.head else ""
        data = f"revision {reach.revision} of {time_text(reach.at)}" if reach else "no backup yet"
        return f"{what}{whose}, with {data}:"

    def require_newest_timeline(
        self, manifests: Collection[Manifest], again: Command | None = None, later: bool = False
    ) -> None:
        """Refuse `latest` if the lineage was restored after this copy of the state was made.
        `later`: a copy of the state shows that, even if no backup does."""
        if self.requested or not manifests:
            return
        if later or self.later_timelines:
            name = next(iter(self.own.timelines))
            raise UnclearLineage(
                "The store has newer backups, from a restore that this state does not know. Nothing was changed.",
                why="The state may be an outdated copy.",
                remedy=Remedy(
                    f"Add --lineage {name} to use the newest, or name an older backup:",
                    again and again.option("--lineage", name),
                    Command("backup list"),
                ),
            )

    def require_one(self, selected: Collection[str], stored: Iterable[str]) -> None:
        """Refuse to choose among these timelines if all are foreign, or of several clusters."""
        names = sorted({self.lineage_of(each) for each in selected or stored})
        named = {self.lineages[each] for each in selected if each in self.lineages}
        advice = "Add --lineage ID to say which one you mean."
        if names and not selected:
            what = "The only match in the backup store is from another cluster with the same name."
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
