"""Records the data that a change gives up, until a command that succeeds has shown the way back."""

from collections.abc import Collection, Iterable
from dataclasses import replace
from datetime import datetime

from etcdpilot.model.reports.kept_copies import kept_name
from etcdpilot.model.state.restore_record import GivenUpCopy
from etcdpilot.state.directory import LockedState
from etcdpilot.state.records import GIVEN_UP


def note_given_up(
    state: LockedState, copies: Iterable[GivenUpCopy], now: datetime, judged: Collection[str] = ()
) -> None:
    """Record these copies before they are set aside.

    That replaces what an interrupted command has said of them, and of the other `judged` members.
    """
    new = {each.member: replace(each, noted_at=each.noted_at or now) for each in copies}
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
