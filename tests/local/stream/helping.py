"""A recorder in this process, with a quick pace and a store that can fail."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.store_interface import SnapshotStore, StoredFile, StoreFailed
from etcdpilot.backups.stream.chains import Chains
from etcdpilot.backups.stream.point_in_time import rebuilt
from etcdpilot.backups.stream.recorded_moments import Period, locate, periods_of
from etcdpilot.backups.stream.recorder import Pace
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.reports.recording_notes import Recording
from etcdpilot.model.spec.cluster_spec import ClientAccess
from etcdpilot.model.spec.external_cluster import external_cluster
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import RECORDING
from etcdpilot.workflows.backup.stream import record
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.recorded_changes import chains_in
from etcdpilot.workflows.keys.backup_keys import decoded_pages, sorted_keys
from lab.support.local.raw_etcd import RawCluster

PATIENCE = 120.0
QUICK = Pace(
    segment=0.1, heartbeat=1, mark=0.05, users=0.2, hash=0.5, retry=0.01, give_up=3, stop=30
)


class FailingStore(DirectoryStore):
    """Fails `share` of its calls. Half of the failed writes have happened all the same."""

    share = 0.0
    failures = 0

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self._random = random.Random(1)

    def _may_fail(self, share: float) -> None:
        if self._random.random() < share:
            self.failures += 1
            raise StoreFailed(self.url, "The store failed.")

    async def put(self, name: str, content: bytes) -> None:
        self._may_fail(self.share if self.share == 1 else self.share / 2)
        await super().put(name, content)
        self._may_fail(self.share / (2 - self.share))

    async def put_file(self, name: str, path: Path) -> None:
        self._may_fail(self.share)
        await super().put_file(name, path)

    async def get(self, name: str) -> AsyncIterator[bytes]:
        self._may_fail(self.share)
        async for chunk in super().get(name):
            yield chunk

    async def list(self, prefix: str = "") -> tuple[StoredFile, ...]:
        self._may_fail(self.share)
        return await super().list(prefix)


@dataclass
class Recorded:
    """A cluster, a client for it, and the place where it is recorded."""

    cluster: RawCluster
    client: CoreClient
    folder: Path
    said: list[str] = field(default_factory=list)
    second: SnapshotStore | None = None

    def __post_init__(self) -> None:
        self.root = self.folder / "state"
        self.root.mkdir(mode=0o700, exist_ok=True)
        self.store = FailingStore(self.folder / "store")

    @property
    def chains(self) -> Chains:
        """They are read without failures."""
        store = self.store
        if isinstance(store, FailingStore):
            store = DirectoryStore(store.root, store.keyring)
        return chains_in(store, "prod", self.root)

    @property
    def copy(self) -> Recorded:
        """The second store alone."""
        alone = replace(self, second=None)
        alone.store = self.second
        return alone

    @property
    def note(self) -> Recording:
        return StateFolder(self.root).read(RECORDING)

    @property
    def segments(self) -> list[Path]:
        return sorted(self.store.root.glob("prod.stream/*/*.seg"))

    @asynccontextmanager
    async def recording(self, *, waits: bool = True, **pace: float) -> AsyncIterator[None]:
        """At the end of the block, everything is in the store."""
        config = ClientConfig(tuple(self.cluster.endpoints))
        task = asyncio.create_task(
            record(
                lambda: open_prod(config, self.root),
                chains_in(self.store, "prod", self.root),
                self.root,
                self.said.append,
                pace=replace(QUICK, **pace),
                second=self.second and chains_in(self.second, "prod", self.root),
            )
        )
        try:
            if waits:
                await self.stored(task)
            yield
            await self.stored(task)
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    async def stored(self, task: asyncio.Task[None] | None = None) -> None:
        """Wait until the present revision can be restored."""
        revision, end = await self.revision(), time.monotonic() + PATIENCE
        while not any(
            each.first <= revision <= each.last or each.first > revision
            for each in await self.periods()
        ):
            assert task is None or not task.done(), task.exception()
            assert time.monotonic() < end, self.said
            await asyncio.sleep(0.05)

    async def revision(self) -> int:
        return (await self.client.kv.range("x", timeout=PATIENCE)).header.revision

    async def periods(self) -> list[Period]:
        return periods_of(await self.chains.all())

    async def live(self, revision: int = 0) -> list[KeyValue]:
        return [each async for each in self.client.kv.scan(revision=revision, timeout=PATIENCE)]

    async def keys_at(self, moment: PastMoment) -> tuple[list[KeyValue], str]:
        """With the notes about them."""
        chains = self.chains
        async with rebuilt(chains, await locate(chains, moment)) as snapshot:
            with BoltFile.open(snapshot.path) as database:
                found = await sorted_keys(database, b"")
                keys = [kv async for page in decoded_pages(found) for kv in page]
                return keys, "\n".join(snapshot.notes)

    async def write(self, count: int, value: bytes = b"v") -> None:
        for number in range(count):
            await self.client.kv.put(f"k{number}", value, repeat=True, timeout=PATIENCE)

    async def has_said(self, words: str) -> None:
        await eventually(lambda: any(words in each for each in self.said), self.said)


async def eventually(condition: Callable[[], object], shown: object = "") -> None:
    end = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < end, shown
        await asyncio.sleep(0.02)


@asynccontextmanager
async def recorded_cluster(cluster: RawCluster, folder: Path) -> AsyncIterator[Recorded]:
    async with cluster, CoreClient(cluster.endpoints, timeout=30) as client:
        yield Recorded(cluster, client, folder)


def open_prod(config, root):
    """Open the members as a cluster file with `kind: external` and the name prod would."""
    wanted = external_cluster("prod", ClientAccess(config.endpoints))
    return Cluster(root / "cluster.yaml", wanted, root).reached_by(config).open()
