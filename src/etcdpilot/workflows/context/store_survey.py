"""Looks for the backups of a cluster that does not exist, because it may have been lost."""

import copy
import os
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.backups.catalogue import list_backups
from etcdpilot.backups.keyring import Keyring, key_text
from etcdpilot.backups.store_interface import NotThere, SnapshotStore, StorePair, files_in
from etcdpilot.backups.stream.chains import Chains
from etcdpilot.backups.stream.recorded_moments import NewestData
from etcdpilot.backups.stream.segments import SegmentKeys
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, SpecError
from etcdpilot.model.reports.member_snapshots import MemberSnapshot
from etcdpilot.model.spec.backup_settings import BackupSpec, StoreSpec
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.shared_state_settings import KEYS_VARIABLE
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.sealed_copy import needs_passphrase
from etcdpilot.state.store_patience import store_deadline
from etcdpilot.workflows.context.backup_stores import LOCAL_STORE, open_with_login, store_of
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.destroyed_clusters import destroyed_lineages
from etcdpilot.workflows.context.member_snapshot_search import own_places

GLANCE_SECONDS = 4.0  # for advice, which does not wait for a busy store
PATIENT_SECONDS = 20.0
DEFAULT_STORE = BackupSpec("")


@dataclass
class StoreSurvey:
    """Holds the stores that have backups of this name, and why other places are `unknown`."""

    wanted: ClusterSpec
    stores: list[SnapshotStore] = field(default_factory=list)
    without_manifest: list[SnapshotStore] = field(default_factory=list)
    unknown: list[str] = field(default_factory=list)
    empty: list[str] = field(default_factory=list)  # the URLs of directories without any file
    snapshot: MemberSnapshot | None = (
        None  # the newest on the hosts, unless its cluster was destroyed
    )

    @property
    def has_backups(self) -> bool:
        return bool(self.stores or self.snapshot)

    async def look_into(self, store: SnapshotStore, place: StoreSpec) -> None:
        files = await files_in(store, f"{self.wanted.name}/")
        if any(each.name.endswith(".json") for each in files):
            self.stores.append(store)
        elif files:
            self.without_manifest.append(store)
        elif place.store and not place.is_remote and not await store.list():
            self.empty.append(store.url)

    async def newest(self, seconds: float = GLANCE_SECONDS) -> tuple[str, ...]:
        """Return the arguments of `restore` for the newest data. `restore` checks them again."""
        with suppress(EtcdpilotError, TimeoutError):
            if self.stores:
                chains = chains_without_state(self.stores, self.wanted.name)
                async with store_deadline(scaled(seconds), waits=seconds > GLANCE_SECONDS):
                    return NewestData.of(*await chains.own()).words
        is_recorded = self.stores and self.wanted.backup and self.wanted.backup.stream
        return ("--at", "latest") if is_recorded else ("latest",)

    async def may_be_lost(self, state: StateFolder) -> bool:
        """Tell whether there are backups, and the newest is not of a cluster that was destroyed.

        A store that cannot be read may have such backups, unless a cluster was destroyed here.
        """
        if self.snapshot is not None:
            return True
        if not (self.stores or self.unknown):
            return False
        destroyed = await destroyed_lineages(self.wanted, state)
        manifests: list[Manifest] = []
        for store in self.stores:
            with suppress(EtcdpilotError, TimeoutError):
                async with store_deadline(scaled(PATIENT_SECONDS), waits=True):
                    manifests += (await list_backups(store, self.wanted.name)).manifests
        if not manifests:
            return bool(self.stores) or not destroyed
        newest = max(manifests, key=lambda each: each.taken_at)
        return not any(each.owns(newest) for each in destroyed)

    async def advice(self) -> Remedy:
        """Say what speaks against an empty start. It is empty if nothing does."""
        if not self.has_backups:
            unmounted = (f"{x} is empty. If it should have backups, mount it." for x in self.empty)
            return Remedy(*self.unknown, *unmounted)
        ways = []
        if self.stores:
            ways.append((f"{self.stores[0].url} has backups", await self.newest()))
        if self.snapshot is not None:
            ways.append((f"{self.snapshot.host} has a member's snapshot", (self.snapshot.name,)))
        settings, lines = self.wanted.backup or DEFAULT_STORE, []
        for found, words in ways:
            restore = with_key(Command("restore {}", words), settings)
            what = f"{found} of {self.wanted.name}. If that cluster was lost, restore it:"
            lines.append(Remedy(what, restore))
        return Remedy(*lines)


def chains_without_state(stores: Sequence[SnapshotStore], cluster: str) -> Chains:
    """Read these stores as one, and as they are: a state on this machine may be outdated."""
    plain = tuple(copy.copy(StorePair.of(each).stores[0]) for each in stores)
    for store in plain:
        store.keyring = Keyring()
    return Chains(StorePair(plain).as_store(), cluster, SegmentKeys(Keyring()))


def with_key(restore: Command, settings: BackupSpec) -> Command:
    public = settings.recovery_key
    needs_file = settings.keys.encrypt_to or (public and not needs_passphrase(public))
    with suppress(SpecError):  # the file of a key of age also has its public key
        named = os.environ.get(KEYS_VARIABLE)
        if public and named and public in key_text(Path(named)):
            return restore
    return restore.plus("--decrypt-with FILE") if needs_file else restore


async def survey_stores(
    wanted: ClusterSpec, root: Path, url: str | None = None, seconds: float = GLANCE_SECONDS
) -> StoreSurvey:
    """Look into the stores of the cluster file, or only into `url`. This needs no state."""
    survey = StoreSurvey(wanted)
    places = (wanted.backup or DEFAULT_STORE).stores
    for place in [StoreSpec(url)] if url else places:
        try:
            with suppress(NotThere):
                store = store_of(wanted, root, url) if url else open_with_login(place, wanted, root)
                async with store_deadline(scaled(seconds), waits=seconds > GLANCE_SECONDS):
                    await survey.look_into(store, place)
        except (EtcdpilotError, TimeoutError) as error:
            why = error.what if isinstance(error, EtcdpilotError) else "It does not answer."
            survey.unknown.append(
                f"It is unknown whether {place.store or root / LOCAL_STORE} has backups. {why}"
            )
    if survey.stores:  # the others may have the only sound copy of a file
        survey.stores += survey.without_manifest
    return survey


async def survey_stores_and_hosts(context: ClusterContext, reachable: Iterable[str]) -> StoreSurvey:
    """Also look for snapshots that earlier members have left on the hosts of these members."""
    wanted = context.wanted
    survey = await survey_stores(wanted, context.state.root)
    places = own_places(context, wanted.names.intersection(reachable))
    if not places.places:
        return survey
    destroyed = await destroyed_lineages(wanted, context.state)
    ended = tuple(x.removesuffix(each.suffix) for each in destroyed for x in each.timelines)
    found = await copy.replace(places, cluster_ids=ended).search()
    for folder in found.unread:
        survey.unknown.append(f"It is unknown whether {folder.place} has backups. {folder.unread}")
    usable = (each for each in found.by_time if each.has_writes and not each.is_damaged)
    of_lost = (each for each in usable if each.cluster_id not in ended)
    survey.snapshot = max(of_lost, key=lambda each: each.order, default=None)
    return survey
