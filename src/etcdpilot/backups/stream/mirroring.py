"""Copies segments and their bases to the second store, as they are."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field

from etcdpilot.backups.catalogue import read_manifest
from etcdpilot.backups.copying import copy_backup
from etcdpilot.backups.interface import AlreadyThere, NoBucket, NotThere
from etcdpilot.backups.stream.chains import Chains
from etcdpilot.backups.stream.segments import BadSegment, ChainBase, folder_of_chains, parsed
from etcdpilot.libs.archives.formats import is_age


@dataclass
class ChainMirror:
    """`waiting`: the names of the segments that are not copied yet."""

    first: Chains
    second: Chains
    waiting: set[str] = field(default_factory=set)
    _has_compared: bool = False
    _bases: set[str] = field(default_factory=set)

    async def catch_up(self) -> None:
        """After an error, the next call continues."""
        if not self._has_compared:
            folder = folder_of_chains(self.first.cluster)
            there = {each.name for each in await self.second.files(folder)}
            self.waiting |= {each.name for each in await self.first.files(folder)} - there
            self._has_compared = True
        for name in sorted(self.waiting):
            try:
                await self._copy(name)
            except NotThere as error:  # it was pruned meanwhile
                if isinstance(error, NoBucket) or error.host != self.first.store.url:
                    raise
            self.waiting.discard(name)

    async def _copy(self, name: str) -> None:
        """Once backups are encrypted, nothing plain is copied."""
        content, keys = await self.first.content(name), self.first.keys
        try:
            base = parsed(name, content, keys).head.base
        except BadSegment:
            return
        if keys.recipients and not base.recipients and not is_encrypted(content):
            return
        if base.recipients or not keys.recipients:
            await self._copy_base(base)
        with suppress(AlreadyThere):
            await self.second.store.put(name, content)

    async def _copy_base(self, base: ChainBase) -> None:
        name = f"{base.name}.json"
        if base.name in self._bases:
            return
        if not await self.second.files(name) and await self.first.files(name):
            manifest = await read_manifest(self.first.store, name)
            await copy_backup(manifest, self.first.store, self.second.store)
        self._bases.add(base.name)


def is_encrypted(content: bytes) -> bool:
    return is_age(content.split(b"\n", 2)[2])
