"""Lists the copies of a cluster's data that no member runs with: backups and snapshot files. Each
is described by its cluster ID and its revision, never by its name or date."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractAsyncContextManager, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from etcdpilot.backups.interface import StorePair
from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.backups.verification import backups, snapshot_named
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.cluster_identity import is_of_cluster
from etcdpilot.libs.snapshot.mvcc import read_revisions
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.reports.copies import CopyKind, DataCopy
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.workflows.context.backup_stores import store_of

Opener = Callable[[], AbstractAsyncContextManager[BackupInput]]
ANOTHER_CLUSTER = "another"  # in place of a cluster ID


@dataclass
class StoredCopies:
    copies: dict[str, DataCopy] = field(default_factory=dict)
    openers: dict[str, Opener] = field(default_factory=dict)
    unexamined: dict[str, str] = field(default_factory=dict)  # stores and files, and why
    remedies: list[Remedy] = field(default_factory=list)  # what may make them readable

    def ranked(self, cluster_id: str = "") -> list[DataCopy]:
        """Return those that may be of this cluster, the highest revision first."""
        own = (x for x in self.copies.values() if x.may_share_lineage(DataCopy("", cluster_id)))
        return sorted(own, key=lambda each: -(each.revision or 0))

    def add(self, name: str, cluster_id: str, revision: int, opener: Opener) -> None:
        self.copies[name] = DataCopy(name, cluster_id, revision=revision, kind=CopyKind.BACKUP)
        self.openers[name] = opener

    @contextmanager
    def examining(self, what: str) -> Iterator[None]:
        """Note what cannot be read, so that nobody takes it for empty."""
        try:
            yield
        except EtcdpilotError as error:
            self.unexamined[what] = error.summary
            if not (error.advice.commands or error.advice in self.remedies):
                self.remedies.append(error.advice)
        except (OSError, Corrupt, ValueError) as error:
            self.unexamined[what] = f"{str(error) or 'It does not answer'}."

    async def add_file(self, name: str, opener: Opener, cluster_ids: set[str]) -> None:
        with self.examining(name):
            async with opener() as file:
                with BoltFile.open(file.path) as database:
                    tables, revision = read_tables(database), read_revisions(database).current
            fits = {each: is_of_cluster(tables, int(each, 16)) for each in cluster_ids}
            other = ANOTHER_CLUSTER if fits and None not in fits.values() else ""
            self.add(name, next((x for x in fits if fits[x]), other), revision, opener)

    async def add_stores(self, wanted: ClusterSpec, root: Path) -> None:
        with self.examining("the backup store"):
            store = store_of(wanted, root)
            stored = await backups(store, wanted.name)
            self.unexamined |= StorePair.of(store).failures
            self.unexamined |= {x: f"It is damaged: {y.what}." for x, y in stored.damage.items()}
            self.unexamined |= {x.name: f"It is not trusted: {y}." for x, y in stored.untrusted}
            for each in reversed(stored.backups):
                opener = partial(snapshot_named, each.name, store, wanted.name, is_latest=True)
                cluster_id = as_hex(each.cluster_id) if each.cluster_id else ""
                self.add(each.name, cluster_id, each.revision, opener)
