"""Finds and checks backups."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.backups.catalogue import (
    StoredBackups,
    fetched,
    list_backups,
    manifest_path,
    read_manifest,
)
from etcdpilot.backups.comparing import compared_with
from etcdpilot.backups.directory import DirectoryStore
from etcdpilot.backups.interface import NoBucket, NotThere, SnapshotStore
from etcdpilot.backups.source import ANSWER_SECONDS, choose_source
from etcdpilot.backups.unpacking import BackupInput, readable
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.files.reading import UnreadableFile, parse_json, read_text
from etcdpilot.libs.snapshot.bbolt import PAGE_SIZES
from etcdpilot.libs.snapshot.values import Expected, FaultKind, Manifest, Verdict
from etcdpilot.libs.snapshot.verify import verify
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import BACKUP_MANIFEST

WITHOUT_CHECKSUM = (
    "It has no checksum, like a copy of member/snap/db. Damage inside a value cannot be seen, and the newest writes "
    "may be only in the WAL."
)


async def judge(snapshot: BackupInput, expected: Expected) -> Verdict:
    """Check a snapshot, also against its manifest. A copy of member/snap/db never had a checksum,
    so that is no fault if it ends with a whole page."""
    verdict = await asyncio.to_thread(
        verify, snapshot.path, replace(expected, manifest=snapshot.manifest)
    )
    faults, notes = verdict.faults, (*snapshot.notes, *verdict.notes)
    if snapshot.manifest is None and verdict.snapshot and verdict.size % min(PAGE_SIZES) == 0:
        faults = tuple(each for each in faults if each.kind is not FaultKind.NO_CHECKSUM)
        notes = (*notes, WITHOUT_CHECKSUM)
    is_denied = not os.access(snapshot.path, os.R_OK)
    return replace(
        verdict, faults=faults, notes=notes, was_read=snapshot.path.is_file() and not is_denied
    )


async def judge_against_cluster(
    snapshot: BackupInput, connection: ClusterConnection, expected: Expected
) -> Verdict:
    """The same, and compare its keys with those of a member, if that still has the revision."""
    name = await choose_source(connection)
    member = connection.client().at(connection.endpoints[name])
    status = await member.maintenance.status(timeout=ANSWER_SECONDS)
    verdict = await judge(snapshot, replace(expected, cluster_id=status.cluster_id))
    return await compared_with(member, verdict, snapshot.path, completely=True)


def manifest_beside(path: Path) -> Manifest | None:
    """None if it is missing; SpecError if the file is not a manifest."""
    beside = manifest_path(path)
    try:
        return Manifest.from_json(parse_json(read_text(beside, BACKUP_MANIFEST), BACKUP_MANIFEST))
    except UnreadableFile:
        return None
    except ValueError as error:
        raise SpecError(f"{beside} is not a manifest.", why=str(error)) from None


async def backups(store: SnapshotStore, cluster: str) -> StoredBackups:
    """All backups of the cluster; none if the store does not exist yet."""
    try:
        return await list_backups(store, cluster)
    except NoBucket:
        raise
    except NotThere:
        return StoredBackups((), (), (), ())


def snapshot_at(path: Path, name: str) -> AbstractAsyncContextManager[BackupInput]:
    """A file or a directory that the user has named, as a plain snapshot."""
    manifest = None if path.is_dir() else manifest_beside(path)
    return readable(BackupInput(path, name, manifest))


@asynccontextmanager
async def snapshot_named(
    word: str, store: SnapshotStore, cluster: str
) -> AsyncIterator[BackupInput]:
    """A backup in the store, as a file on this machine. `word`: its name, or `latest`.

    It is read where it is if possible: its disk may be full, and a copy of gigabytes slows down the
    members that share the disk. Otherwise this is a temporary copy.
    """
    manifest = await _manifest_named(word, store, cluster)
    async with AsyncExitStack() as stack:
        path = None
        if isinstance(store, DirectoryStore):
            path = stack.enter_context(store.in_place(manifest.snapshot_name))
        is_copy = path is None
        if path is None:
            copying = fetched(store, manifest.snapshot_name, manifest.size)
            path = await stack.enter_async_context(copying)
        stored = BackupInput(path, manifest.name, manifest, is_temporary=is_copy)
        yield await stack.enter_async_context(readable(stored))


async def _manifest_named(word: str, store: SnapshotStore, cluster: str) -> Manifest:
    if word != "latest":
        name = word.removesuffix(".db").removesuffix(".json")
        return await read_manifest(store, f"{name if '/' in name else f'{cluster}/{name}'}.json")
    stored = await backups(store, cluster)
    if not stored.backups:
        raise SpecError(
            f"There is no backup of {cluster} in {store.url}.",
            remedy=Remedy("To create one:", Command("backup save")),
        )
    now = datetime.now(UTC)
    past = [each for each in stored.backups if each.taken_at <= now]
    return past[-1] if past else stored.backups[-1]  # a wrong clock gives dates in the future
