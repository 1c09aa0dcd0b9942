"""Reads and writes backups in a store. Each is a snapshot and a manifest. The manifest is written
last: a snapshot without one is incomplete, and is ignored.

prod/20260131T235959Z-1234-0a1b2c3d.db
prod/20260131T235959Z-1234-0a1b2c3d.json
prod/20260131T235959Z-1234-0a1b2c3d.state   with a recovery key: the state directory, encrypted
prod/20260131T235959Z-1234-0a1b2c3d.v0001.state   the same after a later change
prod/20260131T235959Z-1234-0a1b2c3d.damaged   a check has found the backup damaged
prod/20260131T235959Z-1234-0a1b2c3d.v2.jsonl   an export of the v2 keys, if that API is on

If the backup is encrypted, the names of the snapshot and of the export also end with `.zst.age`.
"""

from __future__ import annotations

import asyncio
import json
import os
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.backups.interface import (
    AlreadyThere,
    FileLocked,
    NotThere,
    SnapshotStore,
    StoreFailed,
    read_all,
)
from etcdpilot.backups.lineage import Attribution, Lineage
from etcdpilot.backups.signatures import authenticity_of
from etcdpilot.backups.staged_backup import draft_in
from etcdpilot.files.atomic_writes import writing
from etcdpilot.libs.snapshot.values import ENCRYPTED_FORMAT, SEALED, V2_ENDING, Manifest
from etcdpilot.model.errors import SpecError
from etcdpilot.model.sentences import quoted

READ_AT_ONCE = 8
DAMAGED = ".damaged"
SNAPSHOT_ENDINGS = (".db", f".db{SEALED}")


@dataclass(frozen=True, slots=True)
class StoredBackups:
    """The files of one cluster in a store: backups from old to new, and files that are not
    backups."""

    backups: tuple[Manifest, ...]
    without_manifest: tuple[str, ...]  # interrupted, or being saved now
    without_snapshot: tuple[str, ...]  # manifests whose snapshot is missing or incomplete
    unreadable: tuple[tuple[str, str], ...]  # manifests, and why they cannot be read
    untrusted: tuple[tuple[Manifest, str], ...] = ()  # and what is wrong with their signature
    foreign: tuple[Manifest, ...] = ()  # of other clusters with this name, and not in `backups`
    damaged: frozenset[str] = frozenset()  # the names of backups that have failed a check
    manifests: tuple[Manifest, ...] = ()  # all that can be read, from old to new
    attribution: Attribution = field(default_factory=Attribution)


async def list_backups(store: SnapshotStore, cluster: str) -> StoredBackups:
    """Read all manifests of the cluster. StoreFailed if the store does not answer."""
    sizes = {entry.name: entry.size for entry in await store.list(f"{cluster}/")}
    gate = asyncio.Semaphore(READ_AT_ONCE)
    names = [name for name in sizes if name.endswith(".json")]
    read = await asyncio.gather(*(_try_manifest(store, name, gate) for name in names))
    unreadable = [(name, x) for name, x in zip(names, read, strict=True) if isinstance(x, str)]
    manifests = [each for each in read if isinstance(each, Manifest)]
    manifests.sort(key=lambda manifest: (manifest.taken_at, manifest.revision))
    attribution = Attribution.of(Lineage.of(store.keyring.state), manifests)
    whole, halved, untrusted, foreign = [], [], [], []
    for manifest in manifests:
        if not (found := authenticity_of(manifest, store.keyring)).is_accepted:
            untrusted.append((manifest, found.doubt))
        elif sizes.get(manifest.snapshot_name) != manifest.stored_size:
            halved.append(manifest.manifest_name)
        elif attribution.selects_backup(manifest):
            whole.append(manifest)
        else:
            foreign.append(manifest)
    snapshots = (name for name in sizes if name.endswith(SNAPSHOT_ENDINGS))
    bare = [name for name in snapshots if _manifest_beside(name) not in sizes]
    damaged = frozenset(each.name for each in manifests if each.name + DAMAGED in sizes)
    return StoredBackups(
        tuple(whole),
        tuple(bare),
        tuple(halved),
        tuple(unreadable),
        tuple(untrusted),
        tuple(foreign),
        damaged,
        tuple(manifests),
        attribution,
    )


async def read_manifest(store: SnapshotStore, name: str) -> Manifest:
    """StoreFailed if the file cannot be read; SpecError if it is not a manifest."""
    content = await read_all(store, name)
    try:
        manifest = Manifest.from_json(json.loads(content))
    except (ValueError, RecursionError) as error:
        raise SpecError(f"{name} in {store.url} is not a manifest.", why=str(error)) from None
    if manifest.format > ENCRYPTED_FORMAT:
        raise SpecError(
            f"{name} has format {manifest.format}, which this version of etcdpilot cannot read."
        )
    if manifest.manifest_name != name:
        raise SpecError(
            f"{name} in {store.url} is the manifest of another backup, {quoted(manifest.name)}."
        )
    return manifest


async def keep_backup(
    store: SnapshotStore, manifest: Manifest, file: Path, v2: bytes = b""
) -> bool:
    """Store a verified snapshot and the export of the `v2` keys, then the manifest. Returns False
    if the same backup already exists.

    `file` may be removed. An interruption leaves no backup, and the next try succeeds.
    """
    try:
        await store.put_file(manifest.snapshot_name, file)
    except AlreadyThere:
        await _require_same(store, manifest)
    if v2 and not await store.list(manifest.manifest_name):  # else it belongs to that manifest
        await store.replace(manifest.v2_name, v2)
    try:
        await store.put(manifest.manifest_name, manifest_bytes(manifest))
    except AlreadyThere:
        return False
    return True


async def mark_proved(store: SnapshotStore, manifest: Manifest) -> None:
    """Record in the store that the backup was restored as a test; `manifest` contains the time."""
    if not is_foreign(store, manifest):
        await store.replace(manifest.manifest_name, manifest_bytes(manifest))


def is_foreign(store: SnapshotStore, manifest: Manifest) -> bool:
    """Tell whether the state knows that this backup is not of its cluster."""
    own = Lineage.of(store.keyring.state)
    return bool(own.timelines) and not own.owns(manifest)


async def mark_verdict(store: SnapshotStore, name: str, *, is_damaged: bool) -> None:
    """Record the result of a check for all machines, if this one may write to the store."""
    with suppress(StoreFailed, AlreadyThere, SpecError):
        if is_damaged and not is_foreign(store, await read_manifest(store, f"{name}.json")):
            await store.put(name + DAMAGED, b"This backup has failed a check.\n")
        elif not is_damaged and await store.list(name + DAMAGED):
            await store.delete(name + DAMAGED)


async def state_copies_of(store: SnapshotStore, name: str) -> list[str]:
    """List the copies of the state beside a backup, from old to new."""
    return [each.name for each in await store.list(f"{name}.") if each.name.endswith(".state")]


async def discard_backup(store: SnapshotStore, name: str) -> None:
    """Delete the backup with this name. Its manifest goes last, so that `finish_deletions` finds it
    after an interruption."""
    copies = [each.removeprefix(name) for each in await state_copies_of(store, name)]
    for ending in (*SNAPSHOT_ENDINGS, *copies, DAMAGED, V2_ENDING, V2_ENDING + SEALED, ".json"):
        try:
            await store.delete(name + ending)
        except NotThere:
            continue
        except FileLocked:
            if ending in SNAPSHOT_ENDINGS:
                raise
            return


async def finish_deletions(store: SnapshotStore, stored: StoredBackups) -> None:
    """Delete what is left of backups whose snapshot is gone. Incomplete snapshots stay."""
    for manifest in filter(stored.attribution.selects_backup, stored.manifests):
        is_incomplete = manifest.manifest_name in stored.without_snapshot
        if is_incomplete and not await store.list(f"{manifest.name}.db"):
            with suppress(FileLocked):  # it was written later, so its lock ends later
                await discard_backup(store, manifest.name)


@asynccontextmanager
async def fetched(store: SnapshotStore, name: str, size: int = 0) -> AsyncIterator[Path]:
    """A temporary copy of the file `name`, which has `size` bytes, on this machine."""
    with draft_in(_drafts_with_room(store, size)) as draft:
        with writing(draft.path), os.fdopen(draft.descriptor, "wb", closefd=False) as file:
            async for chunk in store.get(name):
                await asyncio.to_thread(file.write, chunk)
        yield draft.path


def manifest_path(snapshot: Path) -> Path:
    """Where the manifest of a snapshot file belongs."""
    return snapshot.with_name(_manifest_beside(snapshot.name))


def v2_path(snapshot: Path, *, is_encrypted: bool = False) -> Path:
    """Where the v2 keys of a snapshot file belong."""
    return snapshot.with_name(stem_of(snapshot.name) + V2_ENDING + (SEALED if is_encrypted else ""))


def stored_v2_size(manifest: Manifest) -> int:
    """At most. Each recipient adds up to a kilobyte."""
    assert manifest.v2 is not None
    return manifest.v2.size * 2 + (1 << 20) if manifest.encryption else manifest.v2.size


def stem_of(snapshot_name: str) -> str:
    return snapshot_name.removesuffix(SEALED).removesuffix(".db")


def manifest_bytes(manifest: Manifest) -> bytes:
    return json.dumps(manifest.to_json(), indent=2).encode() + b"\n"


def _drafts_with_room(store: SnapshotStore, size: int) -> Path | None:
    """In the store if possible, because /tmp is often too small for a snapshot."""
    with suppress(StoreFailed, OSError):  # this user may only be able to read the store
        if (drafts := store.drafts()) and shutil.disk_usage(drafts).free > size:
            return drafts if os.access(drafts, os.W_OK) else None
    return None


async def _try_manifest(store: SnapshotStore, name: str, gate: asyncio.Semaphore) -> Manifest | str:
    async with gate:
        try:
            return await read_manifest(store, name)
        except NotThere:
            return "it was deleted meanwhile"
        except SpecError as error:
            return error.why or error.what


async def _require_same(store: SnapshotStore, manifest: Manifest) -> None:
    """StoreFailed unless the existing snapshot, from an interrupted or a parallel save, has the
    same size."""
    found = {entry.name: entry.size for entry in await store.list(manifest.snapshot_name)}
    if found.get(manifest.snapshot_name) != manifest.stored_size:
        raise StoreFailed(
            store.url,
            f"{manifest.snapshot_name} already exists in {store.url}, but with other content.",
            why="It was probably left by an interrupted save.",
            remedy="Delete this file, which has no manifest and so is not a backup. Then run this again.",
        )


def _manifest_beside(snapshot_name: str) -> str:
    return stem_of(snapshot_name) + ".json"
