"""Decides how long a command waits for a busy object store, for backups and a shared state.

Waiting is the default. Diagnoses, and cures that need no backup, switch it off.
"""

import asyncio
import random
import sys
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from contextvars import ContextVar

PATIENCE_SECONDS = 60.0
FIRST_PAUSE, LONGEST_PAUSE = 0.5, 5.0

WAITS = ContextVar("waits_for_stores", default=True)
# The enclosing `store_deadline`, until it was extended or has ended.
EXTENSIBLE = ContextVar[list[asyncio.Timeout] | None]("extensible_deadline", default=None)
# When each store was given up, so that a command with ten requests does not wait ten minutes.
GIVEN_UP_AT: dict[str, float] = {}


@contextmanager
def store_patience(*, waits: bool) -> Iterator[None]:
    """Say whether this block waits for a busy store."""
    token = WAITS.set(waits)
    try:
        yield
    finally:
        WAITS.reset(token)


@asynccontextmanager
async def store_deadline(seconds: float | None, *, waits: bool) -> AsyncIterator[None]:
    """Raise TimeoutError after `seconds`. If it `waits`, a busy store gets its minute on top."""
    async with asyncio.timeout(seconds) as deadline:
        extensible = [deadline]
        token = EXTENSIBLE.set(extensible)
        try:
            with store_patience(waits=waits and WAITS.get()):
                yield
        finally:
            extensible.clear()
            EXTENSIBLE.reset(token)


class BusyWait:
    """Gives the pauses between the attempts of one request."""

    def __init__(self, url: str, endpoint: str = "") -> None:
        self._url, self._key = url, f"{endpoint} {url}"
        self._ends_at: float | None = None
        self._pause = FIRST_PAUSE

    @property
    def seconds(self) -> float:
        """Return how long this request may wait."""
        given_up_at = GIVEN_UP_AT.get(self._key)
        is_given_up = given_up_at is not None and time.monotonic() < given_up_at + PATIENCE_SECONDS
        return PATIENCE_SECONDS if WAITS.get() and not is_given_up else 0.0

    def next_pause(self) -> float | None:
        """Return the seconds until the next attempt, or None to give up."""
        if self._ends_at is None:
            if not self.seconds:
                return None
            self._ends_at = time.monotonic() + self.seconds
            print(f"… {self._url} is busy. Retrying for {self.seconds:.0f} s.", file=sys.stderr)
            extend_deadline(self.seconds)
        left = self._ends_at - time.monotonic()
        if left <= 0:
            self.give_up()
            return None
        # With jitter, because the timers of many clusters meet at one store.
        pause = min(self._pause * random.uniform(0.5, 1), left)
        self._pause = min(2 * self._pause, LONGEST_PAUSE)
        return pause

    def sleep(self) -> bool:
        """Block until the next attempt. Return False to give up."""
        pause = self.next_pause()
        if pause is not None:
            time.sleep(pause)
        return pause is not None

    def give_up(self) -> None:
        if self.seconds:
            GIVEN_UP_AT[self._key] = time.monotonic()


def extend_deadline(seconds: float) -> None:
    if extensible := EXTENSIBLE.get():
        deadline = extensible.pop()
        if (when := deadline.when()) is not None and not deadline.expired():
            deadline.reschedule(when + seconds)
