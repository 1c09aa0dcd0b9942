"""Turns kept copies into the events that have left them: restores, rebuilds and rejoins.

The record of this machine says which copies share a history, and which is the best. Copies that it
does not know, such as those from another machine, are grouped by their times.
"""

import posixpath
from collections.abc import Iterable, Sequence
from copy import replace
from datetime import datetime, timedelta
from enum import Enum

from msgspec import Struct

from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.unused_data import kept_name, short_name
from etcdpilot.model.reports.way_back import as_events
from etcdpilot.model.state.restore_record import GivenUpCopy

ONE_CHANGE = timedelta(minutes=2)  # between the renames of one restore
UNDO = "undo"  # the command of an event that has gone back to a kept copy


class EventKind(Enum):
    """The values are in JSON."""

    REPLACED = "replaced"  # by a restore, a rebuild, or the choice of another history
    REJOINED = "rejoined"  # the cluster went on with the data of the other members
    CORRECTED = "corrected"  # the files that start a member


class UndoEvent(Struct, frozen=True):
    """Is one change that has kept something. A change of a split cluster has one for each side."""

    name: str
    kind: EventKind
    time: datetime
    command: str
    copies: tuple[DataCopy, ...]  # that are still there, the best first
    recorded: tuple[GivenUpCopy, ...] = ()  # the best first
    is_open: bool = False  # its change was interrupted

    @property
    def revision(self) -> int | None:
        """Return the revision that the data had, as far as that is known."""
        if self.source and self.source.revision:
            return self.source.revision
        return (self.recorded[0].revision or None) if self.recorded else None

    @property
    def source(self) -> DataCopy | None:
        """Return the copy to go back to: the best one, or else another with the same writes.

        If the best one is damaged and no other will do, it is returned for a salvage.
        """
        readable = [copy for copy in self.copies if not copy.storage.problem]
        if not self.recorded:
            return next(iter(readable), None)
        best = self.recorded[0]
        for copy in readable:
            if short_name(copy.name) == short_name(best.name):
                return copy
        complete = (copy for copy in readable if (copy.revision or 0) >= max(best.revision, 1))
        damaged = (copy for copy in self.copies if short_name(copy.name) == short_name(best.name))
        return max(complete, key=lambda copy: copy.revision or 0, default=next(damaged, None))

    @property
    def missing(self) -> str:
        """Name the best copy if it is gone or unreadable, and otherwise return ""."""
        best = self.recorded[0].name if self.recorded else ""
        is_used = self.source is not None and short_name(self.source.name) == short_name(best)
        return "" if is_used else best

    def has_copy(self, name: str) -> bool:
        """Tell whether one of its copies has this name or path."""
        return any(name in (copy.name, copy.kept.path) for copy in self.copies)

    def is_named(self, name: str) -> bool:
        """Tell whether this is its name, or that of one of its copies, as on other machines."""
        copies = [each.name for each in self.copies] + [each.name for each in self.recorded]
        return name == self.name or name in map(short_name, copies)


def events_of(
    recorded: Sequence[GivenUpCopy],
    pending: Sequence[GivenUpCopy],
    kept: Sequence[DataCopy],
    present_id: str,
) -> list[UndoEvent]:
    """Return the events, the newest first.

    `pending` are the copies of an interrupted change, `kept` all that were found, and `present_id`
    is the ID of the cluster if that is known.
    """
    pending = as_events(with_found_places(pending, kept))
    by_name: dict[str, list[GivenUpCopy]] = {}
    for copy in (each for each in (*recorded, *pending) if each.name):
        by_name.setdefault(copy.event, []).append(copy)
    events = [
        recorded_event(name, copies, kept, is_open=any(each in pending for each in copies))
        for name, copies in by_name.items()
    ]
    events.sort(key=lambda event: event.recorded[0].is_continued)  # of one change, that is last
    set_aside = (copy for copy in kept if copy.storage.time and copy.kept.is_set_aside)
    others = [copy for copy in set_aside if not is_part_of_any(copy, events)]
    events += unrecorded_events(others, events, present_id)
    return sorted(events, key=lambda event: event.time, reverse=True)


def with_found_places(
    given_up: Iterable[GivenUpCopy], kept: Sequence[DataCopy]
) -> list[GivenUpCopy]:
    """Name the copies that were renamed right before a kill, so that their places are not recorded.

    Each is the first of the `kept` copies of its member that was set aside after it was given up.
    """
    set_aside = sorted((x for x in kept if x.storage.time and x.kept.is_set_aside), key=time_of)
    placed = []
    for copy in given_up:
        if not copy.name and copy.noted_at:
            since = copy.noted_at.replace(microsecond=0)
            own = (x for x in set_aside if x.kept.member == copy.member and time_of(x) >= since)
            if found := next(own, None):
                copy = replace(copy, name=kept_name(copy.member, found.kept.path))
        placed.append(copy)
    return placed


def recorded_event(
    name: str, recorded: Sequence[GivenUpCopy], kept: Sequence[DataCopy], *, is_open: bool
) -> UndoEvent:
    """Join the record of one event with those of its copies that were found."""
    ranked = sorted(recorded, key=lambda each: (short_name(each.name) == name, each.rank))[::-1]
    best, found = ranked[0], {short_name(copy.name): copy for copy in kept}
    copies = [found[key] for each in ranked if (key := short_name(each.name)) in found]
    for copy in kept:  # a recovery saves a side that it gives up on this machine too
        is_of_side = not copy.kept.member and posixpath.basename(copy.name).startswith(best.side)
        if is_of_side and copy.revision == best.revision and copy not in copies:
            copies.append(copy)
    assert best.noted_at is not None
    kind, command = EventKind.REPLACED, best.command or "restore or repair"
    return UndoEvent(name, kind, best.noted_at, command, tuple(copies), tuple(ranked), is_open)


def is_part_of_any(copy: DataCopy, events: Iterable[UndoEvent]) -> bool:
    """Tell whether a copy belongs to a recorded event. The record leaves out empty ones."""
    for event in events:
        is_during = (
            copy.storage.time is not None and abs(copy.storage.time - event.time) < ONE_CHANGE
        )
        is_other_member = all(each.member != copy.kept.member for each in event.recorded)
        if copy in event.copies or (is_during and is_other_member and (copy.revision or 1) == 1):
            return True
    return False


def unrecorded_events(
    copies: Sequence[DataCopy], recorded: Sequence[UndoEvent], present_id: str
) -> list[UndoEvent]:
    """Group copies of different members that were set aside together.

    Only the last group with a former cluster ID has ended that cluster. The others are rejoins.
    """
    groups: list[list[DataCopy]] = []
    for copy in sorted(copies, key=time_of, reverse=True):
        if groups and belongs_to(copy, groups[-1]):
            groups[-1].append(copy)
        else:
            groups.append([copy])
    ended = {present_id, *(event.recorded[0].cluster_id for event in recorded)}
    events = []
    for group in groups:
        ranked = sorted(group, key=lambda copy: (not copy.storage.problem, copy.revision or 0))[
            ::-1
        ]
        best = ranked[0]
        is_replaced = (best.revision or 1) > 1 and best.cluster_id not in ended
        kind = EventKind.REPLACED if is_replaced else EventKind.REJOINED
        ended.add(best.cluster_id)
        command = best.kept.command or "restore or repair"
        events.append(UndoEvent(short_name(best.name), kind, time_of(best), command, tuple(ranked)))
    return events


def belongs_to(copy: DataCopy, group: Sequence[DataCopy]) -> bool:
    """Tell whether one change may have set this copy aside together with the later ones."""
    is_close = time_of(group[-1]) - time_of(copy) < ONE_CHANGE
    has_member = any(each.kept.member == copy.kept.member for each in group)
    ids = {each.cluster_id for each in (*group, copy) if (each.revision or 1) > 1}
    return (
        is_close and not has_member and len(ids) < 2 and copy.kept.reason == group[-1].kept.reason
    )


def corrections_of(old_files: Iterable[DataCopy]) -> list[UndoEvent]:
    """Return an event for each time at which a repair has kept old files of members."""
    by_time: dict[datetime, list[DataCopy]] = {}
    for file in old_files:
        by_time.setdefault(time_of(file), []).append(file)
    return [
        UndoEvent(short_name(files[0].name), EventKind.CORRECTED, time, "repair", tuple(files))
        for time, files in by_time.items()
    ]


def time_of(copy: DataCopy) -> datetime:
    """Return when a copy was set aside. Those that etcdpilot has renamed have that in the name."""
    assert copy.storage.time is not None
    return copy.storage.time
