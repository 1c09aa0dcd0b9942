"""Deletes the old end of chains. What stays can still be restored."""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta

from msgspec import Struct

from etcdpilot.backups.catalogue import StoredBackups
from etcdpilot.backups.lineage import timeline_of
from etcdpilot.backups.store_interface import FileLocked, InUse, NotThere
from etcdpilot.backups.stream.chains import Chain, Chains, Stretch
from etcdpilot.backups.stream.segments import segment_name
from etcdpilot.backups.verification import is_as_saved
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.spec.backup_settings import CLOCK_JUMP

AT_ONCE = 16


class ChainPruning(Struct, frozen=True):
    """`bases`: the names of the snapshots that the remaining segments need. `unclear`: cluster IDs
    with segments that cannot be read, and may need any of their snapshots."""

    segments: tuple[str, ...]
    bases: frozenset[str]
    unclear: frozenset[str] = frozenset()

    def needs(self, manifest: Manifest) -> bool:
        return manifest.name in self.bases or timeline_of(manifest) in self.unclear


def ages_of(stretches: Sequence[Stretch], now: datetime) -> dict[str, timedelta]:
    """Return how long the recording went on after each stretch, by the name of its last segment.

    This machine's clock can only make that shorter. A recorder's clock counts neither where it
    runs backwards, nor where it jumps. A stretch with a slow clock may end as late as the next.
    """
    elapsed, ends = timedelta(0), dict[str, timedelta]()
    clock = min(stretches[0].since, now) if stretches else now
    undated: list[str] = []
    for stretch in stretches:
        for time in (stretch.since, stretch.last.until):
            step = max(min(time, now), clock) - clock
            clock += step
            elapsed += step if step <= CLOCK_JUMP else timedelta(0)
        undated.append(stretch.last.name)
        ends |= dict.fromkeys(undated, elapsed)
        if stretch.last.until >= clock:
            undated.clear()
    return {name: elapsed - end for name, end in ends.items()}


def due_parts(
    chains: Sequence[Chain], keep: timedelta, now: datetime
) -> Iterator[tuple[Chain, int, set[str]]]:
    """Yield each readable chain, the number of its first segment that stays, and the bases that
    stay. A stretch stays whole as long as its end is due. The newest one always stays."""
    readable = [chain for chain in chains if chain.stretches]
    ages = ages_of([each for chain in readable for each in chain.stretches], now)
    for chain in readable:
        kept = [each for each in chain.stretches if ages[each.last.name] <= keep]
        if chain is readable[-1] or chain.lost_end:
            kept.append(chain.stretches[-1])
        oldest = chain.stretches[0]
        if chain.problems and ages[oldest.last.name] + (oldest.last.until - oldest.since) <= keep:
            first = 0  # the age of what lies before it is not known
        else:
            first = min((each.base.needs_from for each in kept), default=chain.length + 1)
        yield chain, first, {each.base.name for each in kept}


async def expired_segments(chains: Chains, keep: timedelta) -> ChainPruning:
    """Find this cluster's segments that are not due. None goes unless an intact base stays."""
    stored, every = await chains.judged()
    shared = stored.attribution.shared_timelines
    found = [x for x in every if x.is_selected(stored.attribution) and x.cluster_id not in shared]
    names: list[str] = []
    bases: set[str] = set()
    for chain, first, needed in due_parts(found, keep, datetime.now(UTC)):
        numbers = sorted(chains.sizes[chain.cluster_id])
        bases |= needed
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
        except FileLocked, InUse:
            return False
        return True

    for at in range(0, len(names), AT_ONCE):
        if not all(await asyncio.gather(*map(delete, names[at : at + AT_ONCE]))):
            return False
    return True
