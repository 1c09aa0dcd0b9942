"""Looks for the backups of a cluster that does not exist, because it may have been lost."""

from __future__ import annotations

import asyncio
import math
import re
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.backups.interface import NotThere, SnapshotStore
from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.stream.chains import Chains
from etcdpilot.backups.stream.protection import SegmentKeys
from etcdpilot.etcd.probe_deadlines import scaled
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.spec.backups import BackupSpec, StoreSpec
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.state.sealed_copy import needs_passphrase
from etcdpilot.workflows.context.backup_stores import open_with_login, store_of

GLANCE_SECONDS = 4.0
MANIFEST = re.compile(r"Z-([0-9]{1,19})-\w+\.json$")


@dataclass
class StoreSurvey:
    """Holds the stores that have backups of this name, and why others are `unknown`."""

    wanted: ClusterSpec
    stores: list[SnapshotStore] = field(default_factory=list)
    unknown: list[str] = field(default_factory=list)
    saved: int = 0  # the revision of the newest snapshot
    recorded: float = 0  # and of the last recorded change

    @property
    def has_changes(self) -> bool:
        """Tell whether the recording reaches the newest snapshot. It may have ended long ago."""
        return self.recorded >= max(self.saved, 1)

    async def look_into(self, store: SnapshotStore, seconds: float) -> None:
        files = await asyncio.wait_for(store.list(f"{self.wanted.name}/"), seconds)
        if not (revisions := [int(x[1]) for file in files if (x := MANIFEST.search(file.name))]):
            return
        self.stores.append(store)
        self.saved = max(self.saved, revisions[-1])
        before, self.recorded = self.recorded, math.inf  # a long or damaged recording counts
        chains = Chains(store, self.wanted.name, SegmentKeys(Keyring()))
        found = await asyncio.wait_for(chains.all(), seconds)
        if not found or found[-1].stretches:
            self.recorded = max(before, found[-1].stretches[-1].last.last if found else 0)

    @property
    def advice(self) -> Remedy:
        """Say what speaks against an empty start. It is empty if nothing does."""
        if not self.stores or self.wanted.backup is None:
            return Remedy(*self.unknown)
        restore = Command("restore --at latest") if self.has_changes else Command("restore latest")
        restore = with_key(restore, self.wanted.backup)
        found = f"{self.stores[0].url} has backups of {self.wanted.name}."
        return Remedy(f"{found} If that cluster was lost, restore it:", restore)


def with_key(restore: Command, settings: BackupSpec) -> Command:
    public = settings.recovery_key
    needs_file = settings.keys.encrypt_to or (public and not needs_passphrase(public))
    return restore.plus("--decrypt-with FILE") if needs_file else restore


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
                await survey.look_into(store, scaled(seconds))
        except (EtcdpilotError, TimeoutError) as error:
            why = error.what if isinstance(error, EtcdpilotError) else "It does not answer."
            survey.unknown.append(f"It is unknown whether {place.store} has backups. {why}")
    return survey
