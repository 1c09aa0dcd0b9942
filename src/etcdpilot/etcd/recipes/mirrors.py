"""Keeps copies of prefixes in memory that follow the cluster, for `client.mirror` and
`client.leaders`."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncGenerator, ItemsView, Iterator, Mapping, ValuesView
from contextlib import aclosing

from etcdpilot.etcd.api.leases import now
from etcdpilot.etcd.api.watch import Watcher, after_read
from etcdpilot.etcd.call_errors import Denied, EtcdError
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.etcd.keys import queue_of
from etcdpilot.etcd.transport.calls import cancel_and_wait
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.etcd.answers import EventType, WatchEvent

LOG = logging.getLogger("etcdpilot.client")
PAUSE = 0.2
REPORT_SECONDS = 5.0
SLOW_TO_COPY = 5000  # keys


class PrefixCopy:
    """`keys` is the state at `revision`, never half of a transaction."""

    def __init__(self, client: CoreClient, prefix: str | bytes) -> None:
        self._client, self._prefix = client, prefix
        self.keys: dict[bytes, KeyValue] = {}
        self.revision = 0
        self._read_at = 0.0
        self.restores = 0  # how often the revision went back
        self._watch: Watcher[WatchEvent] | None = None
        self._trouble = ""

    @property
    def trouble(self) -> str:
        """Why the copy may be out of date; empty while a member sends changes."""
        return self._trouble or (self._watch.trouble if self._watch is not None else "")

    async def load(self) -> None:
        kv = self._client.kv
        revision = (await kv.range(self._prefix, prefix=True, count_only=True)).header.revision
        keys = {each.key: each async for each in kv.scan(self._prefix, revision=revision)}
        if revision < self.revision or (revision == self.revision and keys != self.keys):
            self.restores += 1
        self.keys, self.revision, self._read_at = keys, revision, now()

    async def changes(self, *, raise_denied: bool = False) -> AsyncGenerator[None]:
        """Follow the cluster after `load`. Yields after each revision that changed something.
        `raise_denied` is for readers who cannot see `trouble`."""
        while True:
            watch = self._client.watch(self._prefix, prefix=True, start_revision=self.revision + 1)
            self._watch = after_read(watch, self._equals_cluster, self._read_at)
            try:
                async for events in watch.revisions():
                    self._apply(events)
                    yield
                    if len(events) > 1 and len(self.keys) > SLOW_TO_COPY:
                        # A backlog of transactions takes seconds, in which leases need renewal.
                        await asyncio.sleep(0)
            except EtcdError as error:
                self._trouble = str(error)
            finally:
                await watch.aclose()
            await self._load_again(raise_denied=raise_denied)
            yield

    async def _equals_cluster(self, revision: int) -> bool:
        unseen = dict(self.keys)
        async with aclosing(self._client.kv.pages(self._prefix, revision=revision)) as pages:
            async for page in pages:
                if any(unseen.pop(each.key, None) != each for each in page):
                    return False
        return not unseen

    def _apply(self, events: tuple[WatchEvent, ...]) -> None:
        # Other threads may read meanwhile. They must see all of a revision or nothing of it.
        keys = self.keys if len(events) == 1 else dict(self.keys)
        for event in events:
            if event.type is EventType.PUT:
                keys[event.kv.key] = event.kv
            else:
                keys.pop(event.kv.key, None)
        self.keys, self.revision = keys, events[0].revision

    async def _load_again(self, *, raise_denied: bool) -> None:
        while True:
            try:
                await self.load()
                self._trouble = ""
                return
            except EtcdError as error:
                if raise_denied and isinstance(error, Denied):
                    raise
                self._trouble = str(error)
                await asyncio.sleep(PAUSE)


class RevisionMapping(Mapping[str, bytes]):
    """A loop over its items or values shows one revision, whatever changes meanwhile."""

    _copy: PrefixCopy

    def items(self) -> ItemsView[str, bytes]:
        """Return the keys with their values. Each loop over them shows one revision."""
        return RevisionItems(self)

    def values(self) -> ValuesView[bytes]:
        """Return the values. Each loop over them shows one revision."""
        return RevisionValues(self)


class RevisionItems(ItemsView[str, bytes]):
    _mapping: RevisionMapping

    def __iter__(self) -> Iterator[tuple[str, bytes]]:
        for each in self._mapping._copy.keys.copy().values():
            yield each.key.decode(errors="surrogateescape"), each.value


class RevisionValues(ValuesView[bytes]):
    _mapping: RevisionMapping

    def __iter__(self) -> Iterator[bytes]:
        for each in self._mapping._copy.keys.copy().values():
            yield each.value

    def __contains__(self, value: object) -> bool:
        return any(each == value for each in self)


class Mirror(RevisionMapping):
    """`async with client.mirror("config/") as config: config["config/colour"]`

    A mapping from whole keys to values that follows the cluster while the block runs. It shows one
    revision at a time, never half of a transaction.
    """

    def __init__(self, client: CoreClient, prefix: str) -> None:
        self._client = client
        self._copy = PrefixCopy(client, prefix)
        self._changed = asyncio.Event()
        self._returned = self._returned_restores = 0
        self._following: asyncio.Task[None] | None = None

    def __getitem__(self, key: str | bytes) -> bytes:
        """Raises KeyError if there is no such key. `key` is the whole key, with the prefix."""
        encoded = key.encode(errors="surrogateescape") if isinstance(key, str) else key
        found = self._copy.keys.get(encoded)
        if found is None:
            raise KeyError(key)
        return found.value

    def __iter__(self) -> Iterator[str]:
        return iter([key.decode(errors="surrogateescape") for key in tuple(self._copy.keys)])

    def __len__(self) -> int:
        return len(self._copy.keys)

    def __repr__(self) -> str:
        return f"<{len(self)} keys at revision {self.revision}>"

    @property
    def revision(self) -> int:
        """The store's revision at the last change."""
        return self._copy.revision

    @property
    def trouble(self) -> str:
        """Why it may be out of date; empty while a member sends changes."""
        if self._following is not None and self._following.done():
            return "This mirror is closed."
        return self._copy.trouble

    async def changed(self, after: int | None = None) -> int:
        """Wait for a change and return its revision. Returns at once if something has changed since
        the last call, or after the revision `after`. After a restore, the revision may be lower."""
        last = self._returned if after is None else after
        restores = self._returned_restores
        while self.revision <= last and self._copy.restores == restores:
            if self._following is None or self._following.done():
                raise RuntimeError("This mirror is closed, and does not change any more.")
            await self._changed.wait()
        self._returned, self._returned_restores = self.revision, self._copy.restores
        return self.revision

    async def _follow(self) -> None:
        async for _ in self._copy.changes():
            self._wake()

    def _wake(self, _: object = None) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    async def __aenter__(self) -> Mirror:
        """Raises Unavailable if the keys cannot be read now."""
        await self._copy.load()
        self._returned = self.revision
        self._following = self._client._calls.spawn(self._follow())
        self._following.add_done_callback(self._wake)
        return self

    async def __aexit__(self, *_: object) -> None:
        await cancel_and_wait(self._following)


async def follow_leader(client: CoreClient, name: str) -> AsyncGenerator[KeyValue | None]:
    """The leader's key now and after each change. None while there is no leader."""
    copy = PrefixCopy(client, queue_of(name))
    await copy.load()
    shown = _oldest(copy)
    yield shown
    reporting = client._calls.spawn(_log_outages(copy, name))
    try:
        async for _ in copy.changes(raise_denied=True):
            present = _oldest(copy)
            if present != shown:
                shown = present
                yield shown
    finally:
        reporting.cancel()


async def _log_outages(copy: PrefixCopy, name: str) -> None:
    """Warn once for each outage, because the reader of `leaders` cannot see `trouble`."""
    is_reported = False
    while True:
        await asyncio.sleep(REPORT_SECONDS)
        if copy.trouble and not is_reported:
            LOG.warning("The leader of %r may have changed unnoticed: %s", name, copy.trouble)
        is_reported = bool(copy.trouble)


def _oldest(copy: PrefixCopy) -> KeyValue | None:
    return min(copy.keys.values(), key=lambda each: each.create_revision, default=None)
