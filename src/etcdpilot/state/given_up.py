"""Records the data that a change replaces: first while it runs, and then for `undo`."""

from collections.abc import Collection, Iterable
from copy import replace
from datetime import datetime

from etcdpilot.model.reports.undo_events import UNDO
from etcdpilot.model.reports.unused_data import is_kept_name, kept_name
from etcdpilot.model.reports.way_back import as_events
from etcdpilot.model.state.restore_record import GivenUpCopy
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.records import GIVEN_UP, REPLACED_DATA

MOST_REMEMBERED = 90  # copies


def note_given_up(
    state: LockedState,
    copies: Iterable[GivenUpCopy],
    now: datetime,
    judged: Collection[str] = (),
    source: str = "",
) -> None:
    """Record these copies before they are set aside.

    That replaces what an interrupted command has said of them, and of the other `judged` members.
    `source` names the data that takes their place.
    """
    new = {}
    for copy in copies:
        command = copy.command or (UNDO if is_kept_name(source) else state.command)
        noted_at = copy.noted_at or now
        successor = copy.successor or source
        new[copy.member] = replace(copy, noted_at=noted_at, command=command, successor=successor)
    before = state.read(GIVEN_UP)
    others = (x for x in before if x.name or x.member not in (*new, *judged))
    if (after := (*others, *new.values())) != before:
        state.write(GIVEN_UP, after)


def note_place(state: LockedState, member: str, path: str, holder: str = "") -> None:
    """Record where the data of a member was set aside, if it was given up.

    `holder` begins the name of the copy, if later commands know the member by another name.
    """
    before, name = state.read(GIVEN_UP), kept_name(holder or member, path)
    waiting = [x for x in before if x.member in (member, holder) and not x.name]
    if waiting:
        state.write(GIVEN_UP, tuple(replace(x, name=name) if x in waiting else x for x in before))


def interrupted_source(state: StateFolder) -> str | None:
    """Name the data that an interrupted change has begun to put in place.

    Return None if this machine has no record of that change.
    """
    copies = state.read(GIVEN_UP)
    return copies[-1].successor if copies else None


def close_given_up(state: LockedState) -> None:
    """Keep the record of a change that has ended for `undo`. Its way back is not shown again."""
    if copies := state.read(GIVEN_UP):
        named = {copy.name: copy for copy in (*state.read(REPLACED_DATA), *as_events(copies))}
        state.write(REPLACED_DATA, tuple(named.values())[-MOST_REMEMBERED:])
        state.write(GIVEN_UP, ())
