"""Deletes the old end of chains. What stays can still be restored."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime

from etcdpilot.backups.interface import FileLocked, InUse, NotThere
from etcdpilot.backups.stream.chains import Chains
from etcdpilot.backups.stream.segments import segment_name
from etcdpilot.libs.identifiers import as_hex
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
        return manifest.name in self.bases or as_hex(manifest.cluster_id or 0) in self.unclear


async def expired_segments(
    chains: Chains, keep_since: datetime, own: Collection[str] = ()
) -> ChainPruning:
    """Whole stretches that end before that time. The newest one always stays, and if the `own`
    cluster IDs are known, that of each other chain too."""
    found = await chains.all()
    readable = [chain for chain in found if chain.stretches]
    names: list[str] = []
    bases: set[str] = set()
    for chain in readable:
        numbers = sorted(chains.sizes[chain.cluster_id])
        kept = [each for each in chain.stretches if each.last.until >= keep_since]
        if chain is readable[-1] or chain.lost_end or (own and chain.cluster_id not in own):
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
        names += [
            segment_name(chains.cluster, chain.cluster_id, each) for each in numbers if each < first
        ]
    unclear = {each.cluster_id for each in found if each.lost_end} & chains.sizes.keys()
    return ChainPruning(tuple(names), frozenset(bases), frozenset(unclear))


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
