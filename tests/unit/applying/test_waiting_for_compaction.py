"""A defragmentation waits for a compaction, but not for the end of the clients' writes."""

from types import SimpleNamespace

import pytest

from etcdpilot.applying import freeing_space
from tests.support.doubles.clock import ManualClock

QUIET = freeing_space.NOT_FALLING_SECONDS
# The bytes in use at each second of a simulated clock, and the second at which the wait ends.
COURSES = {
    "idle": (lambda at: 1000, 0),
    "writes": (lambda at: 1000 + at, QUIET),
    "pages are freed and used again": (lambda at: 1000 + at % 1, QUIET),
    "a compaction": (lambda at: 1000 - min(at, 30), 30),
    "a compaction beside writes": (lambda at: 1000 - 9 * min(at, 30) + at, 30 + QUIET),
    "an endless compaction": (lambda at: 1000 - at, freeing_space.PATIENCE),
}


@pytest.mark.parametrize("course", COURSES)
async def test_the_wait_ends_when_no_more_space_is_freed(monkeypatch, course):
    size_at, expected = COURSES[course]
    clock, shown = ManualClock(), []
    began = clock.monotonic()

    async def status_of(*_):
        return SimpleNamespace(most_in_use=size_at(clock.monotonic() - began))

    monkeypatch.setattr(freeing_space, "status_of", status_of)
    await freeing_space.settled(
        "a", SimpleNamespace(clock=clock, compacted=(), show_wait=shown.append)
    )
    assert expected <= clock.monotonic() - began < expected + 1
    assert bool(shown) is ("compaction" in course)
