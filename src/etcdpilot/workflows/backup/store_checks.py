"""Verifies both stores of a cluster, notes the result for `doctor`, and repairs them."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from copy import replace
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.backups.catalogue import ARCHIVED, GIVEN_UP, StoredBackups, backups, stem_of
from etcdpilot.backups.lineage import REQUESTED
from etcdpilot.backups.second_store import repair_backup
from etcdpilot.backups.state_labels import label_of
from etcdpilot.backups.store_check import (
    COPIED_WITHIN,
    ChainCopy,
    CheckedCopy,
    Examiner,
    check_backup,
    unreadable,
)
from etcdpilot.backups.store_interface import AlreadyThere, SnapshotStore, StorePair
from etcdpilot.backups.stream.mirror import repair_segment
from etcdpilot.backups.verification import backup_named, require_own
from etcdpilot.libs.snapshot.snapshot_values import Fault, FaultKind, Manifest, Verdict
from etcdpilot.model.spec.backup_settings import StreamSpec
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.planning.commands.kept_backups import kept
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.last_backup import forget_backup, note_damage
from etcdpilot.state.record_types import file_record
from etcdpilot.state.records import (
    ACCEPTED_LOSSES,
    DAMAGED_COPIES,
    HASHED_BACKUP,
    IDENTITY,
    LAST_BACKUP,
)
from etcdpilot.workflows.backup.backups import record_sound
from etcdpilot.workflows.change.state_in_backups import read_copy
from etcdpilot.workflows.context.recorded_changes import chains_in


@dataclass
class StoreCheck:
    store: SnapshotStore
    wanted: ClusterSpec
    root: Path
    examine: Examiner

    async def one(self, word: str) -> list[CheckedCopy]:
        """Verify the copies of the backup with this name, or of `latest`."""
        name, _ = await backup_named(word, self.store, self.wanted.name)
        stored = await backups(self.store, name.partition("/")[0])
        copies = [
            await check_backup(store, stored, name, self.examine, is_named=word != "latest")
            for store, alone in stored.by_store.items()
            if name in self._expected(stored, store) or alone.manifest(name)
        ]
        is_old = name != stored.latest
        noted = [x for x in copies if not (is_old and ARCHIVED in x.verdict.faults)]
        self._note(stored, noted if name in stored.names else [])
        return [
            *(replace(each, name=word, given_up=False) for each in copies),
            *self._failed_stores(),
        ]

    async def everything(self) -> list[CheckedCopy]:
        cluster, settings = self.wanted.name, self.wanted.backup
        stored, chains = await chains_in(self.store, cluster, self.root).own()
        if not stored.names and not chains:
            require_own(stored)
        stream = (settings.stream if settings else None) or StreamSpec()
        keep_since = datetime.now(UTC) - stream.keep
        if chains and chains[-1].stretches:  # the newest stretch is never pruned
            keep_since = min(keep_since, chains[-1].stretches[-1].last.until)
        copies: list[CheckedCopy] = []
        accepted = StateFolder(self.root).read(ACCEPTED_LOSSES)
        for store in stored.by_store:
            segments = chains_in(store, cluster, self.root)
            await segments.look()
            recorded = [ChainCopy(segments, each, keep_since) for each in chains]
            recorded = [x for x in recorded if x.bases or x.chain.lost_end]
            bases = {base.name for each in recorded for base in each.bases}
            snapshots = [
                await check_backup(store, stored, name, self.examine, is_named=True)
                for name in sorted(self._expected(stored, store) | bases)
            ]
            snapshots = [
                replace(each, given_up=True) if each.damaged and each.where in accepted else each
                for each in snapshots
            ]
            needed = {*bases, stored.latest}
            snapshots = [
                replace(each, damaged=(), is_retired=True)
                if ARCHIVED in each.verdict.faults and each.name not in needed
                else each
                for each in snapshots
            ]
            copies += snapshots
            for chain in recorded:
                checked = await chain.check(snapshots, marks=not REQUESTED.get())
                copies += [checked] if chain.present or checked.damaged else []
            copies += await self._state_damage(store, stored.by_store[store])
        self._note(stored, copies, is_complete=True)
        return [*copies, *self._failed_stores()]

    async def confirmed(self) -> list[CheckedCopy]:
        """Verify everything, and once more if a recorder may still be copying what is missing. Its
        first snapshot reaches the second store only with its first segment."""
        copies, settings = await self.everything(), self.wanted.backup
        kinds = {
            fault.kind for each in copies if each.needs_repair for fault in each.verdict.faults
        }
        if FaultKind.MISSING in kinds and settings and settings.stream and settings.copy:
            await asyncio.sleep(COPIED_WITHIN.total_seconds())
            return await self.everything()
        return copies

    async def _state_damage(self, store: SnapshotStore, alone: StoredBackups) -> list[CheckedCopy]:
        """Check the newest copy of the state. Older ones may have former CAs."""
        state, copies = StateFolder(self.root), alone.state_copies
        has_state = not REQUESTED.get() and state.read(file_record(IDENTITY.name))
        named = alone.own[-1].state if alone.own else None
        promised = named if named and named.recovery_key else None
        public = store.keyring.recovery_key
        if not alone.own or not (public if has_state else copies or promised):
            return []
        name = next(reversed(copies), alone.own[-1].state_name)
        label, present = copies.get(name), label_of(state, public) if has_state else None
        kind, what = FaultKind.MISSING, ""
        if not await read_copy(store, name):
            kind = FaultKind.CHANGED if copies else kind
            what = "with the CA keys, cannot be restored"
        elif label and any(x and x.replaces_cas_of(label) for x in (named, present)):
            what = "with the present CA keys, is missing"
        elif promised and (label is None or label.version < promised.version):
            what = "which the newest backup names, is missing"
        elif label and present and label.recovery_key != present.recovery_key:
            what = "with the CA keys, is for another recovery key"
        fault = Fault(kind, f"the newest copy of the state, {what}")
        return [CheckedCopy(name, Verdict((fault,)), store, "state", (name,))] if what else []

    async def repair(self) -> list[CheckedCopy]:
        before = await self.everything()
        damaged = {each.where for each in before if each.damaged}
        if not damaged:
            return before
        await self._replace_damaged(before)
        after = await self._give_up(await self.everything())
        repaired = damaged - {each.where for each in after if each.damaged}
        return [replace(x, advice="It was repaired.") if x.where in repaired else x for x in after]

    async def _replace_damaged(self, copies: Sequence[CheckedCopy]) -> None:
        stored = await backups(self.store, self.wanted.name)
        chains = {each: chains_in(each, self.wanted.name, self.root) for each in stored.by_store}
        damaged = {(each.store, name) for each in copies if each.store for name in each.damaged}
        for target, name in damaged:
            for source in chains.keys() - {target}:
                is_sound = (source, name) not in damaged
                if manifest := stored.manifest(name):
                    if manifest in stored.backups:
                        await repair_backup(manifest, source, target, with_v2=is_sound)
                elif is_sound:
                    await repair_segment(name, chains[source], target)

    async def _give_up(self, copies: Sequence[CheckedCopy]) -> list[CheckedCopy]:
        """Accept the loss of what is still damaged, unless it is the newest data. Files stay."""
        stored, chains = await chains_in(self.store, self.wanted.name, self.root).own()
        newest = next((each for each in stored.own[-1:] if each in stored.sound), None)
        if newest and (stored.latest or "") > newest.name:  # one without a manifest is dated later
            newest = None
        if newest is None or (chains and chains[-1].has_loss_after(newest.taken_at)):
            return list(copies)
        states = [each for each in copies if each.kind == "state"]  # a new backup replaces them
        copies = [each for each in copies if each not in states]
        lost = [each for each in copies if each.needs_repair]
        unowned = [x.where for x in lost if x.kind == "snapshot" and not stored.manifest(x.name)]
        if unowned:
            StateFolder(self.root).amend(ACCEPTED_LOSSES, lambda earlier: (*earlier, *unowned))
        for copy in lost:
            for name in () if copy.where in unowned else copy.damaged:
                assert copy.store is not None
                with suppress(AlreadyThere):
                    await copy.store.put(name + GIVEN_UP, b"No store has a sound copy.\n")
        accepted = [replace(each, given_up=bool(each.damaged)) for each in copies]
        self._note(stored, accepted)
        return accepted + states

    def _expected(self, stored: StoredBackups, store: SnapshotStore) -> set[str]:
        """Name the backups that a store must have. It may lack what `keep` deletes, what is older
        than all it has, and plain ones once backups are encrypted."""
        alone, settings = stored.by_store[store], self.wanted.backup
        lasting: Sequence[Manifest] = stored.backups
        if settings and settings.keep:
            # Only one store records a test restore, so only that one keeps a backup for it. And
            # the spare place after a pause may go to a backup that one store has already deleted.
            lasting = [replace(each, proved_at=None) for each in lasting]
            staying = kept(lasting, settings.keep, datetime.now(UTC), trusts_clock=True)
            lasting = [each.manifest for each in staying]
        if store.keyring.settings.encrypt_to:
            lasting = [each for each in lasting if each.encryption]
        order = stored.attribution.tree.order
        oldest = next((order(each) for each in stored.own if alone.manifest(each.name)), ())
        noted = StateFolder(self.root).read(DAMAGED_COPIES)
        due = {x.name for x in lasting if order(x) > oldest or f"{store.url}/{x.name}" in noted}
        begun = {stem_of(name) for name in alone.without_manifest}
        return stored.names & (alone.names | begun | due)

    def _failed_stores(self) -> list[CheckedCopy]:
        pair = StorePair.of(self.store)
        return [
            CheckedCopy(url, unreadable(why), kind="store", is_missing=url in pair.missing)
            for url, why in pair.failures.items()
        ]

    def _note(
        self, stored: StoredBackups, copies: Sequence[CheckedCopy], *, is_complete: bool = False
    ) -> None:
        if REQUESTED.get():
            return
        state, findings = StateFolder(self.root), {}
        if is_complete:
            urls = {each.url for each in stored.by_store}
            known = self.wanted.backup.stores if self.wanted.backup else ()
            unread = tuple(f"{x.url}/" for x in known if x.url not in urls)
            findings = {x: "" for x in state.read(DAMAGED_COPIES) if not x.startswith(unread)}
        findings |= {x.where: x.verdict.faults[0].what if x.needs_repair else "" for x in copies}
        note_damage(state, findings)
        sound = {each.name: each.store for each in reversed(copies) if each.verdict.sound}
        for manifest in stored.backups:
            if store := sound.get(manifest.name):
                record_sound(self.root, store, manifest)
        if newest := state.read(LAST_BACKUP):
            for copy in copies:
                if copy.proof and copy.verdict.sound and copy.where == stem_of(newest.where):
                    state.note(HASHED_BACKUP, copy.proof)
        for name in {x.name for x in copies} - {x.name for x in copies if not x.damaged}:
            forget_backup(state, name)
