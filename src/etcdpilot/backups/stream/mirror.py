"""Copies segments and their bases to the second store, as they are."""

from __future__ import annotations

from dataclasses import dataclass, field

from etcdpilot.backups.catalogue import read_manifest
from etcdpilot.backups.interface import AlreadyThere, NoBucket, NotThere, StoreFailed
from etcdpilot.backups.second_store import DamagedOriginal, copy_backup
from etcdpilot.backups.stream.chains import Chains
from etcdpilot.backups.stream.segments import (
    BadSegment,
    ChainBase,
    SegmentHead,
    folder_of_chains,
    parsed,
)
from etcdpilot.libs.archives.formats import is_age
from etcdpilot.model.errors import SpecError


@dataclass
class ChainMirror:
    first: Chains
    second: Chains
    _waiting: set[str] = field(default_factory=set)  # names of segments
    _left_out: set[str] = field(default_factory=set)  # they will never be copied
    _bases: set[str] = field(default_factory=set)
    _must_compare: bool = True
    _number: int = 0
    _problem: str = ""  # with one file, which must not hold up the others

    def add(self, head: SegmentHead) -> None:
        """After a jump, another recorder has written some, and may not have copied them."""
        self._waiting.add(head.name)
        self._must_compare |= head.number != self._number + 1
        self._number = head.number

    def compare_again(self) -> None:
        self._must_compare = True

    async def catch_up(self) -> None:
        """Raises an error unless the second store has everything. The next call continues."""
        if self._must_compare:
            await self._compare()
        for name in sorted(self._waiting):
            try:
                await self._copy(name)
            except NotThere as error:  # it was pruned meanwhile
                if isinstance(error, NoBucket) or error.host != self.first.store.url:
                    raise
            self._waiting.discard(name)
        if self._problem:
            raise StoreFailed(self.second.store.url, self._problem)

    async def _compare(self) -> None:
        folder = folder_of_chains(self.first.cluster)
        there = set(await self.second.files(folder))
        lacking = {each.name for each in await self.first.files(folder) if each not in there}
        self._left_out &= lacking
        self._waiting |= lacking - self._left_out
        self._must_compare, self._problem, self._bases = False, "", set()

    async def _copy(self, name: str) -> None:
        """Once backups are encrypted, nothing plain is copied."""
        content, keys = await self.first.content(name), self.first.keys
        try:
            base = parsed(name, content, keys).head.base
        except BadSegment:
            base = None
        if base is None or (keys.recipients and not base.recipients and not is_encrypted(content)):
            self._left_out.add(name)
            return
        if base.recipients or not keys.recipients:
            await self._copy_base(base)
        try:
            await self.second.store.put(name, content)
        except AlreadyThere:
            if await self.second.content(name) != content:
                self._problem = (
                    f"{self.second.store.url} has other content in {name}, which is not overwritten. "
                    "Move the segments of that folder to another place."
                )

    async def _copy_base(self, base: ChainBase) -> None:
        if base.name in self._bases:
            return
        if not await self.second.has_base(base) and await self.first.has_base(base):
            try:
                manifest = await read_manifest(self.first.store, f"{base.name}.json")
                await copy_backup(manifest, self.first.store, self.second.store)
            except (DamagedOriginal, SpecError) as error:
                self._problem = f"{base.name} was not copied. {error.what}"
        self._bases.add(base.name)


def is_encrypted(content: bytes) -> bool:
    return is_age(content.split(b"\n", 2)[2])
