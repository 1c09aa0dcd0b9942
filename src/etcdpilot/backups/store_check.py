"""Reads every copy of a cluster's backups and chains, and leaves marks on the damaged ones, so that
a listing comes to the same judgement."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from msgspec import Struct

from etcdpilot.backups.catalogue import ARCHIVED, GIVEN_UP, StoredBackups, is_foreign, mark_verdict
from etcdpilot.backups.plain_snapshot import BackupInput, NoSnapshot
from etcdpilot.backups.store_interface import REHYDRATE, FileArchived, SnapshotStore, StoreFailed
from etcdpilot.backups.stored_hash import proof_before_reading
from etcdpilot.backups.stream.chains import MOST_DAMAGED, Chain, Chains
from etcdpilot.backups.stream.segments import folder_of_chains, segment_name
from etcdpilot.backups.v2_backups import with_v2_keys
from etcdpilot.backups.verification import is_as_saved, opened_backup
from etcdpilot.libs.snapshot.snapshot_values import Fault, FaultKind, Verdict
from etcdpilot.model.advice import Advice

Examiner = Callable[[BackupInput], Awaitable[Verdict]]
NO_DAMAGE = (FaultKind.WRONG_CLUSTER, FaultKind.KEYS_DIFFER, FaultKind.NO_KEY)
COPIED_WITHIN = timedelta(seconds=5)  # by a recorder that runs
UNSIGNED = "Some segments are not signed. To restore from them, add --without-signature."


class CheckedCopy(Struct, frozen=True):
    """A backup or a chain in one store, or a file. `damaged` names backups and segments."""

    name: str
    verdict: Verdict
    store: SnapshotStore | None = None
    kind: str = "snapshot"
    damaged: tuple[str, ...] = ()
    given_up: bool = False
    advice: Advice = ""
    is_missing: bool = False  # a whole store
    is_retired: bool = False  # it is archived, and newer backups do not need it
    proof: str = ""  # by which `doctor` knows the sound file again

    @property
    def where(self) -> str:
        return f"{self.store.url}/{self.name}" if self.store else self.name

    @property
    def needs_repair(self) -> bool:
        return bool(self.damaged) and not self.given_up

    @property
    def passes(self) -> bool:
        return self.verdict.sound or self.given_up or self.is_retired


async def check_backup(
    store: SnapshotStore, both: StoredBackups, name: str, examine: Examiner, *, is_named: bool
) -> CheckedCopy:
    """Verify the copy in this store. Without a key, only its SHA-256 is compared."""
    stored, best = both.by_store[store], both.manifest(name)
    manifest, fault = stored.manifest(name), stored.damage.get(name)
    advice: Advice = ""
    proof = ""
    archived = Verdict((ARCHIVED,), was_read=False)
    if fault == ARCHIVED:
        verdict, advice = archived, REHYDRATE
    elif manifest is None or manifest.manifest_name in stored.without_snapshot:
        verdict = Verdict(
            (fault or Fault(FaultKind.MISSING, "this backup store has no complete copy"),)
        )
    else:
        proof = await proof_before_reading(store, manifest)
        try:
            async with opened_backup(manifest, store, is_named=is_named, is_judged=True) as plain:
                verdict = await with_v2_keys(await examine(plain), plain, store)
        except NoSnapshot as error:
            verdict = error.verdict
            advice = "" if verdict.was_read else error.advice
        except FileArchived:
            verdict, advice = archived, REHYDRATE
        except StoreFailed as error:
            verdict = unreadable(error.summary)
        if (verdict.was_read or not is_damage(verdict)) and not is_foreign(store, manifest):
            await mark_verdict(store, name, is_damaged=is_damage(verdict))
    if not is_damage(verdict):
        return CheckedCopy(name, verdict, store, advice=advice, proof=proof)
    # Readers would take this snapshot with the manifest of the other store.
    if (
        best
        and best != manifest
        and best in both.backups
        and await is_as_saved(store, best) is False
    ):
        await mark_verdict(store, name, is_damaged=True)
    given_up = name + GIVEN_UP in stored.files
    return CheckedCopy(name, verdict, store, damaged=(name,), given_up=given_up, advice=advice)


def unreadable(why: str) -> Verdict:
    return Verdict((Fault(FaultKind.UNREADABLE, why),), was_read=False)


def is_damage(verdict: Verdict) -> bool:
    return any(each.kind not in NO_DAMAGE for each in verdict.faults)


@dataclass
class ChainCopy:
    """What `chains`, of one store, must have of a chain that both stores show together. What ends
    before `keep_since` may have been pruned there."""

    chains: Chains
    chain: Chain
    keep_since: datetime

    def __post_init__(self) -> None:
        self.present = set(self.chains.sizes.get(self.chain.cluster_id, ()))
        lowest = min(self.present, default=math.inf)
        ends = (*self.chain.cut_beginning, *(each.last for each in self.chain.stretches))
        self.bases = [
            end.base
            for end in ends
            if end.until >= self.keep_since or end.base.needs_from >= lowest
        ]

    async def check(self, backups: Collection[CheckedCopy], *, marks: bool) -> CheckedCopy:
        """Read all segments, which needs no key. `backups` includes the bases."""
        chains, timeline = self.chains, self.chain.cluster_id
        await self._read()
        broken = {x: why for (chain, x), why in sorted(chains.broken.items()) if chain == timeline}
        names = {number: segment_name(chains.cluster, timeline, number) for number in broken}
        for number in broken if marks else ():
            if number - 1 not in broken:
                await mark_verdict(chains.store, names[number], is_damaged=True)
        needed = {base.name for base in self.bases}
        bases = [each for each in backups if each.damaged and each.name in needed]
        reasons = [chains.missing_base(each.name) for each in bases]
        reasons += list(dict.fromkeys(broken.values()))[:MOST_DAMAGED]
        faults = tuple(Fault(FaultKind.BROKEN, each) for each in reasons)
        verdict = Verdict(faults, notes=(UNSIGNED,) if chains.unsigned else ())
        damaged = (*(each.name for each in bases), *names.values())
        accepted = [each.given_up for each in bases]
        accepted += [name + GIVEN_UP in chains.marks for name in names.values()]
        name, given_up = folder_of_chains(chains.cluster) + timeline, all(accepted or [False])
        return CheckedCopy(name, verdict, chains.store, "chain", damaged, given_up)

    async def _read(self) -> None:
        chain, timeline = self.chain, self.chain.cluster_id
        if chain.stretches and chain.length not in self.present:
            age = datetime.now(UTC) - chain.stretches[-1].last.until
            await asyncio.sleep((COPIED_WITHIN - abs(age)).total_seconds())
        first = min((base.needs_from for base in self.bases), default=chain.length + 1)
        await self.chains.check(timeline, self.present.union(range(first, chain.length + 1)))
        if broken := self.chains.broken:  # the oldest may have been pruned meanwhile
            await self.chains.look()
            lowest = min(self.chains.sizes.get(timeline, ()), default=math.inf)
            pruned = {(timeline, each) for each in self.present if each < lowest}
            self.chains.broken = {key: why for key, why in broken.items() if key not in pruned}
        if why := await self.chains.cut_off(timeline):
            self.chains.broken[timeline, chain.length] = why
