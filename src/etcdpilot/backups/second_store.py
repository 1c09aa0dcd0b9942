"""Copies backups to a second store, as they are: this needs no key."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime

from etcdpilot.backups.catalogue import (
    keep_backup,
    list_backups,
    manifest_bytes,
    state_copies_of,
    stored_v2_size,
)
from etcdpilot.backups.lineage import Timelines
from etcdpilot.backups.object_store import ObjectStore
from etcdpilot.backups.saving import Saved
from etcdpilot.backups.store_interface import (
    AlreadyThere,
    NotThere,
    SnapshotStore,
    StoreFailed,
    read_all,
)
from etcdpilot.backups.verification import backups, is_as_saved, stored_file
from etcdpilot.files.user_files import digest_of
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.errors import EtcdpilotError, SpecError
from etcdpilot.model.inputs import STATE_EXPORT
from etcdpilot.model.spec.backup_settings import LastCopy, StoreSpec
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import LAST_COPY


class DamagedOriginal(StoreFailed):
    """It is not copied."""


def lacking(
    new: Manifest, first: Sequence[Manifest], second: Sequence[Manifest]
) -> tuple[Manifest, ...]:
    """The `new` backup, and those that the second store has missed since its newest, the oldest
    first. Older ones may have been deleted there on purpose. Once backups are encrypted, no plain
    one is copied."""
    there = {each.name for each in second}
    stored = {each.name: each for each in (*second, *first, new)}.values()
    ordered = sorted(stored, key=Timelines.of(stored).order)
    earlier = ordered[: ordered.index(new)]
    since = max((at for at, x in enumerate(earlier) if x.name in there), default=len(earlier))
    missed = [x for x in earlier[since:] if x.encryption is not None or new.encryption is None]
    return tuple(each for each in (*missed, new) if each.name not in there)


async def catch_up(new: Manifest, first: SnapshotStore, second: SnapshotStore) -> tuple[str, ...]:
    """Returns warnings about older backups that are damaged, which must not hold up newer ones."""
    if _place(first) == _place(second):
        raise SpecError(f"`backup.copy` names the first store, {first.url}.")
    await second.require_usable()
    here, there = [await list_backups(each, new.cluster) for each in (first, second)]
    warnings = []
    for manifest in lacking(new, here.backups, there.backups):
        try:
            await copy_backup(manifest, first, second)
        except StoreFailed as error:
            is_damaged = error.host == first.url or manifest.snapshot_name in there.files
            if manifest.name == new.name or not is_damaged:
                raise
            warnings.append(f"{manifest.name} was not copied. {error.what}")
    return tuple(warnings)


def _place(store: SnapshotStore) -> tuple[str, str]:
    """Two providers may have buckets of the same name."""
    return store.url, store.access.endpoint if isinstance(store, ObjectStore) else ""


async def copy_backup(manifest: Manifest, first: SnapshotStore, second: SnapshotStore) -> None:
    """The manifest is written last, here too."""
    v2 = await read_all(first, manifest.v2_name, stored_v2_size(manifest)) if manifest.v2 else b""
    async with stored_file(first, manifest) as (path, _):
        if await asyncio.to_thread(digest_of, path) != manifest.stored_sha256:
            what = f"{manifest.snapshot_name} in {first.url} differs from its manifest."
            raise DamagedOriginal(first.url, what)
        for name in await state_copies_of(first, manifest.name):
            with suppress(NotThere, AlreadyThere):
                await second.put(name, await read_all(first, name, STATE_EXPORT.largest))
        await keep_backup(second, manifest, path, v2)


async def repair_backup(
    manifest: Manifest, source: SnapshotStore, target: SnapshotStore, *, with_v2: bool
) -> None:
    """Make the copy in `target` whole, if either store has the snapshot of this manifest."""
    if not await is_as_saved(target, manifest):
        if not await is_as_saved(source, manifest):
            return
        with suppress(NotThere):
            await target.delete(manifest.snapshot_name)
        await copy_backup(manifest, source, target)
    if manifest.v2 and with_v2:
        export = await read_all(source, manifest.v2_name, stored_v2_size(manifest))
        await target.replace(manifest.v2_name, export)
    if (await backups(target, manifest.cluster, manifest.name)).manifests != (manifest,):
        await target.replace(manifest.manifest_name, manifest_bytes(manifest))


async def with_copy(
    saved: Saved,
    wanted: ClusterSpec,
    state: StateFolder,
    first: SnapshotStore,
    open_store: Callable[[StoreSpec], SnapshotStore],
) -> Saved:
    """A failure is a warning, because the backup exists. It is noted before the copy begins, so
    that `doctor` also reports a copy that was interrupted."""
    if wanted.backup is None or wanted.backup.copy is None:
        return saved
    url = wanted.backup.copy.store

    def note(problem: str) -> None:
        def behind(before: LastCopy | None) -> LastCopy:
            since = before.behind_since if before and before.store == url else None
            return LastCopy(url, since or datetime.now(UTC), problem)

        state.amend(LAST_COPY, behind)

    note("")
    try:
        second = open_store(wanted.backup.copy)
        warnings = await catch_up(saved.manifest, first, second)
    except EtcdpilotError as error:
        problem = f"{error.what} {error.why}".strip()
        note(problem)
        warning = f"The second store has no copy yet; the next backup tries again. {problem}"
        return replace(saved, warnings=(*saved.warnings, warning))
    state.amend(LAST_COPY, lambda _: LastCopy(url))
    copy = f"{second.url}/{saved.manifest.snapshot_name}"
    return replace(saved, copy=copy, warnings=(*saved.warnings, *warnings))
