"""Finds and checks backups."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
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
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.libs.snapshot.values import Expected, Manifest, Verdict
from etcdpilot.libs.snapshot.verify import verify
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError


async def judge(path: Path, expected: Expected, *, hash_keys: bool = False) -> Verdict:
    """Check a snapshot file, also against its manifest if there is one (`X.json` for `X.db`)."""
    if expected.manifest is None:
        expected = replace(expected, manifest=manifest_beside(path))
    return await asyncio.to_thread(verify, path, expected, hash_keys=hash_keys)


async def judge_against_cluster(
    path: Path, connection: ClusterConnection, expected: Expected
) -> Verdict:
    """The same, and compare its keys with those of a member, if that still has the revision."""
    name = await choose_source(connection)
    member = connection.client().at(connection.endpoints[name])
    status = await member.maintenance.status(timeout=ANSWER_SECONDS)
    verdict = await judge(path, replace(expected, cluster_id=status.cluster_id))
    return await compared_with(member, verdict, path, completely=True)


def manifest_beside(path: Path) -> Manifest | None:
    """None if it is missing; SpecError if the file is not a manifest."""
    beside = manifest_path(path)
    try:
        return Manifest.from_json(json.loads(beside.read_bytes()))
    except OSError:
        return None
    except (ValueError, RecursionError) as error:
        raise SpecError(f"{beside} is not a manifest.", why=str(error)) from None


async def backups(store: SnapshotStore, cluster: str) -> StoredBackups:
    """All backups of the cluster; none if the store does not exist yet."""
    try:
        return await list_backups(store, cluster)
    except NoBucket:
        raise
    except NotThere:
        return StoredBackups((), (), (), ())


@asynccontextmanager
async def snapshot_named(
    word: str, store: SnapshotStore, cluster: str
) -> AsyncIterator[tuple[Path, Manifest]]:
    """A backup in the store, as a file on this machine. `word`: its name, or `latest`.

    It is read where it is if possible: its disk may be full, and a copy of gigabytes slows down the
    members that share the disk. Otherwise this is a temporary copy.
    """
    manifest = await _manifest_named(word, store, cluster)
    if isinstance(store, DirectoryStore):
        with store.in_place(manifest.snapshot_name) as path:
            if path is not None:
                yield path, manifest
                return
    async with fetched(store, manifest.snapshot_name, manifest.size) as copy:
        yield copy, manifest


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
