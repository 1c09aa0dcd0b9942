"""The answers that a watch has received, and that the program has not read yet.

While the backlog is full, the watch reads nothing, and gRPC's flow control makes etcd wait. Events
stay in etcd's compact messages until the program asks for them.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from typing import Any

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api import responses
from etcdpilot.model.etcd.answers import WatchEvent, WatchProgress

WAITING_ANSWERS = 16
WAITING_BYTES = 4 * 1024 * 1024
PORTION = 256  # events; one answer can have a hundred thousand


class WatchBacklog:
    """`is_within_revision`: more events of the revision that was taken last may follow."""

    def __init__(self, *, previous: bool) -> None:
        self._previous = previous
        # Each with its size in bytes, and whether it is a fragment.
        self.answers: deque[tuple[Sequence[pb.Event] | WatchProgress, int, bool]] = deque()
        self._bytes = 0
        self._taken = 0  # events of the first answer
        self.is_within_revision = False
        self.is_full = False
        self._waiting: list[asyncio.Future[None]] = []
        self._room = asyncio.Event()

    def add(self, content: Sequence[pb.Event] | WatchProgress, size: int, fragment: bool) -> None:
        self.answers.append((content, size, fragment))
        self._bytes += size
        self.is_full = len(self.answers) >= WAITING_ANSWERS or self._bytes >= WAITING_BYTES
        self.wake()

    def arrival(self) -> asyncio.Future[None]:
        """Return a future for the next `wake`. An asyncio.Event takes longer."""
        if self._waiting:  # readers may have given up
            self._waiting = [each for each in self._waiting if not each.done()]
        future = asyncio.get_running_loop().create_future()
        self._waiting.append(future)
        return future

    def wake(self) -> None:
        for future in self._waiting:
            if not future.done():
                future.set_result(None)
        self._waiting.clear()

    async def wait_for_room(self) -> None:
        while self.is_full:
            self._room.clear()
            await self._room.wait()

    def take(self) -> Sequence[Any]:
        """Remove the next portion of the first answer, and return it."""
        content, size, fragment = self.answers[0]
        items: Sequence[WatchEvent | WatchProgress]
        if isinstance(content, WatchProgress):
            items = (content,)
        else:
            end = self._taken + PORTION
            items = responses.events(content[self._taken : end], self._previous)
            if end < len(content):
                self._taken, self.is_within_revision = end, True
                return items
        self.answers.popleft()
        self._bytes -= size
        self._taken, self.is_within_revision = 0, fragment
        if self.is_full and self._bytes < WAITING_BYTES:
            self.is_full = False
            self._room.set()
        return items
