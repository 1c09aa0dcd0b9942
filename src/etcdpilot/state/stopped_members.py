"""Records which members were stopped with `member stop`."""

from collections.abc import Collection
from datetime import datetime

from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.records import STOPPED


def recorded_stops(state: StateFolder) -> tuple[tuple[str, datetime], ...]:
    """Return the name and the time of each. Somebody may have started it by hand since."""
    times = state.read(STOPPED)
    identity = state.identity() if times else None
    members = identity.member_ids if identity else ()
    return tuple((name, times[number]) for name, number in members if number in times)


def forget_stops(state: LockedState, names: Collection[str]) -> None:
    if (times := state.read(STOPPED)) and (identity := state.identity()):
        others = {number for name, number in identity.member_ids if name not in names}
        state.write(STOPPED, {number: at for number, at in times.items() if number in others})
