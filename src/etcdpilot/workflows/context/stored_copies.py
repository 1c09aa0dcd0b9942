"""Lists the copies of a cluster's data that no member runs with: backups, recorded changes, and
snapshots on hosts and in files.

Each is described by its cluster ID and its revision, never by its name or date.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.backups.plain_snapshot import BackupInput, private_folder, readable
from etcdpilot.backups.store_interface import StorePair
from etcdpilot.backups.stream.point_in_time import rebuilt
from etcdpilot.backups.stream.recorded_moments import NotRecorded, locate
from etcdpilot.backups.verification import backups, manifest_beside, snapshot_at, snapshot_named
from etcdpilot.hosts.data_directory.copy_scripts import SNAPSHOTS, download, listed_files
from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.reports.copies import CopyContent, CopyKind, CopyStorage, DataCopy
from etcdpilot.model.reports.starts import ListedFile
from etcdpilot.observing.starts.data_files import SnapshotHead, head_at, head_in
from etcdpilot.observing.starts.snapshot_directories import cluster_id_of
from etcdpilot.state.records import FORMER, RECORDING
from etcdpilot.state.store_patience import store_deadline
from etcdpilot.workflows.context.backup_stores import keyring_of, store_of
from etcdpilot.workflows.context.inventory import Inventory, Opener
from etcdpilot.workflows.context.member_snapshot_search import add_member_snapshots, own_places
from etcdpilot.workflows.context.recorded_changes import chains_in

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext

RECORDED = "the recorded changes"
LISTING_SECONDS = 120.0


def described_by(manifest: Manifest, name: str) -> DataCopy:
    """Describe the backup of this name by its manifest."""
    return DataCopy(
        name,
        as_hex(manifest.cluster_id) if manifest.cluster_id else "",
        kind=CopyKind.BACKUP,
        content=CopyContent(manifest.revision, manifest.keys),
        storage=CopyStorage(manifest.taken_at, size=manifest.size, reference=name),
    )


def described_by_head(head: SnapshotHead, name: str, cluster_ids: Iterable[str]) -> DataCopy:
    """Describe a snapshot without a manifest. Its members show which of these IDs it has."""
    cluster_id = cluster_id_of(head, cluster_ids)
    return DataCopy(name, cluster_id, kind=CopyKind.BACKUP, content=CopyContent(head.revision))


def recording(timeline: str, revision: int) -> DataCopy:
    """Describe the recorded changes of a timeline, up to this revision."""
    cluster_id = timeline.partition("-")[0]
    return DataCopy(RECORDED, cluster_id, kind=CopyKind.RECORDING, content=CopyContent(revision))


async def add_file(stored: Inventory, name: str, opener: Opener) -> None:
    """Open a snapshot without a manifest, and list it."""
    with stored.examining(name):
        async with opener() as file:
            with BoltFile.open(file.path) as database:
                stored.add(described_by_head(head_in(database), name, stored.cluster_ids), opener)


async def add_folder(stored: Inventory, run: RunScript, folder: str, host: str) -> None:
    """Read a few pages of each snapshot there. A compressed one has to be fetched."""
    on_host = f" on {host}" if host else ""
    with stored.examining(folder + on_host):
        files = listed_files(await run("listing snapshots", SNAPSHOTS, folder))
        stored.places += [folder + on_host] if files else []
        for file in reversed(files):
            name, opener = file.path + on_host, partial(fetched_from, run, file)
            if (head := await head_at(run, file)) is None:
                await add_file(stored, name, opener)
            else:
                stored.add(described_by_head(head, name, stored.cluster_ids), opener)


async def add_backups(stored: Inventory, context: ClusterContext) -> set[tuple[int, int]]:
    """List the backups in the stores. Return each size and revision, also of foreign ones."""
    cluster, store = context.wanted.name, store_of(context.wanted, context.state.root)
    listing = await backups(store, cluster)
    listing.attribution.require_newest_timeline(listing.manifests)
    stored.places += (each.url for each in listing.by_store)
    stored.unexamined |= StorePair.of(store).failures
    stored.unexamined |= {x: f"It is damaged: {y.what}." for x, y in listing.damage.items()}
    stored.unexamined |= {x.name: f"It is not trusted: {why}." for x, why in listing.untrusted}
    for each in reversed(listing.backups):
        opener = partial(snapshot_named, each.name, store, cluster, is_latest=True)
        stored.add(described_by(each, each.name), opener)
        stored.in_stores.add(each.name)
    with stored.examining(RECORDED), suppress(NotRecorded):
        chains = chains_in(store, cluster, context.state.root)
        end = await locate(chains, PastMoment())
        stored.add(recording(end.cluster_id, end.revision), partial(rebuilt, chains, end))
    return {(each.size, each.revision) for each in (*listing.sound, *listing.foreign)}


async def stored_copies(
    context: ClusterContext,
    hosts: Iterable[str],
    seconds: float = LISTING_SECONDS,
    *,
    waits: bool = False,
) -> Inventory:
    """List those of a cluster with a cluster file. `hosts`: the members whose hosts answer.

    `waits`: for a busy store, because the caller needs a backup.
    """
    wanted, state = context.wanted, context.state
    former = (each.cluster_id for each in reversed(state.read(FORMER)))
    stored = Inventory(tuple(filter(None, (context.identity.cluster_id, *former))))
    known: set[tuple[int, int]] = set()
    with stored.examining("the backup store"):
        async with store_deadline(seconds, waits=waits):
            known = await add_backups(stored, context)
    noted, listed = state.read(RECORDING), stored.copies.get(RECORDED)
    if noted.revision > ((listed and listed.revision) or 0):
        stored.add(recording(noted.cluster_id, noted.revision))
    for path in sorted(state.root.glob("before-repair-*.db")):
        opener = partial(snapshot_at, path, str(path), partial(keyring_of, wanted, state.root))
        with stored.examining(str(path)):
            if manifest := manifest_beside(path):
                stored.add(described_by(manifest, str(path)), opener)
            else:
                await add_file(stored, str(path), opener)
    await add_member_snapshots(stored, own_places(context, hosts), known)
    return stored


@asynccontextmanager
async def fetched_from(run: RunScript, file: ListedFile) -> AsyncIterator[BackupInput]:
    with private_folder(file.path) as folder:
        copy = folder / Path(file.path).name
        await download(run, file.path, file.size, copy)
        async with readable(BackupInput(copy, file.path, is_temporary=True)) as plain:
            yield plain
