"""Keeps the deadlines of waits, so that a display can say how long they may still take."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

DEADLINES: list[float] = []  # of the waits that are under way, by `time.monotonic`


@contextmanager
def waiting_up_to(seconds: float) -> Iterator[None]:
    DEADLINES.append(deadline := time.monotonic() + seconds)
    try:
        yield
    finally:
        DEADLINES.remove(deadline)


def time_left() -> str:
    """Such as ` (timeout in 52 s)`, for the wait that has begun last."""
    left = sum(DEADLINES[-1:]) - time.monotonic()
    return f" (timeout in {left:.0f} s)" if left >= 1 else ""
