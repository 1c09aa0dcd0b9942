"""Where keys come from: a state of some paths at one revision, and every change after it."""

import asyncio
from collections.abc import AsyncGenerator, Mapping, Sequence
from typing import Protocol

from msgspec import Struct

from etcdpilot.etcd.client import CoreClient
from etcdpilot.etcd.errors import Compacted
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.etcd.answers import EventType


class State(Struct, frozen=True):
    """Keys and values at or below the paths asked for, as they were at one revision."""

    entries: Mapping[bytes, bytes]
    revision: int


class KeyUpdate(Struct, frozen=True):
    """One key's new value, or None when it was deleted."""

    key: bytes
    value: bytes | None


class HistoryLost(Exception):
    """The changes since that revision are not to be had any more (compacted): take a new state."""


class KeySource(Protocol):
    """A path covers its own key and everything below it: /foo covers /foo/a and not /foobar; "/"
    covers all."""

    async def state(self, paths: Sequence[str]) -> State:
        """Raises EtcdpilotError when it cannot be had."""

    def changes(self, path: str, after: int) -> AsyncGenerator[KeyUpdate]:
        """Every change after a revision, none left out or doubled, for as long as it is listened
        to; HistoryLost."""


def covers(path: str, key: bytes) -> bool:
    own = path.encode()
    return path == "/" or key == own or key.startswith(own + b"/")


def outermost(paths: Sequence[str]) -> tuple[str, ...]:
    """The paths that no other of them covers."""
    kept: list[str] = []
    for path in sorted(set(paths)):
        if not any(covers(outer, path.encode()) for outer in kept):
            kept.append(path)
    return tuple(kept)


# So many ranges are asked for at once; etcd answers them from one revision all the same.
_AT_ONCE = 32


class EtcdSource:
    """The keys of a real etcd."""

    def __init__(self, client: CoreClient) -> None:
        self._client = client

    async def state(self, paths: Sequence[str]) -> State:
        """One revision for all: that of the first answer."""
        outer = outermost(paths)
        if not outer:
            return State({}, 0)
        first = await self._client.kv.range(_prefix(outer[0]), prefix=True)
        revision = first.header.revision
        gate = asyncio.Semaphore(_AT_ONCE)

        async def read(path: str) -> Sequence[KeyValue]:
            async with gate:
                answer = await self._client.kv.range(_prefix(path), prefix=True, revision=revision)
            return answer.kvs

        answers = zip(outer, [first.kvs, *await asyncio.gather(*map(read, outer[1:]))], strict=True)
        entries = {kv.key: kv.value for path, kvs in answers for kv in kvs if covers(path, kv.key)}
        return State(entries, revision)

    async def changes(self, path: str, after: int) -> AsyncGenerator[KeyUpdate]:
        try:
            async with self._client.watch(
                _prefix(path), prefix=True, start_revision=after + 1
            ) as events:
                async for event in events:
                    if covers(path, event.kv.key):
                        value = event.kv.value if event.type is EventType.PUT else None
                        yield KeyUpdate(event.kv.key, value)
        except Compacted as compacted:
            raise HistoryLost(str(compacted)) from None


def _prefix(path: str) -> str:
    return "" if path == "/" else path
