"""Reads a whole export before its first write, and finds the keys that the import will replace."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass

from etcdpilot.backups.export_lines import Line, Pair
from etcdpilot.etcd.client import CoreClient
from etcdpilot.etcd.errors import Denied
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.etcd.answers import Header
from etcdpilot.workflows.keys.writes import AT_ONCE, MOST_BYTES, MOST_OPERATIONS, KeyImport


@dataclass
class ImportSurvey:
    """Passes each key that `work` will change to `note`, with its present value or None.

    Only one batch of lines is in memory at a time.
    """

    work: KeyImport
    note: Callable[[bytes, KeyValue | None], None]
    prefix: bytes | None = None  # that all changed keys share
    header: Header | None = None  # from before the first write; None if they may not be read
    _is_readable: bool = True
    _largest: Pair | None = None

    async def run(self, lines: AsyncIterator[Line]) -> None:
        """Read all lines. Raises Refused if a value is too large for this etcd."""
        batch: list[Pair] = []
        size = 0
        async for line in lines:
            if not isinstance(line, Pair):
                continue
            batch.append(line)
            size += line.size
            if len(batch) >= AT_ONCE * MOST_OPERATIONS or size >= AT_ONCE * MOST_BYTES:
                await self._compare(batch)
                batch, size = [], 0
        if batch:
            await self._compare(batch)
        if self._largest is None:
            return
        await self.work.require_fits(self._largest)
        if self._is_readable:
            self.header = (
                await self.work.client.kv.range(self._largest.key, count_only=True)
            ).header

    async def _compare(self, batch: Sequence[Pair]) -> None:
        changed = []
        for pair, present in zip(batch, await self._present(batch), strict=True):
            if present is None or self._replaces(pair, present):
                changed.append(pair)
                self.note(pair.key, present)
        if not changed:
            return
        prefix = changed[0].key if self.prefix is None else self.prefix
        for pair in changed:
            while not pair.key.startswith(prefix):
                prefix = prefix[:-1]
        self.prefix = prefix
        largest = max(changed, key=lambda pair: pair.size)
        if self._largest is None or largest.size > self._largest.size:
            self._largest = largest

    def _replaces(self, pair: Pair, present: KeyValue) -> bool:
        """Tell whether the import changes the value or the lease of this existing key."""
        if self.work.only_missing:
            return False
        changes_lease = bool(present.lease or (pair.lease and self.work.with_leases))
        return present.value != pair.value or (changes_lease and not self.work.resume)

    async def _present(self, batch: Sequence[Pair]) -> list[KeyValue | None]:
        """Return each key as the cluster has it now, or None if it is missing or unreadable."""
        if self._is_readable and await may_have_any(self.work.client, batch):
            starts = range(0, len(batch), MOST_OPERATIONS)
            chunks = (batch[start : start + MOST_OPERATIONS] for start in starts)
            try:
                answers = await asyncio.gather(*map(self.work.present, chunks))
                return [found for answer in answers for found in answer]
            except Denied:
                self._is_readable = False
        return [None] * len(batch)


async def may_have_any(client: CoreClient, batch: Sequence[Pair]) -> bool:
    """Tell whether the cluster may have one of these keys. For new keys, one count says no."""
    keys = [pair.key for pair in batch]
    try:
        answer = await client.kv.range(min(keys), range_end=max(keys) + b"\0", count_only=True)
    except Denied:  # the user may be allowed to read these keys, but not those between them
        return True
    return answer.count > 0
