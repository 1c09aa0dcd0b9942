"""Wakes pages when something has changed."""

import asyncio
import time

NO_PAGE_SECONDS = 30.0  # after which a cluster is looked at less often


class News:
    """Wakes all requests that wait for news about any cluster."""

    def __init__(self) -> None:
        self._waiting: set[asyncio.Event] = set()
        self.listeners = 0
        self.last_listened = time.monotonic()

    def tell(self) -> None:
        for each in self._waiting:
            each.set()

    async def wait(self, seconds: float) -> bool:
        """Whether there is something new within this time."""
        event = asyncio.Event()
        self._waiting.add(event)
        try:
            async with asyncio.timeout(seconds):
                await event.wait()
            return True
        except TimeoutError:
            return False
        finally:
            self._waiting.discard(event)

    def touch(self) -> None:
        """Somebody has just looked at a page."""
        self.last_listened = time.monotonic()

    @property
    def has_readers(self) -> bool:
        return self.listeners > 0 or time.monotonic() - self.last_listened < NO_PAGE_SECONDS
