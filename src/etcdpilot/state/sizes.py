"""Records how the database grows, for forecasts."""

from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import SIZES

APART, KEPT = 600.0, 7 * 86400.0  # seconds


def record_size(state: StateFolder, at: float, used: int) -> tuple[tuple[float, int], ...]:
    """The sizes of the last week, with the present one at the end. The file is written every ten
    minutes at most."""
    before = tuple(each for each in state.read(SIZES) if at - KEPT <= each[0] < at)
    sizes = (*before, (at, used))
    if not before or at - before[-1][0] >= APART:
        state.note(SIZES, sizes)
    return sizes
