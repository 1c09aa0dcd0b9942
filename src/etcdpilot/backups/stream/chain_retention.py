"""Deletes the old end of chains. What stays can still be restored."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime

from etcdpilot.backups.catalogue import StoredBackups
from etcdpilot.backups.interface import FileLocked, InUse, NotThere
from etcdpilot.backups.lineage import timeline_of
from etcdpilot.backups.stream.chains import Chains
from etcdpilot.backups.stream.segments import segment_name
from etcdpilot.backups.verification import is_as_saved
from etcdpilot.libs.snapshot.values import Manifest

AT_ONCE = 16


@dataclass(frozen=True, slots=True)
class ChainPruning:
    """`bases`: the names of the snapshots that the remaining segments need. `unclear`: cluster IDs
    with segments that cannot be read, and may need any of their snapshots."""

    segments: tuple[str, ...]
    bases: frozenset[str]
    unclear: frozenset[str] = frozenset()

    def needs(self, manifest: Manifest) -> bool:
        return manifest.name in self.bases or timeline_of(manifest) in self.unclear


async def expired_segments(chains: Chains, keep_since: datetime) -> ChainPruning:
    """Find this cluster's stretches that end before that time. The newest one always stays, and
    none goes unless one with an intact base stays."""
    stored, every = await chains.judged()
    found = [each for each in every if each.is_selected(stored.attribution)]
    readable = [chain for chain in found if chain.stretches]
    names: list[str] = []
    bases: set[str] = set()
    for chain in readable:
        numbers = sorted(chains.sizes[chain.cluster_id])
        kept = [each for each in chain.stretches if each.last.until >= keep_since]
        if chain is readable[-1] or chain.lost_end:
            kept.append(chain.stretches[-1])
        if (
            chain.problems
            and kept
            and kept[0].since >= keep_since
            and kept[0] is chain.stretches[0]
        ):
            first = 0  # the age of what lies before it is not known
        else:
            first = min((each.base.needs_from for each in kept), default=numbers[-1] + 1)
        bases.update(each.base.name for each in kept)
        start, end = (segment_name(chains.cluster, chain.cluster_id, each) for each in (0, first))
        names += [each for each in chains.marks if start < each < end]
        names += [segment_name(chains.cluster, chain.cluster_id, x) for x in numbers if x < first]
    if names and not await has_intact_base(chains, stored, bases):
        names, bases = [], {each.base.name for chain in found for each in chain.stretches}
    unclear = {
        each.cluster_id for each in every if each.lost_end or each not in found
    } & chains.sizes.keys()
    return ChainPruning(tuple(names), frozenset(bases), frozenset(unclear))


async def has_intact_base(chains: Chains, stored: StoredBackups, bases: set[str]) -> bool:
    for manifest in reversed(stored.sound):
        if manifest.name in bases and await is_as_saved(chains.store, manifest):
            return True
    return False


async def delete_segments(chains: Chains, names: tuple[str, ...]) -> bool:
    """The oldest first, so that an interruption leaves no hole in what is kept. False if the
    store has locked one: the later ones stay too."""

    async def delete(name: str) -> bool:
        try:
            with suppress(NotThere):
                await chains.store.delete(name)
        except (FileLocked, InUse):
            return False
        return True

    for at in range(0, len(names), AT_ONCE):
        if not all(await asyncio.gather(*map(delete, names[at : at + AT_ONCE]))):
            return False
    return True
