"""Hashes the stored file of a backup, and gives it a stamp that proves later that it is unchanged.

The manifest has the SHA-256 of the stored bytes, so an encrypted backup needs no key.
"""

import asyncio
import hashlib
import time
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from etcdpilot.backups.catalogue import manifest_path, stem_of
from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.object_store import ObjectStore
from etcdpilot.backups.store_interface import CHUNK, SnapshotStore, StoreFailed, read_all
from etcdpilot.files.user_files import parse_json, read_text
from etcdpilot.hosts.scripts.file_stamps import QUIET_SECONDS
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.inputs import BACKUP_MANIFEST


class StoredBackup(Protocol):
    """One copy of a backup. Each call raises FileNotFoundError or NotThere if it is missing."""

    async def size_and_stamp(self) -> tuple[int, str]:
        """The stamp changes with each write. It is empty if that cannot be promised."""

    async def manifest_text(self) -> str: ...

    def pieces(self) -> AsyncIterator[bytes]: ...


@dataclass(frozen=True)
class BackupFile:
    """A backup on this machine, in a store or saved by its path."""

    path: Path

    async def size_and_stamp(self) -> tuple[int, str]:
        """Use the same stamp as for data files on hosts: no program can set the ctime."""
        file = await asyncio.to_thread(self.path.stat)
        stamp = f"{file.st_dev}:{file.st_ino}:{file.st_mtime_ns}:{file.st_ctime_ns}"
        return file.st_size, stamp if time.time() - file.st_ctime > QUIET_SECONDS else ""

    async def manifest_text(self) -> str:
        return await asyncio.to_thread(read_text, manifest_path(self.path), BACKUP_MANIFEST)

    async def pieces(self) -> AsyncIterator[bytes]:
        with await asyncio.to_thread(self.path.open, "rb") as file:
            while piece := await asyncio.to_thread(file.read, 8 * CHUNK):
                yield piece


@dataclass(frozen=True)
class BackupObject:
    """A backup in an object store."""

    store: ObjectStore
    name: str

    async def size_and_stamp(self) -> tuple[int, str]:
        return await self.store.size_and_etag(self.name)

    async def manifest_text(self) -> str:
        return (await read_all(self.store, f"{stem_of(self.name)}.json")).decode()

    def pieces(self) -> AsyncIterator[bytes]:
        return self.store.get(self.name)


def stored_backup(store: SnapshotStore, snapshot_name: str) -> StoredBackup | None:
    if isinstance(store, DirectoryStore):
        return BackupFile(store.root / snapshot_name)
    return BackupObject(store, snapshot_name) if isinstance(store, ObjectStore) else None


async def manifest_of(backup: StoredBackup) -> Manifest:
    """Raises ValueError or SpecError if the file beside it is no manifest."""
    return Manifest.from_json(parse_json(await backup.manifest_text(), BACKUP_MANIFEST))


async def sha256_of(backup: StoredBackup) -> str:
    digest = hashlib.sha256()
    async for piece in backup.pieces():
        digest.update(piece)
    return digest.hexdigest()


def proof_of(manifest: Manifest, stamp: str) -> str:
    """Return what to note after a hash, and to compare later. Empty if there is no stamp."""
    return stamp and f"{manifest.stored_sha256} {stamp}"


async def proof_before_reading(store: SnapshotStore, manifest: Manifest) -> str:
    """Return what to note if the copy in this store turns out to be sound."""
    if backup := stored_backup(store, manifest.snapshot_name):
        with suppress(StoreFailed, OSError):
            return proof_of(manifest, (await backup.size_and_stamp())[1])
    return ""
