"""Restores a whole cluster from a snapshot. `recovery.py` uses the members' own data."""

from collections.abc import Iterable
from contextlib import AsyncExitStack, suppress
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path

from msgspec import Struct

from etcdpilot.backups.catalogue import StoredBackups
from etcdpilot.backups.directory_store import looks_unmounted
from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.backups.store_interface import StorePair
from etcdpilot.backups.stream.recorded_moments import NewestData
from etcdpilot.backups.verification import snapshot_named
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import WOULD_LOSE_WRITES
from etcdpilot.model.errors import Busy, EtcdpilotError, Refused
from etcdpilot.model.losses import LossReport
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.copies import CopyKind
from etcdpilot.model.reports.member_snapshots import is_snapshot_name
from etcdpilot.model.reports.unused_data import split_name
from etcdpilot.model.reports.way_back import WayBack, by_restore, sides_to_go_back_to
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.owed_restarts import ConsumerRestarts
from etcdpilot.model.state.restore_record import Restore, RestoreSource
from etcdpilot.observing.clock import SystemClock
from etcdpilot.observing.members.etcd_users import ask_whether_enabled
from etcdpilot.observing.restore_source import Terms, verify_source
from etcdpilot.planning.checks.copy_checks import AffectedMembers
from etcdpilot.planning.commands.recover_quorum import members_with_former_data
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.given_up import close_given_up
from etcdpilot.state.lock import locked
from etcdpilot.state.records import CONSUMER_RESTARTS, GIVEN_UP
from etcdpilot.state.restores import (
    begun,
    has_switched,
    in_preparation,
    keep_fetched,
    last_restore,
    note_planned,
    unfinished,
)
from etcdpilot.state.store_patience import store_deadline
from etcdpilot.workflows.backup import restore_plans
from etcdpilot.workflows.backup.latest_on_members import LatestSearch
from etcdpilot.workflows.backup.restore_checks import (
    RESTORE,
    require_newest,
    unknown_cas_refusal,
    wrong_cas_refusal,
)
from etcdpilot.workflows.backup.restore_losses import (
    loss_by_restore,
    require_named_source,
    restore_command_for,
    with_newer_backups,
    with_newer_copies,
)
from etcdpilot.workflows.backup.restore_plans import (
    RestoreOptions,
    present_floor,
    restore_change,
    with_interrupted_options,
)
from etcdpilot.workflows.backup.restored_auth import unless_opened
from etcdpilot.workflows.change.change_interface import Change
from etcdpilot.workflows.change.gate import STORE_SECONDS, evidence_for_plan
from etcdpilot.workflows.context.backup_stores import store_of
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext
from etcdpilot.workflows.context.dry_run import IS_DRY_RUN
from etcdpilot.workflows.context.inventory import Inventory
from etcdpilot.workflows.context.member_snapshot_search import own_places
from etcdpilot.workflows.context.recorded_changes import chains_in
from etcdpilot.workflows.context.stored_copies import LISTING_SECONDS, RECORDED, stored_copies


class SnapshotFile(Struct, frozen=True):
    """Names a snapshot file, and what it is checked against.

    It is `fetched` if it is a temporary copy, downloaded or unpacked. Such a copy is kept until the
    restore is complete.
    """

    path: Path
    name: str
    terms: Terms
    fetched: bool

    @classmethod
    def of(cls, file: BackupInput, terms: Terms) -> SnapshotFile:
        """Return an opened backup, kept copy or recorded moment as the file of a restore."""
        terms = replace(terms, unchecked=file.unchecked)
        return cls(file.path, file.name, terms, file.is_temporary)


@dataclass
class SnapshotRestore:
    """Plans and records the restore of `snapshot`, or the rest of an interrupted one if None."""

    snapshot: SnapshotFile | None
    options: RestoreOptions
    source: RestoreSource | None = None
    restore: Restore | None = None
    loss: LossReport | None = None  # the answer covers later writes, so it is described once

    @property
    def change(self) -> Change:
        """Return this restore as a change, which `execute` plans, confirms, records and applies."""
        path = self.snapshot.path if self.snapshot else None
        return restore_change(self.options, self.plan, self.record, path)

    async def plan(self, context: ClusterContext) -> Plan:
        """Verify the snapshot, observe the cluster, and return the plan with what it loses.

        Until the old cluster is replaced, the plan is also checked against the backup store. A
        refused plan, and that of a restore which has started its members, have no loss report.
        """
        if self.snapshot is not None and self.source is None:
            floor = await present_floor(context, raises=not self.options.keep_revisions)
            self.source = await verify_source(
                self.snapshot.path, self.snapshot.name, self.snapshot.terms, floor
            )
            if context.wanted.auth is None:
                enabled = await ask_whether_enabled(context.connection)
                self.source = replace(self.source, auth_was_enabled=bool(enabled))
        self.restore = await restore_plans.settle_above_all_revisions(
            context, self.source, self.options
        )
        inputs = await restore_plans.observe_before_restore(context, self.restore)
        plan = await restore_plans.plan(context, self.restore, inputs)
        if plan.refusals or self.restore.started:
            return plan
        is_switched = has_switched(context.state, self.restore)
        if self.loss is None and (members_with_former_data(inputs) or not is_switched):
            manifest = self.snapshot.terms.manifest if self.snapshot else None
            self.loss = await loss_by_restore(context, inputs, self.restore, manifest)
            on_hosts = await own_places(context, inputs.observed.reachable).search(only_newest=True)
            if on_hosts.best and (on_hosts.best.revision or 0) > self.restore.source.revision:
                self.loss = with_newer_copies(self.loss, [on_hosts.best.as_copy()])
        plan = replace(plan, loss=self.loss)
        plan = unless_opened(plan, self.restore, context, is_allowed=self.options.without_auth)
        if is_switched or self.snapshot is None or plan.refusals:
            return plan
        return await self.compared_with_store(plan, context, self.snapshot)

    async def compared_with_store(
        self, plan: Plan, context: ClusterContext, snapshot: SnapshotFile
    ) -> Plan:
        """Return the plan with a refusal if the store shows that the cluster would get wrong CAs.

        It is refused too if only a store that cannot be read could show that.
        Its list of copies gets the store's newer data. It gets a warning if the store cannot be
        read, or if another store was named and the cluster's own have newer data. Also note in the
        restore whether a store was missed, and up to which revision the store has the timeline
        that this restore leaves.
        """
        assert self.restore is not None
        wanted, root = context.wanted, context.state.root
        if snapshot.terms.moment or snapshot.name == RECORDED:
            again = RESTORE.plus("{}", ("--revision", self.restore.source.revision))
        else:
            again = RESTORE.plus("{}", snapshot.name)
        again = again.option("--lost", *self.options.lost)
        # If it is not from the store, a dead one must not prolong the outage.
        is_file = Path(snapshot.name).exists() or split_name(snapshot.name) is not None
        is_file |= is_snapshot_name(snapshot.name)
        seconds = STORE_SECONDS if is_file else LISTING_SECONDS
        try:
            async with store_deadline(seconds, waits=not is_file):
                store = store_of(wanted, root, self.options.store)
                stored, chains = await chains_in(store, wanted.name, root).judged()
        except (EtcdpilotError, TimeoutError) as error:
            self.restore = replace(self.restore, missed_store=isinstance(error, EtcdpilotError))
            why = error.summary if isinstance(error, EtcdpilotError) else "It does not answer."
            if refusal := unknown_cas_refusal(context, why, self.options, again):
                return replace(plan, refusals=(refusal,))
            warning = "The backup store cannot be read. It may have newer backups."
            return replace(plan, warnings=(*plan.warnings, warning))
        if plan.loss is not None:
            plan = replace(plan, loss=with_newer_backups(plan.loss, NewestData.of(stored, chains)))
        if self.options.store is not None:  # the stores that it leaves out may have more
            in_own_stores = await backups_in_own_stores(context, store.url)
            if in_own_stores is not None:
                stored = in_own_stores
        is_left_out = self.options.store and unlisted_stores(wanted, stored)
        is_unread = StorePair.of(store).failures or any(map(looks_unmounted, stored.by_store))
        self.restore = replace(self.restore, missed_store=bool(is_left_out or is_unread))
        if reach := stored.attribution.tree.reach.get(stored.attribution.own.head):
            self.restore = replace(self.restore, stored_revision=reach.revision)
            if self.options.store and reach.revision > self.restore.source.revision:
                warning = f"The cluster's stores have newer data, up to revision {reach.revision}."
                plan = replace(plan, warnings=(*plan.warnings, warning))
        refusal = wrong_cas_refusal(context, stored, self.options, again)
        return replace(plan, refusals=(refusal,)) if refusal else plan

    def record(self, context: LockedContext) -> None:
        """Note the restore before its first step. The step that stops members records it.

        A temporary snapshot is first kept in the state directory.
        """
        assert self.restore is not None
        file = self.snapshot
        if file and file.fetched and self.restore.source.path == str(file.path.absolute()):
            kept = keep_fetched(context.state, file.path)
            self.source = replace(self.restore.source, path=str(kept))
            self.restore = replace(self.restore, source=self.source)
            self.snapshot = replace(file, fetched=False)
        note_planned(context.state, self.restore)


async def backups_in_own_stores(context: ClusterContext, url: str) -> StoredBackups | None:
    """List the backups in all stores of the cluster file, if `url` is one of these stores.

    Return None if it is not, or if they cannot be read quickly.
    """
    wanted, root = context.wanted, context.state.root
    with suppress(EtcdpilotError, TimeoutError):
        chains = chains_in(store_of(wanted, root), wanted.name, root)
        async with store_deadline(STORE_SECONDS, waits=False):
            stored, _ = await chains.judged()
        if url in {store.url for store in stored.by_store}:
            return stored
    return None


def unlisted_stores(wanted: ClusterSpec, stored: StoredBackups) -> set[str]:
    """Return the URLs of the stores that the cluster file names, and that `stored` leaves out."""
    if not wanted.backup:
        return set()
    named = {entry.url for entry in wanted.backup.stores}
    listed = {store.url for store in stored.by_store}
    return named - listed - {""}


@dataclass
class BestBackupRestore(SnapshotRestore):
    """Restores the stored copy with the highest revision, for a user who has named none."""

    files: AsyncExitStack = field(default_factory=AsyncExitStack)
    notes: tuple[str, ...] = ()  # about the chosen copy, and those that were not read
    is_chosen: bool = False  # a person has preferred it to the kept copies of the question
    by_name: Remedy = field(default_factory=Remedy)  # the commands that restore it

    async def plan(self, context: ClusterContext) -> Plan:
        """Plan the restore of the best stored copy. Raise Refused if another has newer data."""
        if self.snapshot is None:
            self.snapshot = await self.open_best_copy(context)
        plan = await super().plan(context)
        if self.source is not None and not begun(context.state):
            await self.require_no_better_member(context, self.source)
            if self.loss is not None and not self.is_chosen:
                require_named_source(self.loss, self.by_name)
        return replace(plan, warnings=(*plan.warnings, *self.notes))

    async def open_best_copy(self, context: ClusterContext) -> SnapshotFile:
        """Fetch this cluster's stored copy with the highest revision, and return its file.

        If the cluster has never formed, or no such copy can be opened, fetch the backup `latest`. A
        copy from the backup stores is refused unless it is clearly their newest data.
        """
        hosts = (await restore_plans.observe_cluster(context)).observed.reachable
        stored = await stored_copies(context, hosts, waits=True)
        ranked = stored.ranked(context.identity.cluster_id) if context.identity.formed else []
        for name in (copy.name for copy in ranked if copy.name in stored.openers):
            if not is_snapshot_name(name):
                return await self.open_copy(context, stored, name)
            with stored.examining(name):  # the other members have about the same
                return await self.open_copy(context, stored, name)
        return await self.open_copy(context, stored, "", hosts)

    async def open_copy(
        self, context: ClusterContext, stored: Inventory, name: str, hosts: Iterable[str] = ()
    ) -> SnapshotFile:
        """Fetch the stored copy of this name, or without a name the backup `latest`.

        If that does not exist, the error offers the former snapshots on these `hosts`.
        """
        wanted, root = context.wanted, context.state.root
        again = RESTORE.option("--lost", *self.options.lost)
        if not name or name in (RECORDED, *stored.in_stores):
            chains = chains_in(store_of(wanted, root), wanted.name, root)
            await LatestSearch(own_places(context, hosts), chains, restore=again).on_members()
            await require_newest(chains, root, is_recorded=name == RECORDED, restore=again)
        if name:
            opening = stored.openers[name]()
        else:
            opening = snapshot_named("latest", store_of(wanted, root), wanted.name)
        file = await self.files.enter_async_context(opening)
        self.notes = tuple(f"Not used: {place}. {why}" for place, why in stored.unexamined.items())
        self.notes += tuple(note.removeprefix("! ") for note in file.notes)
        self.by_name = Remedy(restore_command_for(self.options.lost)(name or file.name))
        terms = terms_for(root, file.manifest)
        return SnapshotFile.of(replace(file, name=name or file.name), terms)

    async def require_no_better_member(
        self, context: ClusterContext, source: RestoreSource
    ) -> None:
        """Raise Refused if a member, unless declared lost, has a higher revision than `source`."""
        evidence = await evidence_for_plan(context, AffectedMembers(set_aside=context.wanted.names))
        for copy in evidence.copies:
            if copy.kind is not CopyKind.MEMBER:
                continue
            if (copy.revision or 0) > source.revision and copy.name not in self.options.lost:
                recover = Command("recover data").option("--lost", *self.options.lost)
                restore = Command("restore latest").option("--lost", *self.options.lost)
                raise Refused(
                    f"{copy.name} has revision {copy.revision}, and {source.name} only {source.revision}.",
                    remedy=Remedy("To keep its data:", recover, "To give it up:", restore),
                    code=WOULD_LOSE_WRITES,
                ).with_loss(self.loss)


def terms_for(
    state_root: Path | None,
    manifest: Manifest | None,
    *,
    without_checksum: bool = False,
    of_another: bool = False,
) -> Terms:
    """Return what a snapshot is checked against: its manifest, and the cluster's IDs.

    These are the present and former IDs in the state directory `state_root`. Without that, a
    snapshot of any cluster passes.
    """
    clusters = restore_plans.known_cluster_ids(StateFolder(state_root)) if state_root else ()
    return Terms(clusters, manifest, without_checksum, of_another)


def restoring(
    root: Path, snapshot: SnapshotFile | None, options: RestoreOptions, *, continues: bool = False
) -> Change:
    """Return the change that restores `snapshot`, or continues the interrupted restore if None.

    With `continues`, the options of the interrupted restore also apply to a given snapshot.
    """
    if snapshot is None or continues:
        options = with_interrupted_options(options, StateFolder(root))
    return SnapshotRestore(snapshot, options).change


def interrupted_at(root: Path, moment: PastMoment | None) -> RestoreSource | None:
    """Return the source of an interrupted point-in-time restore that `moment` repeats.

    None for `moment` repeats any. Return None if there is no such restore.
    """
    state = StateFolder(root)
    interrupted = unfinished(state)
    if interrupted is None or interrupted.source.moment is None:
        return None
    has_begun = has_switched(state, interrupted)
    is_repeated = moment is None or moment.repeats(interrupted.source.moment, has_begun=has_begun)
    return interrupted.source if is_repeated else None


def completed_restore(root: Path) -> Restore | None:
    """Return the last restore or recovery, or None if there is none or it did not finish."""
    state = StateFolder(root)
    last = last_restore(state)
    return last if last is not None and last.done and not in_preparation(state) else None


def owed_to_consumers(cluster: Cluster) -> ConsumerRestarts:
    """Return which of the listed consumers the last restore has left, and why."""
    return StateFolder(cluster.state).read(CONSUMER_RESTARTS).of(cluster.wanted.known_consumers)


def take_unshown_ways_back(root: Path) -> list[WayBack]:
    """Return the ways back to the data given up by a restore that was killed before its summary.

    This clears their record, so that they are shown once, unless the run is dry or the state
    locked.
    """
    copies = sides_to_go_back_to(StateFolder(root).read(GIVEN_UP))
    if copies and not IS_DRY_RUN.get():
        with suppress(Busy), locked(StateFolder(root), "restore", SystemClock().now()) as state:
            close_given_up(state)
    return [by_restore(copy) for copy in copies]
