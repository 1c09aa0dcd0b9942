"""Records which members may still serve watches to clients that have lost their access."""

from collections.abc import Collection

from etcdpilot.model.state.recorded_state import OPEN_WATCHES_CODE, OpenWatches
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.records import OPEN_WATCHES


def recorded_watches(state: StateFolder) -> OpenWatches | None:
    """Return the record, unless a person has accepted its warning."""
    watches = state.read(OPEN_WATCHES)
    if watches is None:
        return None
    from etcdpilot.state.upkeep_notes import ACCEPTED  # few clusters have the record

    key = f"{OPEN_WATCHES_CODE} cluster {watches.subject}"
    return None if any(each.key == key for each in state.read(ACCEPTED)) else watches


def note_restarted(state: LockedState, names: Collection[str]) -> None:
    """Record that the watches on these members have ended."""
    if watches := state.read(OPEN_WATCHES):
        state.write(OPEN_WATCHES, watches.without(names))
