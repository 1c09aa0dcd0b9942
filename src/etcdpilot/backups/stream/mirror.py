"""Copies segments and their bases to the second store, as they are. The first store gets back
what it lacks of the present stretch, such as what was recorded while it was full."""

from contextlib import suppress
from dataclasses import dataclass, field

from etcdpilot.backups.catalogue import DAMAGED, GIVEN_UP
from etcdpilot.backups.lineage import Lineage
from etcdpilot.backups.second_store import DamagedOriginal, copy_backup
from etcdpilot.backups.store_interface import (
    AlreadyThere,
    FileUnreadable,
    NoBucket,
    NotThere,
    SnapshotStore,
    StoreFailed,
)
from etcdpilot.backups.stream.chains import Chains, content_of
from etcdpilot.backups.stream.segments import (
    BadSegment,
    ChainBase,
    SegmentHead,
    folder_of_chains,
    parsed,
    segment_name,
)
from etcdpilot.libs.archives.formats import is_age
from etcdpilot.model.errors import SpecError


@dataclass
class ChainMirror:
    first: Chains
    second: Chains
    _waiting: set[str] = field(default_factory=set)  # names of segments
    _left_out: set[str] = field(default_factory=set)  # they will never be copied
    _bases: set[tuple[str, str]] = field(default_factory=set)
    must_compare: bool = True
    _head: SegmentHead | None = None
    _problem: str = ""  # with one file, which must not hold up the others

    def add(self, head: SegmentHead) -> None:
        """After a jump, another recorder has written some, and may not have copied them."""
        self._waiting.add(head.name)
        self.must_compare |= self._head is None or head.number != self._head.number + 1
        self._head = head

    async def catch_up(self) -> None:
        """Raises an error unless both stores have everything. The next call continues."""
        if self.must_compare:
            await self._compare()
        for name in sorted(self._waiting):
            if not await self._copy(name, self.first, self.second):
                await self._copy(name, self.second, self.first)
            self._waiting.discard(name)
        if self._problem:
            raise StoreFailed(self.second.store.url, self._problem)

    async def _compare(self) -> None:
        folder = folder_of_chains(self.first.cluster)
        there = set(await self.second.files(folder))
        here = set(await self.first.files(folder))
        lacking = {each.name for each in here - there}
        if head := self._head:
            start = segment_name(head.cluster, head.cluster_id, head.base.needs_from)
            lacking |= {each.name for each in there - here if start <= each.name <= head.name}
        if own := {*Lineage.of(self.first.store.keyring.state).timelines}:
            own |= {head.cluster_id} if head else set()
            lacking = {name for name in lacking if name.split("/")[1] in own}
        self._left_out &= lacking
        self._waiting |= lacking - self._left_out
        self.must_compare, self._problem, self._bases = False, "", set()

    async def _copy(self, name: str, source: Chains, target: Chains) -> bool:
        """Return False if the source lacks it. With encryption, no plain one is copied."""
        keys = self.first.keys
        try:
            content = await content_of(source.store, name)
            base = parsed(name, content, keys).head.base
        except NotThere as error:
            if isinstance(error, NoBucket):
                raise
            return False
        except BadSegment, FileUnreadable:
            base = None
        if base is None or (keys.recipients and not base.recipients and not is_encrypted(content)):
            self._left_out.add(name)
            return True
        if base.recipients or not keys.recipients:
            await self._copy_base(base, source, target)
        try:
            await target.store.put(name, content)
        except AlreadyThere:
            if await content_of(target.store, name) != content:
                self._problem = (
                    f"{target.store.url} has other content in {name}, which is not overwritten."
                )
        return True

    async def _copy_base(self, base: ChainBase, source: Chains, target: Chains) -> None:
        if (target.store.url, base.name) in self._bases:
            return
        if not (await target.backups(base.name)).manifests:
            try:
                for manifest in (await source.backups(base.name)).manifests:
                    await copy_backup(manifest, source.store, target.store)
            except (DamagedOriginal, FileUnreadable, NotThere, SpecError) as error:
                self._problem = f"{base.name} was not copied. {error.what}"
        self._bases.add((target.store.url, base.name))


async def repair_segment(name: str, source: Chains, target: SnapshotStore) -> None:
    with suppress(NotThere, BadSegment):
        content = await content_of(source.store, name)
        parsed(name, content, source.keys)
        await target.replace(name, content)
        for mark in (DAMAGED, GIVEN_UP):
            with suppress(NotThere):
                await target.delete(name + mark)


def is_encrypted(content: bytes) -> bool:
    return is_age(content.split(b"\n", 2)[2])
