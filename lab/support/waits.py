"""Waits for conditions."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Any


def until(condition: Callable[[], Any], within: float = 30, *, what: str = "the condition") -> Any:
    """Wait until a condition is true, and return its value. AssertionError if it takes too long."""
    deadline = time.monotonic() + within
    while True:
        asked_at = time.monotonic()
        if found := condition():
            return found
        now = time.monotonic()
        assert now < deadline, f"{what} did not become true within {within:g} s"
        # A condition that starts programs would take the processors from what it waits for.
        time.sleep(min(max(0.02, 3 * (now - asked_at)), 2))


async def async_until(condition: Callable[[], object], within: float = 30) -> None:
    """The same, while other tasks go on."""
    deadline = time.monotonic() + within
    while not condition():
        assert time.monotonic() < deadline, f"the condition did not become true within {within:g} s"
        await asyncio.sleep(0.02)


def happens(condition: Callable[[], object], within: float) -> bool:
    """Whether a condition becomes true in time."""
    try:
        until(condition, within)
    except AssertionError:
        return False
    return True
