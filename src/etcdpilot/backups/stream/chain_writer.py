"""Appends segments to the chain of one cluster ID, through any failure of the store."""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Protocol

from etcdpilot.backups.catalogue import StoredBackups
from etcdpilot.backups.store_interface import AlreadyThere, StoredFile, StoreFailed, StorePair
from etcdpilot.backups.stream.chains import BrokenChain, Chains
from etcdpilot.backups.stream.segments import Segment, SegmentHead, packed
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.reports.recording_notes import StreamGap
from etcdpilot.state.store_patience import store_patience

FIRST_PAUSE, LONGEST_PAUSE = 0.05, 2.0


class RecorderListener(Protocol):
    """Is told what the recorder does."""

    def says(self, text: str) -> None: ...

    def fails(self, error: EtcdpilotError) -> None:
        """It tries again."""

    def wrote(self, head: SegmentHead, digest: str) -> None: ...

    def found_gaps(self, gaps: tuple[StreamGap, ...]) -> None:
        """All of the present chain."""


class OtherRecorder(Exception):
    """It has written the segment that this one wanted to write."""


async def patiently[Result](
    call: Callable[[], Awaitable[Result]], listener: RecorderListener
) -> Result:
    """Repeat a call of the store until it answers."""
    pause = FIRST_PAUSE
    while True:
        try:
            return await call()
        except StoreFailed as error:
            listener.fails(error)
        await asyncio.sleep(pause)
        pause = min(2 * pause, LONGEST_PAUSE)


class PatientChains(Chains):
    """For the recorder, which must not take a failed call for a missing file."""

    def __init__(self, chains: Chains, listener: RecorderListener) -> None:
        super().__init__(chains.store, chains.cluster, chains.keys, chains.noted)
        self.unsigned = chains.unsigned
        self._plain, self._listener = chains, listener

    async def files(self, prefix: str) -> tuple[StoredFile, ...]:
        return await patiently(lambda: self._plain.files(prefix), self._listener)

    async def backups(self, only: str = "") -> StoredBackups:
        return await patiently(lambda: self._plain.backups(only), self._listener)

    async def segment(self, cluster_id: str, number: int) -> Segment:
        return await patiently(lambda: self._plain.segment(cluster_id, number), self._listener)


@dataclass
class ChainWriter:
    """`number` and `digest`: of the last segment. `unsent` waits for the store: its bytes stay the
    same, so that a write whose answer was lost is recognised."""

    chains: PatientChains
    listener: RecorderListener
    number: int = 0
    digest: str = ""
    unsent: tuple[SegmentHead, bytes, str] | None = None
    _recent: deque[tuple[str, bytes]] = field(default_factory=lambda: deque(maxlen=3))

    async def append(self, head: SegmentHead, body: bytes) -> None:
        self.unsent = (head, *packed(head, body, self.chains.keys))
        await self.finish()

    async def finish(self) -> None:
        """OtherRecorder if another segment is in its place."""
        if self.unsent is None:
            return
        head, content, digest = self.unsent
        try:
            await patiently(lambda: self._put(head.name, content), self.listener)
        except AlreadyThere:
            try:
                there = (await self.chains.segment(head.cluster_id, head.number)).digest
            except BrokenChain:
                there = ""
            if there != digest:
                self.unsent = None
                raise OtherRecorder from None
        self.number, self.digest, self.unsent = head.number, digest, None
        self.listener.wrote(head, digest)

    async def _put(self, name: str, content: bytes) -> None:
        """If the first store fails, write to the second. That may still lack the last segments."""
        first, *others = StorePair.of(self.chains.store).stores
        try:
            with store_patience(waits=not others):
                await first.put(name, content)
            self._recent.append((name, content))
        except StoreFailed:
            if not others:
                raise
            for earlier in self._recent:
                with suppress(AlreadyThere):
                    await others[0].put(*earlier)
            self._recent.clear()
            await others[0].put(name, content)
