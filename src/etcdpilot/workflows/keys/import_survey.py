"""Finds the keys that an import will change, before it writes one."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from itertools import batched, chain
from operator import attrgetter

from etcdpilot.backups.export_lines import Line, Pair
from etcdpilot.backups.replaced_keys import ReplacedKeysWriter
from etcdpilot.etcd.call_errors import Denied
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.model.etcd.answers import Header
from etcdpilot.workflows.keys.writes import AT_ONCE, MOST_OPERATIONS, KeyImport


@dataclass
class ImportSurvey:
    """Adds each key that `work` will change to `replaced`, and counts those with another value.

    Only one block of lines is in memory at a time.
    """

    work: KeyImport
    replaced: ReplacedKeysWriter
    prefix: bytes | None = None  # that all changed keys share
    header: Header | None = None  # from before the first write; None if they may not be read
    _is_readable: bool = True
    _overwritten: int = 0
    _largest: Pair | None = None

    async def run(self, blocks: AsyncIterator[Sequence[Line]]) -> None:
        """Read all lines. Raises Refused if a value is too large for this etcd."""
        async for lines in blocks:
            if pairs := [line for line in lines if isinstance(line, Pair)]:
                await self._survey(pairs)
        is_counted = self._is_readable or self.work.only_missing
        self.work.done.overwritten = self._overwritten if is_counted else None
        if self._largest is None:
            return
        await self.work.require_fits(self._largest)
        if self._is_readable:
            answer = await self.work.client.kv.range(self._largest.key, count_only=True)
            self.header = answer.header

    async def _survey(self, pairs: Sequence[Pair]) -> None:
        keys = [pair.key for pair in pairs]
        if self._is_readable and await self._may_have_any(keys):
            for batch in batched(pairs, AT_ONCE * MOST_OPERATIONS, strict=False):
                self._note_changed(await self._changed(batch))
        else:
            self.replaced.add_missing(keys)
            self._note_changed(pairs)

    async def _may_have_any(self, keys: Sequence[bytes]) -> bool:
        """Tell whether the cluster may have one of these keys. For new keys, one count says no."""
        first, end = min(keys), max(keys) + b"\0"
        try:
            answer = await self.work.client.kv.range(first, range_end=end, count_only=True)
        except Denied:  # the user may be allowed to read these keys, but not those between them
            return True
        return answer.count > 0

    async def _changed(self, batch: Sequence[Pair]) -> list[Pair]:
        changed = []
        for pair, present in zip(batch, await self._present(batch), strict=True):
            if present is None or self._replaces(pair, present):
                changed.append(pair)
                self.replaced.add(pair.key, present)
                self._overwritten += present is not None and present.value != pair.value
        return changed

    async def _present(self, batch: Sequence[Pair]) -> list[KeyValue | None]:
        """Return each key as the cluster has it now, or None if it is missing or unreadable."""
        if self._is_readable:
            chunks = batched(batch, MOST_OPERATIONS, strict=False)
            try:
                answers = await asyncio.gather(*map(self.work.present, chunks))
                return list(chain.from_iterable(answers))
            except Denied:
                self._is_readable = False
        return [None] * len(batch)

    def _replaces(self, pair: Pair, present: KeyValue) -> bool:
        """Tell whether the import changes the value or the lease of this existing key."""
        if self.work.only_missing:
            return False
        changes_lease = bool(present.lease or (pair.lease and self.work.with_leases))
        return present.value != pair.value or (changes_lease and not self.work.resume)

    def _note_changed(self, changed: Sequence[Pair]) -> None:
        if not changed:
            return
        keys = [pair.key for pair in changed]
        first, last = min(keys), max(keys)
        prefix = first if self.prefix is None else self.prefix
        while not (first.startswith(prefix) and last.startswith(prefix)):
            prefix = prefix[:-1]
        self.prefix = prefix
        largest = max(changed, key=attrgetter("size"))
        if self._largest is None or largest.size > self._largest.size:
            self._largest = largest
