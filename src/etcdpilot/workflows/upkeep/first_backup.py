"""Takes the first backup in a new store, and proves that the recovery key brings it back."""

from datetime import UTC, datetime
from pathlib import Path

from msgspec import Struct

from etcdpilot.backups.catalogue import mark_proved, state_copies_of
from etcdpilot.backups.keyring import KEY_FILES
from etcdpilot.backups.saving import Saved
from etcdpilot.backups.store_interface import SnapshotStore
from etcdpilot.backups.verification import snapshot_named
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import COPIED_FOR
from etcdpilot.state.sealed_copy import open_copy
from etcdpilot.workflows.backup.backups import note_verified, restore_as_test, save
from etcdpilot.workflows.backup.drill import Drilled
from etcdpilot.workflows.change.state_in_backups import read_copy
from etcdpilot.workflows.context.backup_stores import store_of
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.upkeep.recovery_key import RecoveryKey

AGAIN = "Run the same command again. It takes another backup."


class FirstBackup(Struct, frozen=True):
    saved: Saved
    drilled: Drilled | None  # None: no key on this machine decrypts it
    has_state: bool  # an external cluster has none to copy


async def take_first_backup(
    context: ClusterContext, wanted: ClusterSpec, key: RecoveryKey
) -> FirstBackup:
    """Save a backup as the timer does, read it back from the store, and restore it as a test."""
    root = context.state.root
    store = store_of(wanted, root)
    saved = await save(context, store, scheduled=True)
    note_verified(root, saved.manifest, saved.where)
    has_state = context.state.identity() is not None
    if has_state:
        await require_state_copy(store, saved, key)
        StateFolder(root).note(COPIED_FOR, key.public)
    assert wanted.backup is not None
    if key.file is None and not wanted.backup.keys.local_key:
        return FirstBackup(saved, None, has_state)
    if key.file is not None:
        KEY_FILES.set((str(key.file),))
    return FirstBackup(saved, await drill(wanted, root, store, saved.manifest), has_state)


async def require_state_copy(store: SnapshotStore, saved: Saved, key: RecoveryKey) -> None:
    """Raise an error unless the backup has a copy of the state, which the key opens."""
    names = await state_copies_of(store, saved.manifest.name)
    if not names:
        raise ClusterFailed(
            f"The backup {saved.manifest.name} has no copy of the state.",
            why="\n".join((*saved.notes, *saved.warnings)),
            remedy=AGAIN,
        )
    if key.private:
        open_copy(await read_copy(store, max(names)), key.private, max(names))


async def drill(
    wanted: ClusterSpec, root: Path, store: SnapshotStore, manifest: Manifest
) -> Drilled:
    cluster = (wanted, root)
    async with snapshot_named(manifest.name, store, wanted.name) as snapshot:
        drilled = await restore_as_test(snapshot.path, snapshot.name, snapshot.manifest, cluster)
    if not drilled.holds:
        raise ClusterFailed(
            f"The test restore of {manifest.name} differs from the snapshot.",
            why="\n".join(drilled.comparison.differences),
            remedy=Remedy("To check the members:", Command("doctor --compare-data")),
        )
    await mark_proved(store, manifest.proved(datetime.now(UTC)))
    return drilled
