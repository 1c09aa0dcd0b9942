"""Looks for the backups of a cluster that does not exist, because it may have been lost."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.backups.interface import NotThere, SnapshotStore
from etcdpilot.etcd.probe_deadlines import scaled
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.spec.backups import StoreSpec
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.state.sealed_copy import needs_passphrase
from etcdpilot.workflows.context.backup_stores import open_with_login, store_of

GLANCE_SECONDS = 4.0


@dataclass
class StoreSurvey:
    """Holds the stores that have backups of this name, and why others are `unknown`."""

    wanted: ClusterSpec
    stores: list[SnapshotStore] = field(default_factory=list)
    unknown: list[str] = field(default_factory=list)
    has_changes: bool = False

    @property
    def advice(self) -> Remedy:
        """Say what speaks against an empty start. It is empty if nothing does."""
        if not self.stores or self.wanted.backup is None:
            return Remedy(*self.unknown)
        restore = Command("restore --at latest") if self.has_changes else Command("restore latest")
        public = self.wanted.backup.recovery_key
        if self.wanted.backup.keys.encrypt_to or (public and not needs_passphrase(public)):
            restore = restore.plus("--decrypt-with FILE")
        found = f"{self.stores[0].url} has backups of {self.wanted.name}."
        return Remedy(f"{found} If that cluster was lost, restore it:", restore)


async def survey_stores(
    wanted: ClusterSpec, root: Path, url: str | None = None, seconds: float = GLANCE_SECONDS
) -> StoreSurvey:
    """Look into the stores of the cluster file, or only into `url`. This needs no state."""
    survey = StoreSurvey(wanted)
    places = wanted.backup.stores if wanted.backup else ()
    for place in [StoreSpec(url)] if url else places:
        try:
            with suppress(NotThere):
                store = store_of(wanted, root, url) if url else open_with_login(place, wanted, root)
                files = await asyncio.wait_for(store.list(f"{wanted.name}/"), scaled(seconds))
                if any(each.name.endswith(".json") for each in files):
                    survey.stores.append(store)
                    survey.has_changes |= await has_changes(store, wanted.name)
        except (EtcdpilotError, TimeoutError) as error:
            why = error.what if isinstance(error, EtcdpilotError) else "It does not answer."
            survey.unknown.append(f"It is unknown whether {place.store} has backups. {why}")
    return survey


async def has_changes(store: SnapshotStore, cluster: str) -> bool:
    with suppress(TimeoutError):
        return bool(await asyncio.wait_for(store.list(f"{cluster}.stream/"), GLANCE_SECONDS))
    return True  # the store has just answered, so the list is long
