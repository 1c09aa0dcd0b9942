"""Reads the two stores of a cluster as one: each file comes from the first that has it intact."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from time import monotonic
from typing import TypeVar

from etcdpilot.backups.interface import SnapshotStore, StoreFailed
from etcdpilot.model.errors import EtcdpilotError

Result = TypeVar("Result")
Reader = Callable[[SnapshotStore], Awaitable[Result]]
PAUSE_SECONDS = 60.0  # until a store that has failed is asked again
RECORDER_SECONDS = 10.0  # for an answer of the second store


@dataclass
class StorePair:
    """`failures` says by URL why a store cannot be listed, and `detour` why a file came from the
    second store. A recorder must list the first one, or it could give a number to two segments."""

    stores: tuple[SnapshotStore, ...]
    for_recorder: bool = False
    failures: dict[str, str] = field(default_factory=dict)
    detour: str = ""
    _paused_until: dict[SnapshotStore, float] = field(default_factory=dict)

    @classmethod
    def of(cls, store: SnapshotStore) -> StorePair:
        return store.pair or cls((store,))

    def as_store(self) -> SnapshotStore:
        """Return the first store, with this pair for those who read backups from it."""
        store = copy.copy(self.stores[0])
        store.pair = self
        return store

    @property
    def answering(self) -> list[SnapshotStore]:
        return [each for each in self.stores if self._paused_until.get(each, 0) < monotonic()]

    @property
    def warnings(self) -> tuple[str, ...]:
        failed = (f"Only the other store is used, not {x}. {y}" for x, y in self.failures.items())
        return tuple(filter(None, (*failed, self.detour)))

    async def from_each(self, read: Reader[Result]) -> dict[SnapshotStore, Result]:
        """Ask both stores. One may fail, if the other answers."""
        results = {}
        for store in self.answering:
            try:
                results[store] = await self._ask(store, read)
            except EtcdpilotError as error:
                if self.answering == [store] or (self.for_recorder and store is self.stores[0]):
                    raise
                self.failures[store.url] = error.summary
                self._paused_until[store] = monotonic() + PAUSE_SECONDS
        return results

    async def from_either(self, read: Reader[Result]) -> Result:
        """Ask the second store if the first fails. If both fail, raise the error of the first."""
        errors: list[EtcdpilotError] = []
        for store in self.answering:
            try:
                result = await self._ask(store, read)
            except EtcdpilotError as error:
                errors.append(error)
                continue
            if errors:
                self.note_detour(errors[0].why or errors[0].what)
            return result
        raise errors[0]

    def note_detour(self, cause: str) -> None:
        self.detour = f"The second store is used, {self.stores[-1].url}. In the first: {cause}"

    async def _ask(self, store: SnapshotStore, read: Reader[Result]) -> Result:
        is_limited = self.for_recorder and store is not self.stores[0]
        try:
            async with asyncio.timeout(RECORDER_SECONDS if is_limited else None):
                return await read(store)
        except TimeoutError:
            raise StoreFailed(store.url, f"{store.url} does not answer.") from None
