"""Lists the copies of a cluster's data that no member runs with: backups, recorded changes, and
snapshot files. Each is described by its cluster ID and its revision, never by its name or date."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.backups.interface import StorePair
from etcdpilot.backups.plain_snapshot import BackupInput, private_folder, readable
from etcdpilot.backups.stream.moments import NotRecorded, locate
from etcdpilot.backups.stream.point_in_time import rebuilt
from etcdpilot.backups.verification import backups, manifest_beside, snapshot_at, snapshot_named
from etcdpilot.drivers.registry import driver_of
from etcdpilot.hosts.data_directory.data_files import SNAPSHOTS, download, listed_files
from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.cluster_identity import is_of_cluster
from etcdpilot.libs.snapshot.values import Manifest
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.reports.copies import CopyKind, DataCopy
from etcdpilot.model.reports.starts import ListedFile
from etcdpilot.model.rewording import only_prose
from etcdpilot.observing.starts.data_files import SnapshotHead, head_at, head_in
from etcdpilot.rendering.schedule import on_members
from etcdpilot.state.records import FORMER, RECORDING
from etcdpilot.state.store_patience import store_deadline
from etcdpilot.workflows.context.backup_stores import keyring_of, store_of
from etcdpilot.workflows.context.recorded_changes import chains_in

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext

Opener = Callable[[], AbstractAsyncContextManager[BackupInput]]
ANOTHER_CLUSTER = "another"  # in place of a cluster ID
RECORDED = "the recorded changes"
LISTING_SECONDS = 120.0


@dataclass
class StoredCopies:
    """`cluster_ids`: those that a file without a manifest may have, the newest first."""

    cluster_ids: tuple[str, ...] = ()
    copies: dict[str, DataCopy] = field(default_factory=dict)
    openers: dict[str, Opener] = field(default_factory=dict)
    unexamined: dict[str, str] = field(default_factory=dict)  # stores and files, and why
    remedies: list[Remedy] = field(default_factory=list)  # what may make them readable
    places: list[str] = field(default_factory=list)  # where copies were looked for
    manifests: dict[str, Manifest] = field(default_factory=dict)
    in_stores: set[str] = field(default_factory=set)
    known: set[tuple[int, int]] = field(default_factory=set)  # size and revision, by manifests

    def ranked(self, cluster_id: str = "") -> list[DataCopy]:
        """Return those that may be of this cluster, the highest revision first."""
        own = (x for x in self.copies.values() if x.may_share_lineage(DataCopy("", cluster_id)))
        return sorted(own, key=lambda each: (-(each.revision or 0), each.kind.value))

    def add(self, name: str, cluster_id: str, revision: int, opener: Opener) -> None:
        kind = CopyKind.RECORDING if name == RECORDED else CopyKind.BACKUP
        self.copies[name] = DataCopy(name, cluster_id, revision=revision, kind=kind)
        self.openers[name] = opener

    def add_described(self, name: str, manifest: Manifest, opener: Opener) -> None:
        cluster_id = as_hex(manifest.cluster_id) if manifest.cluster_id else ""
        self.add(name, cluster_id, manifest.revision, opener)
        self.manifests[name] = manifest

    def add_read(self, name: str, head: SnapshotHead, opener: Opener) -> None:
        fits = {each: is_of_cluster(head.tables, int(each, 16)) for each in self.cluster_ids}
        other = ANOTHER_CLUSTER if fits and None not in fits.values() else ""
        self.add(name, next((x for x in fits if fits[x]), other), head.revision, opener)

    @contextmanager
    def examining(self, what: str) -> Iterator[None]:
        """Note what cannot be read, so that nobody takes it for empty."""
        try:
            yield
        except EtcdpilotError as error:
            self.unexamined[what] = error.summary
            self.remedies.append(Remedy(only_prose(error.advice)))
        except (OSError, Corrupt, ValueError) as error:
            self.unexamined[what] = f"{str(error) or 'It does not answer'}."

    async def add_file(self, name: str, opener: Opener) -> None:
        with self.examining(name):
            async with opener() as file:
                with BoltFile.open(file.path) as database:
                    self.add_read(name, head_in(database), opener)

    async def add_folder(self, run: RunScript, folder: str, host: str, suffix: str = "") -> None:
        """Read a few pages of each snapshot there. A compressed one has to be fetched."""
        on_host = f" on {host}" if host else ""
        with self.examining(folder + on_host):
            files = listed_files(await run("listing snapshots", SNAPSHOTS, folder, suffix))
            self.places += [folder + on_host] if files else []
            for file in reversed(files):
                name, opener = file.path + on_host, partial(fetched_from, run, file)
                if (head := await head_at(run, file)) is None:
                    await self.add_file(name, opener)
                elif (file.size, head.revision) not in self.known:
                    self.add_read(name, head, opener)

    async def add_stores(self, context: ClusterContext) -> None:
        cluster, root = context.wanted.name, context.state.root
        store = store_of(context.wanted, root)
        stored = await backups(store, cluster)
        stored.attribution.require_newest_timeline(stored.manifests)
        self.places += (each.url for each in stored.by_store)
        self.unexamined |= StorePair.of(store).failures
        self.unexamined |= {x: f"It is damaged: {y.what}." for x, y in stored.damage.items()}
        self.unexamined |= {x.name: f"It is not trusted: {why}." for x, why in stored.untrusted}
        self.known |= {(each.size, each.revision) for each in (*stored.sound, *stored.foreign)}
        for each in reversed(stored.backups):
            opener = partial(snapshot_named, each.name, store, cluster, is_latest=True)
            self.add_described(each.name, each, opener)
            self.in_stores.add(each.name)
        with self.examining(RECORDED), suppress(NotRecorded):
            chains = chains_in(store, cluster, root)
            end = await locate(chains, PastMoment())
            cluster_id = end.cluster_id.partition("-")[0]
            self.add(RECORDED, cluster_id, end.revision, partial(rebuilt, chains, end))


async def stored_copies(
    context: ClusterContext,
    hosts: Iterable[str],
    seconds: float = LISTING_SECONDS,
    *,
    waits: bool = False,
) -> StoredCopies:
    """List those of a cluster with a cluster file. `hosts`: the members whose hosts answer.

    `waits`: for a busy store, because the caller needs a backup.
    """
    wanted, state = context.wanted, context.state
    former = (each.cluster_id for each in reversed(state.read(FORMER)))
    stored = StoredCopies(tuple(filter(None, (context.identity.cluster_id, *former))))
    with stored.examining("the backup store"):
        async with store_deadline(seconds, waits=waits):
            await stored.add_stores(context)
    noted, listed = state.read(RECORDING), stored.copies.get(RECORDED)
    if noted.revision > ((listed and listed.revision) or 0):
        cluster_id = noted.cluster_id.partition("-")[0]
        stored.copies[RECORDED] = DataCopy(
            RECORDED, cluster_id, revision=noted.revision, kind=CopyKind.RECORDING
        )
    for path in sorted(state.root.glob("before-repair-*.db")):
        opener = partial(snapshot_at, path, str(path), partial(keyring_of, wanted, state.root))
        with stored.examining(str(path)):
            if manifest := manifest_beside(path):
                stored.add_described(str(path), manifest, opener)
            else:
                await stored.add_file(str(path), opener)
    for name in hosts if wanted.abilities.uses_ssh else ():
        run, host = driver_of(wanted, name, context.hosts).run_script, wanted.machine(name).host
        await stored.add_folder(run, on_members(wanted).directory, host, ".db")
    return stored


@asynccontextmanager
async def fetched_from(run: RunScript, file: ListedFile) -> AsyncIterator[BackupInput]:
    with private_folder(file.path) as folder:
        copy = folder / Path(file.path).name
        await download(run, file.path, file.size, copy)
        async with readable(BackupInput(copy, file.path, is_temporary=True)) as plain:
            yield plain
