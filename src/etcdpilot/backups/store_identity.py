"""Tells a store that is missing from one that is empty, and keeps a rehearsal from writing.

The first backup gives a store the empty file `<cluster>.store/<random ID>`, and the state notes it.
A directory that lacks it later is a mount point without its disk, or another disk.
"""

import copy
import secrets
from contextlib import suppress
from dataclasses import dataclass

from etcdpilot.backups.interface import (
    SnapshotStore,
    StoreFailed,
    StoreGuard,
    StoreMissing,
    files_in,
)
from etcdpilot.model.errors import EtcdpilotError, HostFailed, Refused
from etcdpilot.model.reports.backups import MISSING_STORE_ADVICE
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import KNOWN_STORES, LAST_BACKUP, REHEARSAL


@dataclass
class ClusterStoreGuard(StoreGuard):
    """`is_named`: the cluster file names the store. Only those get an identity."""

    cluster: str
    state: StateFolder
    is_named: bool
    is_checked: bool = False  # a bucket is asked only once, because it cannot be unmounted

    def require_not_rehearsing(self, store: SnapshotStore) -> None:
        read_only: tuple[str, ...] = ()
        with suppress(HostFailed, Refused):  # backups go on while the state cannot be read
            read_only = self.state.read(REHEARSAL)
        if store.url in read_only:
            raise StoreFailed(
                store.url,
                f"This cluster is a rehearsal, so it does not write to {store.url}.",
                remedy="To keep the cluster, give it stores of its own in the cluster file.",
            )

    async def require_present(self, store: SnapshotStore, *, writes: bool) -> None:
        """Backups are read wherever they are. A lifecycle rule may expire a bucket's identity."""
        if writes:
            self.require_not_rehearsing(store)
        if self.is_checked or not self.is_named:
            return
        identities, last_backup = self.expected_in(store)
        is_bucket = not store.url.startswith("file:")
        if (identities or last_backup) and not identities & await self.urls(store, ".store/"):
            files = await self.urls(store, "/")
            is_other_disk = writes and identities and not is_bucket and last_backup not in files
            if not files or is_other_disk:
                raise StoreMissing(
                    store.url,
                    f"The backup store {store.url} is missing.",
                    why="Neither its identity file nor the last backup is there.",
                    remedy=MISSING_STORE_ADVICE,
                )
        self.is_checked = is_bucket

    def expected_in(self, store: SnapshotStore) -> tuple[set[str], str]:
        """Return the URLs of its known identities, and that of the last backup if it is there."""
        prefix = f"{store.url}/{self.cluster}"
        with suppress(EtcdpilotError):
            known = {x for x in self.state.read(KNOWN_STORES) if x.startswith(f"{prefix}.store/")}
            last = self.state.read(LAST_BACKUP)
            return known, last.where if last and last.where.startswith(f"{prefix}/") else ""
        return set(), ""

    async def remember(self, store: SnapshotStore) -> None:
        """A backup does not fail for this: a policy may allow only the folder of the backups."""
        self.require_not_rehearsing(store)
        if not self.is_named:
            return
        with suppress(EtcdpilotError, OSError):
            if not (identities := await self.urls(store, ".store/")):
                name = f"{self.cluster}.store/{secrets.token_hex(8)}"
                await unguarded(store).put(name, b"")
                identities = {f"{store.url}/{name}"}
            if identities.isdisjoint(self.state.read(KNOWN_STORES)):
                self.state.amend(KNOWN_STORES, lambda known: (*known, min(identities)))

    async def urls(self, store: SnapshotStore, folder: str) -> set[str]:
        files = await files_in(unguarded(store), self.cluster + folder)
        return {f"{store.url}/{each.name}" for each in files}


def unguarded(store: SnapshotStore) -> SnapshotStore:
    plain = copy.copy(store)
    plain.guard = StoreGuard()
    return plain
