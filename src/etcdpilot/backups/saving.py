"""Takes and deletes backups. A snapshot is stored only after it was verified."""

from __future__ import annotations

import asyncio
import errno
import os
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path

from etcdpilot.backups.catalogue import keep_backup, manifest_bytes, manifest_path, v2_path
from etcdpilot.backups.comparing import compared_with
from etcdpilot.backups.directory import give_name
from etcdpilot.backups.interface import AlreadyThere, SnapshotStore
from etcdpilot.backups.source import ANSWER_SECONDS
from etcdpilot.backups.v2_keys import V2Exporter, no_v2_export
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.files.write_behind import WriteBehind
from etcdpilot.files.writing import write_private
from etcdpilot.libs.snapshot.arrival import Arrival
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.mvcc import live_count
from etcdpilot.libs.snapshot.trailer import Trailer
from etcdpilot.libs.snapshot.values import Expected, KeysCompared, Manifest, Verdict
from etcdpilot.libs.snapshot.verify import verify
from etcdpilot.model.errors import ClusterFailed, HostFailed
from etcdpilot.model.reports.progress import DownloadProgress, report
from etcdpilot.observing.clock import Clock


@dataclass(frozen=True, slots=True)
class Saved:
    """A new backup. `where`: its URL or path. `fresh`: False if the same backup already existed.
    `warnings`: what the cluster has, and the backup does not."""

    manifest: Manifest
    where: str
    notes: tuple[str, ...] = ()
    fresh: bool = True
    warnings: tuple[str, ...] = ()
    keys_compared: KeysCompared = KeysCompared.NOT


@dataclass(frozen=True, slots=True)
class Draft:
    """A file that is not a backup yet. It is written through the descriptor, because other users
    who can write to the directory could replace the file at its path."""

    path: Path
    descriptor: int


async def save_to_store(
    connection: ClusterConnection,
    member: str,
    cluster: str,
    store: SnapshotStore,
    clock: Clock,
    *,
    scheduled: bool = False,
    v2: V2Exporter = no_v2_export,
) -> Saved:
    """Take a snapshot from a member, verify it, and store it."""
    await store.require_usable()
    async with draft_in(store.drafts()) as draft:
        manifest, verdict = await _take(connection, member, cluster, draft, clock)
        export = await v2(manifest)
        manifest = replace(manifest, scheduled=scheduled, v2=export.copy)
        fresh = await keep_backup(store, manifest, draft.path, export.content)
    where = f"{store.url}/{manifest.snapshot_name}"
    return Saved(manifest, where, verdict.notes, fresh, export.warnings, verdict.keys_compared)


async def save_to_file(
    connection: ClusterConnection,
    member: str,
    cluster: str,
    file: Path,
    clock: Clock,
    *,
    v2: V2Exporter = no_v2_export,
) -> Saved:
    """The same, to a file, with a manifest next to it. AlreadyThere if one of them exists."""
    for path in (file, manifest_path(file), v2_path(file)):
        if path.exists():
            raise AlreadyThere(
                f"{path} already exists.",
                why="Existing backups are never overwritten.",
                remedy="Choose another name.",
            )
    async with draft_in(file.absolute().parent) as draft:
        manifest, verdict = await _take(connection, member, cluster, draft, clock)
        export = await v2(manifest)
        manifest = replace(manifest, v2=export.copy)
        try:
            await asyncio.to_thread(give_name, draft.path, file.absolute())
        except OSError as error:
            raise _not_written(file, error) from None
        try:
            if export.content:
                await asyncio.to_thread(write_private, v2_path(file), export.content)
            await asyncio.to_thread(write_private, manifest_path(file), manifest_bytes(manifest))
        except OSError as error:
            for path in (file, v2_path(file)):  # otherwise, this name could not be used again
                path.unlink(missing_ok=True)
            raise _not_written(file, error) from None
    return Saved(manifest, str(file), verdict.notes, True, export.warnings, verdict.keys_compared)


async def _take(
    connection: ClusterConnection,
    member: str,
    cluster: str,
    draft: Draft,
    clock: Clock,
) -> tuple[Manifest, Verdict]:
    taken_at, begun = clock.now(), clock.monotonic()
    endpoint = connection.endpoints[member]
    status = await connection.client().at(endpoint).maintenance.status(timeout=ANSWER_SECONDS)
    # The status was read before, so the snapshot must have at least its revision.
    verdict = await _fetch_and_prove(connection, member, draft, status.revision)
    snapshot = verdict.snapshot
    if not verdict.sound or snapshot is None:
        raise ClusterFailed(
            f"The snapshot from {member} is damaged, and was not stored.",
            why="\n".join(str(fault) for fault in verdict.faults),
            remedy="Take it from another member, with --member NAME.",
        )
    manifest = Manifest(
        cluster=cluster,
        member=member,
        revision=snapshot.current_revision,
        hash=snapshot.hash,
        keys=await _count(connection, member, draft.path, snapshot.current_revision),
        size=verdict.size,
        sha256=verdict.sha256,
        taken_at=taken_at,
        cluster_id=status.cluster_id,
        hash_of_keys=verdict.hash_of_keys,
        etcd_version=status.version,
        duration=timedelta(seconds=round(clock.monotonic() - begun, 3)),
        endpoint=str(endpoint),
    )
    return manifest, verdict


async def _fetch_and_prove(
    connection: ClusterConnection,
    member: str,
    draft: Draft,
    at_least: int,
) -> Verdict:
    """Write the snapshot to `draft` and verify its pages meanwhile. Then compare its keys with
    those of the member."""
    arrival = Arrival()
    proving = asyncio.create_task(
        asyncio.to_thread(
            verify, draft.path, Expected(at_least=at_least), hash_keys=True, arrival=arrival
        )
    )
    try:
        await _stream(connection, member, draft, arrival)
    finally:
        arrival.end()
        verdict = await proving
    source = connection.client().at(connection.endpoints[member])
    return await compared_with(source, verdict, draft.path, arrival=arrival)


async def _stream(
    connection: ClusterConnection,
    member: str,
    draft: Draft,
    arrival: Arrival,
) -> None:
    """Write the member's snapshot to `draft`. The stream checks its SHA-256."""
    stream = connection.client().at(connection.endpoints[member]).maintenance.snapshot()
    try:
        async with WriteBehind(draft.descriptor, arrival.came) as file:
            async for chunk in stream:
                arrival.expect(stream.total)
                await file.write(chunk)
                report(DownloadProgress(f"snapshot of {member}", stream.size, stream.total))
    except OSError as error:
        raise _not_written(draft.path, error) from None
    checked = bytes.fromhex(stream.sha256)
    arrival.end(Trailer(stream.size, bytes.fromhex(stream.file_sha256), checked, checked))


async def _count(connection: ClusterConnection, member: str, draft: Path, revision: int) -> int:
    """The number of live keys, from the member, which is faster, or else from the file."""
    try:
        client = connection.client().at(connection.endpoints[member])
        answer = await client.kv.range(
            b"\0", range_end=b"\0", revision=revision, count_only=True, serializable=True
        )
        return answer.count
    except ClusterFailed:
        return await asyncio.to_thread(count_offline, draft)


def count_offline(draft: Path) -> int:
    with BoltFile.open(draft) as database:
        return live_count(database)


def _not_written(draft: Path, error: OSError) -> HostFailed:
    full = error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
    what_helps = "Free some space there" if full else "Check this directory"
    return HostFailed(
        "this machine",
        f"The snapshot could not be written to {draft.parent}.",
        why=error.strerror or str(error),
        remedy=f"{what_helps}, and run this again. Incomplete files are removed.",
    )


@asynccontextmanager
async def draft_in(folder: Path | None) -> AsyncIterator[Draft]:
    """A new temporary file that only its owner can read."""
    try:
        descriptor, name = tempfile.mkstemp(prefix=".etcdpilot-", suffix=".part", dir=folder)
    except OSError as error:
        raise _not_written((folder or Path(tempfile.gettempdir())) / "draft", error) from None
    try:
        yield Draft(Path(name), descriptor)
    finally:
        os.close(descriptor)
        Path(name).unlink(missing_ok=True)
