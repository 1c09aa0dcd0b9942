"""Decides whether `latest` means a snapshot on a member's host, and not a backup in the store.

It does if that snapshot is of the present cluster, and has a higher revision than the store. As in
a store, a newer one that is damaged is never passed over without the user. A host that does not
answer is only named.
"""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.backups.catalogue import BACKUP_NAME, HOST_SKEW, StoredBackups
from etcdpilot.backups.lineage import REQUESTED
from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.backups.stream.chains import Chain, Chains
from etcdpilot.backups.stream.recorded_moments import NewestData
from etcdpilot.backups.verification import (
    NoBackup,
    require_clear_order,
    snapshot_named,
    unclear_order,
)
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, HostFailed
from etcdpilot.model.reports.member_snapshots import (
    Checksum,
    MemberSnapshot,
    MemberSnapshots,
    SnapshotOrigin,
    is_snapshot_name,
)
from etcdpilot.model.units import time_text
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.restores import has_switched, unfinished
from etcdpilot.workflows.backup.restore_checks import (
    RESTORE,
    require_newest,
    require_one_lineage,
    restore_choices,
    unclear_latest,
    unreadable_store,
)
from etcdpilot.workflows.change.running_cluster import as_it_serves
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.copy_sites import LOGIN_SECONDS
from etcdpilot.workflows.context.member_snapshot_search import SnapshotPlaces, own_places

NO_STORE = StoredBackups((), (), (), ())
WHY_NOT_LATEST = {
    SnapshotOrigin.BEFORE_RESTORE: "is from before a restore or rebuild",
    SnapshotOrigin.OTHER: "is of another cluster, or from before a restore",
    SnapshotOrigin.UNKNOWN: "may be of another cluster",
}


@dataclass
class LatestSearch:
    """Holds one search for `latest`. `chains` leads to the store, if the cluster has one.

    `restore` is the user's command if that is a restore, for which recorded changes count too.
    """

    places: SnapshotPlaces
    chains: Chains | None
    tell: Callable[[Advice], None] = lambda advice: None
    restore: Command | None = None
    found: MemberSnapshots = field(default_factory=MemberSnapshots)

    async def on_members(self) -> MemberSnapshot | None:
        """Return the snapshot that `latest` means, or None if the store has to answer."""
        if REQUESTED.get() not in ("", *self.places.cluster_ids[:1]):
            return None
        self.found = await self.places.search()
        for folder in self.found.unread:
            self.tell(f"! Not searched for newer snapshots: {folder.place}. {folder.unread}")
        if not self.found.by_time:
            return None
        try:
            stored, recorded = await self.chains.own() if self.chains else (NO_STORE, [])
        except EtcdpilotError as error:
            raise self.offering_best(error) from None
        chosen = await self.first_intact_beyond(stored)
        if chosen is None:
            if not (stored.manifests or stored.damage):
                raise self.nothing_to_use()
            self.require_none_between(stored)
            return None
        if self.restore and recorded_revision(stored, recorded, chosen) > (chosen.revision or 0):
            return None
        try:
            self.require_known_store(stored, chosen)
        except EtcdpilotError as error:
            raise self.offering_best(error) from None
        self.require_consistent_dates(stored, chosen)
        return chosen

    def in_store(self, stored: StoredBackups) -> list[Manifest]:
        """List the store's backups of the present cluster ID, from old to new."""
        present = self.places.cluster_ids[:1]
        return [each for each in stored.own if as_hex(each.cluster_id or 0) in present]

    def stored_revision(self, stored: StoredBackups) -> int:
        """Return how far the store goes, also with a newest backup that has lost its manifest."""
        revisions = [each.revision for each in self.in_store(stored)]
        latest = BACKUP_NAME.fullmatch(stored.latest or "")
        if latest and stored.manifest(latest[0]) is None:
            revisions.append(int(latest[2]))
        return max(revisions, default=0)

    async def first_intact_beyond(self, stored: StoredBackups) -> MemberSnapshot | None:
        """Return the newest snapshot that goes further than the store, and has its SHA-256."""
        reached, silent = self.stored_revision(stored), set[str]()
        chosen, damaged = None, list[MemberSnapshot]()
        for each in self.found.ranked:
            if (each.revision or 0) <= reached:
                break
            if each.host in silent:
                continue
            try:
                is_checked = each.checksum is not Checksum.NOT_CHECKED
                checked = each if is_checked else await self.places.checked(each)
            except HostFailed as error:
                self.tell(f"! {each.name} may be newer, but cannot be read. {error.summary}")
                silent.add(each.host)
                continue
            if not checked.is_damaged:
                chosen, reached = checked, checked.revision or 0
                break
            damaged.append(checked)
        if damaged and (damaged[0].revision or 0) > reached:
            raise self.newest_is_damaged(damaged[0], chosen, stored)
        unreadable = (each for each in self.found.by_time if each.revision is None)
        for each in (*damaged, *unreadable):
            self.tell(f"! {each.name} on {each.host} is damaged or unreadable, and is not used.")
        return chosen

    def require_none_between(self, stored: StoredBackups) -> None:
        """Refuse if all copies are from before a restore, and a member's goes beyond the store."""
        if self.in_store(stored) or not (stored.own and (former := self.newest_former())):
            return
        if (former.revision or 0) > stored.own[-1].revision:
            what = "There is no backup since the last restore, and a member has a newer one than the store."
            raise unclear_latest(what, Remedy(self.offer(former), self.offer(stored.own[-1])))

    def newest_former(self) -> MemberSnapshot | None:
        """Return this cluster's snapshot from before a restore that has the highest revision."""
        found = self.found
        former = (x for x in found.by_time if found.origin(x) is SnapshotOrigin.BEFORE_RESTORE)
        usable = (each for each in former if each.has_writes and not each.is_damaged)
        return max(usable, key=lambda each: each.order, default=None)

    def require_known_store(self, stored: StoredBackups, chosen: MemberSnapshot) -> None:
        """Refuse if the store has other histories, or a part of it that may be newer is unread."""
        if not (self.chains and stored.manifests):
            return
        if self.restore is None:
            require_clear_order(stored)
            return
        require_one_lineage(stored, self.restore.plus("latest"), self.tell)
        if what := unreadable_store(self.chains, stored, chosen.revision or 0):
            raise unclear_latest(what, Remedy())

    def require_consistent_dates(self, stored: StoredBackups, chosen: MemberSnapshot) -> None:
        """Refuse if a later copy has a lower revision: the cluster may have lost its data."""
        since, now = chosen.taken_at + HOST_SKEW, datetime.now(UTC)
        copies: list[Manifest | MemberSnapshot] = [*self.in_store(stored), *self.found.ranked]
        lower = [each for each in copies if (each.revision or 0) < (chosen.revision or 0)]
        if later := [each for each in lower if since < each.taken_at <= now]:
            last = max(later, key=lambda each: each.taken_at)
            raise unclear_order(Remedy(self.offer(chosen), self.offer(last)))

    def offer(self, copy: Manifest | MemberSnapshot) -> Remedy:
        """Describe a copy, and say how to name it."""
        naming = self.restore.plus("{}", copy.name) if self.restore else f"    {copy.name}"
        return Remedy(description_of(copy), naming)

    def offering_best(self, error: EtcdpilotError) -> EtcdpilotError:
        """Add the members' newest snapshot to the advice of an error about the store."""
        if best := self.found.best:
            error.advice = Remedy(error.advice, "You can name a member's own.", self.offer(best))
        return error

    def newest_is_damaged(
        self, damaged: MemberSnapshot, intact: MemberSnapshot | None, stored: StoredBackups
    ) -> EtcdpilotError:
        others: Sequence[Manifest | MemberSnapshot] = [intact] if intact else stored.sound[-1:]
        remedy = Remedy("To see all backups:", Command("backup list"))
        if others:
            remedy = Remedy("Name an older one.", self.offer(others[0]))
        what = f"The newest snapshot, {damaged.name}, at revision {damaged.revision}, is damaged."
        return unclear_latest(what, remedy)

    def nothing_to_use(self) -> NoBackup:
        """Say why `latest` means none of the members' snapshots, and offer the best of the rest."""
        what = "There is no backup of this cluster."
        found = self.found
        readable = [each for each in found.by_time if each.has_writes and not each.is_damaged]
        others = [each for each in readable if found.origin(each) in WHY_NOT_LATEST]
        if not others:
            why = "The members have no readable snapshot from after the first write."
            return NoBackup(what, why=why, remedy=Remedy("To create one:", Command("backup save")))
        newest = self.newest_former() or others[-1]
        why = f"The members' newest snapshot {WHY_NOT_LATEST[found.origin(newest)]}."
        remedy = Remedy("To use it all the same, name it.", self.offer(newest))
        return NoBackup(what, why=why, remedy=remedy)


def recorded_revision(stored: StoredBackups, chains: Sequence[Chain], like: MemberSnapshot) -> int:
    """Return how far the recorded changes of this snapshot's cluster ID go."""
    end = NewestData.of(stored, chains).recorded
    return end.last if end and end.cluster_id.partition("-")[0] == like.cluster_id else 0


@asynccontextmanager
async def opened_for_restore(
    cluster: Cluster, name: str, chains: Chains
) -> AsyncIterator[BackupInput]:
    """Yield `latest`, a backup in the store or a member's snapshot, as a file on this machine."""
    if name == "latest":
        name = interrupted_latest(cluster.state) or await latest_of(cluster, chains)
    async with AsyncExitStack() as stack:
        if is_snapshot_name(name):
            async with places_of(cluster) as places:
                file = await stack.enter_async_context(places.opened(await places.named(name)))
        else:
            if name == "latest":
                await require_newest(chains, cluster.state)
            opening = snapshot_named(name, chains.store, chains.cluster)
            file = await stack.enter_async_context(opening)
        yield file


async def latest_of(cluster: Cluster, chains: Chains) -> str:
    async with places_of(cluster) as places:
        snapshot = await LatestSearch(places, chains, restore=RESTORE).on_members()
    return snapshot.name if snapshot else "latest"


@asynccontextmanager
async def places_of(cluster: Cluster) -> AsyncIterator[SnapshotPlaces]:
    """Yield the places of a cluster with a cluster file. A host that is off is not awaited long."""
    if not cluster.wanted.abilities.has_timers:
        yield SnapshotPlaces()
        return
    async with as_it_serves(cluster).without_login().open() as context:
        context.hosts.login_seconds = scaled(LOGIN_SECONDS)
        yield own_places(context)


def require_no_newer_snapshot(newest: NewestData, snapshot: MemberSnapshot | None) -> None:
    """Refuse `--at latest` if a member's snapshot goes further than the recorded changes."""
    if snapshot and newest.recorded and (snapshot.revision or 0) > newest.recorded.last:
        own = Remedy(description_of(snapshot), RESTORE.plus("{}", snapshot.name))
        what = "A snapshot has newer data than the recording."
        raise unclear_latest(what, Remedy(own, restore_choices(newest, RESTORE)))


def description_of(copy: Manifest | MemberSnapshot) -> str:
    where = f"on {copy.host}" if isinstance(copy, MemberSnapshot) else "in the backup store"
    return f"The snapshot {where}, at revision {copy.revision}, of {time_text(copy.taken_at)}:"


def interrupted_latest(root: Path) -> str | None:
    """Return what `latest` means while a restore that has replaced the cluster is unfinished.

    That is its own source, although the cluster has another ID now. Return None without such a
    restore.
    """
    state = StateFolder(root)
    restore = unfinished(state)
    if restore is None or not has_switched(state, restore):
        return None
    return restore.source.name if is_snapshot_name(restore.source.name) else "latest"
