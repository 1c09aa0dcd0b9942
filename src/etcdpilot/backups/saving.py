"""Takes and deletes backups. A snapshot is stored only after it was verified."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from copy import replace
from datetime import datetime, timedelta
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.backups.catalogue import keep_backup, manifest_bytes, manifest_path, v2_path
from etcdpilot.backups.directory_store import give_name
from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.member_comparison import compared_with
from etcdpilot.backups.source_member import ANSWER_SECONDS
from etcdpilot.backups.staged_backup import Drafts, drafts_in, not_written
from etcdpilot.backups.state_labels import with_origin
from etcdpilot.backups.store_interface import AlreadyThere, SnapshotStore
from etcdpilot.backups.v2_backups import V2Exporter, no_v2_export
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.secret_files import keep_out_of_git
from etcdpilot.files.write_behind import WriteBehind
from etcdpilot.libs.snapshot.arrival import Arrival
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.mvcc import live_count
from etcdpilot.libs.snapshot.samples import final_deletion, last_puts
from etcdpilot.libs.snapshot.snapshot_values import Expected, KeysCompared, Manifest, Verdict
from etcdpilot.libs.snapshot.trailer import Trailer
from etcdpilot.libs.snapshot.verify import verify
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.reports.progress import DownloadProgress, report
from etcdpilot.model.spec.backup_settings import LastWrite
from etcdpilot.model.state.generations import Outdatedness
from etcdpilot.observing.clock import Clock

if TYPE_CHECKING:
    from etcdpilot.etcd.core_client import CoreClient

REPORT_SECONDS = 0.5


class Saved(Struct, frozen=True):
    """A new backup. `where`: its URL or path. `fresh`: False if the same backup already existed.
    `warnings`: what the cluster has, and the backup does not."""

    manifest: Manifest
    where: str
    notes: tuple[str, ...] = ()
    fresh: bool = True
    warnings: tuple[str, ...] = ()
    keys_compared: KeysCompared = KeysCompared.NOT
    copy: str = ""  # its URL in the second store
    last_write: LastWrite | None = None
    last_deletion: LastWrite | None = None
    lacks: tuple[str, ...] = ()  # the notes and warnings about what is not in it


async def save_to_store(
    connection: ClusterConnection,
    member: str,
    cluster: str,
    store: SnapshotStore,
    clock: Clock,
    *,
    scheduled: bool = False,
    v2: V2Exporter = no_v2_export,
    outdated: Outdatedness | None = None,
    for_recorder: bool = False,
) -> Saved:
    """Take a snapshot from a member, verify it, and store it as the store's keyring says."""
    await store.require_usable()
    sealing = store.keyring.without_removed_keys(outdated).sealing()
    with drafts_in(store.drafts(), sealing) as drafts:
        manifest, verdict = await _take(connection, member, cluster, drafts, clock)
        last_write, last_deletion = last_changes_in(drafts.plain.path)
        export = await v2(manifest)
        manifest = with_origin(manifest, store.keyring, outdated.cluster_ids if outdated else None)
        manifest = replace(manifest, scheduled=scheduled, for_recorder=for_recorder, v2=export.copy)
        manifest, v2_file = drafts.finished(manifest, export.content)
        fresh = await keep_backup(store, manifest, drafts.stored.path, v2_file)
    where = f"{store.url}/{manifest.snapshot_name}"
    return Saved(
        manifest,
        where,
        verdict.notes,
        fresh,
        export.warnings,
        verdict.keys_compared,
        last_write=last_write,
        last_deletion=last_deletion,
    )


def last_changes_in(snapshot: Path) -> tuple[LastWrite | None, LastWrite | None]:
    """Return its last put, and a later deletion. If the file has gone, storing it says why."""
    with suppress(OSError), BoltFile.open(snapshot) as database:
        put, deletion = next(iter(last_puts(database)), None), final_deletion(database)
        return LastWrite.of(put) if put else None, LastWrite.of(deletion) if deletion else None
    return None, None


def unused_name(file: Path) -> Path:
    """Number the name, so that neither the backup nor a file beside it exists."""
    candidates = (file.with_stem(f"{file.stem}-{number}") for number in count(2))
    return next(each for each in candidates if not any(map(Path.exists, files_of_backup(each))))


def files_of_backup(file: Path) -> tuple[Path, ...]:
    v2_files = (v2_path(file, is_encrypted=each) for each in (False, True))
    return (file, manifest_path(file), *v2_files)


async def save_to_file(
    connection: ClusterConnection,
    member: str,
    cluster: str,
    file: Path,
    clock: Clock,
    *,
    v2: V2Exporter = no_v2_export,
    keyring: Keyring | None = None,
) -> Saved:
    """The same, to a file, with a manifest next to it. AlreadyThere if one of them exists."""
    sealing = (keyring or Keyring()).sealing()
    v2_place = v2_path(file, is_encrypted=bool(sealing.recipients))
    for path in (file, manifest_path(file), v2_place):
        if path.exists():
            raise AlreadyThere(
                f"{path} already exists.",
                why="Existing backups are never overwritten.",
                remedy=Remedy(
                    "Choose another name, and use it in any further steps:",
                    Command("backup save {}", unused_name(file), again=True),
                ),
            )
    with drafts_in(file.absolute().parent, sealing) as drafts:
        manifest, verdict = await _take(connection, member, cluster, drafts, clock)
        last_write, last_deletion = last_changes_in(drafts.plain.path)
        export = await v2(manifest)
        manifest, v2_file = drafts.finished(replace(manifest, v2=export.copy), export.content)
        try:
            for path in (file, v2_place) if v2_file else (file,):
                keep_out_of_git(path)
            await asyncio.to_thread(give_name, drafts.stored.path, file.absolute())
        except OSError as error:
            raise not_written(file, error) from None
        try:
            if v2_file:
                await asyncio.to_thread(write_private, v2_place, v2_file)
            await asyncio.to_thread(write_private, manifest_path(file), manifest_bytes(manifest))
        except OSError as error:
            for path in (file, v2_place):  # otherwise, this name could not be used again
                path.unlink(missing_ok=True)
            raise not_written(file, error) from None
    return Saved(
        manifest,
        str(file),
        verdict.notes,
        True,
        export.warnings,
        verdict.keys_compared,
        last_write=last_write,
        last_deletion=last_deletion,
    )


async def _take(
    connection: ClusterConnection,
    member: str,
    cluster: str,
    drafts: Drafts,
    clock: Clock,
) -> tuple[Manifest, Verdict]:
    taken_at, begun = clock.now(), clock.monotonic()
    endpoint = connection.endpoints[member]
    source = connection.client().at(endpoint)
    status = await source.maintenance.status(timeout=ANSWER_SECONDS)
    # The status was read before, so the snapshot must have at least its revision.
    verdict = await _fetch_and_prove(source, member, drafts, status.revision)
    snapshot = verdict.snapshot
    if not verdict.sound or snapshot is None:
        raise ClusterFailed(
            f"The snapshot from {member} is damaged, and was not stored.",
            why="\n".join(str(fault) for fault in verdict.faults),
            remedy="Take it from another member, with --member NAME.",
        )
    keys = await _count(source, drafts.plain.path, snapshot.current_revision)
    manifest = replace(
        new_manifest(verdict, cluster, member, keys, taken_at),
        cluster_id=status.cluster_id,
        etcd_version=status.version,
        duration=timedelta(seconds=round(clock.monotonic() - begun, 3)),
        endpoint=str(endpoint),
    )
    return manifest, verdict


def new_manifest(verdict: Verdict, cluster: str, member: str, keys: int, at: datetime) -> Manifest:
    assert verdict.snapshot is not None
    return Manifest(
        cluster=cluster,
        member=member,
        revision=verdict.snapshot.current_revision,
        hash=verdict.snapshot.hash,
        keys=keys,
        size=verdict.size,
        sha256=verdict.sha256,
        taken_at=at,
        hash_of_keys=verdict.hash_of_keys,
    )


async def _fetch_and_prove(
    source: CoreClient, member: str, drafts: Drafts, at_least: int
) -> Verdict:
    """Write the snapshot to its draft, and verify and encrypt it meanwhile. Then compare its
    keys with those of the member."""
    arrival, draft = Arrival(), drafts.plain
    encrypting = asyncio.create_task(asyncio.to_thread(drafts.encrypt, arrival=arrival))
    proving = asyncio.create_task(
        asyncio.to_thread(
            verify, draft.path, Expected(at_least=at_least), hash_keys=True, arrival=arrival
        )
    )
    try:
        size = await _stream(source, member, drafts, arrival)
        # If the top of the tree comes last, no page can be verified before the end.
        while not (await asyncio.wait((proving,), timeout=REPORT_SECONDS))[0]:
            done = min(arrival.read, size)
            report(DownloadProgress(f"verifying the snapshot of {member}", done, size))
    finally:
        arrival.end()
        await _outlast(proving, encrypting)
        verdict, _ = await asyncio.gather(proving, encrypting)
    return await compared_with(source, verdict, draft.path, arrival=arrival)


async def _outlast(*threads: asyncio.Task[object]) -> None:
    """Wait even if the save is cancelled. A thread that outlives the drafts would write into the
    next file that gets their descriptor."""
    try:
        await asyncio.wait(threads)
    except asyncio.CancelledError:
        await _outlast(*threads)
        raise


async def _stream(source: CoreClient, member: str, drafts: Drafts, arrival: Arrival) -> int:
    """Write the member's snapshot to its draft, and return its size. The stream checks its
    SHA-256."""
    draft, is_temporary = drafts.plain, drafts.is_encrypted
    stream = source.maintenance.snapshot()
    try:
        async with WriteBehind(draft.descriptor, arrival.came, is_temporary=is_temporary) as file:
            async for chunk in stream:
                arrival.expect(stream.total)
                await file.write(chunk)
                report(DownloadProgress(f"snapshot of {member}", stream.size, stream.total))
    except OSError as error:
        raise not_written(draft.path, error) from None
    checked = bytes.fromhex(stream.sha256)
    arrival.end(Trailer(stream.size, bytes.fromhex(stream.file_sha256), checked, checked))
    return stream.size


async def _count(source: CoreClient, draft: Path, revision: int) -> int:
    """The number of live keys, from the member, which is faster, or else from the file."""
    try:
        answer = await source.kv.range(
            b"\0", range_end=b"\0", revision=revision, count_only=True, serializable=True
        )
        return answer.count
    except ClusterFailed:
        return await asyncio.to_thread(count_offline, draft)


def count_offline(draft: Path) -> int:
    with BoltFile.open(draft) as database:
        return live_count(database)
