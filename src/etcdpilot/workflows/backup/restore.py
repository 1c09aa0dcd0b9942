"""Restore a whole cluster, from a snapshot or from the data of the members that are left."""

from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from etcdpilot.backups.directory import looks_unmounted
from etcdpilot.backups.interface import StorePair
from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.backups.v2_keys import export_v2
from etcdpilot.backups.verification import snapshot_named
from etcdpilot.diagnosing.histories import sides_of
from etcdpilot.libs.snapshot.values import Manifest
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.consent import NO_CONSENT, Consent
from etcdpilot.model.errors import Busy, EtcdpilotError, Refused
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.losses import LossReport
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.next_step import Topic
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.reports.clearance import Clearance, open_topic
from etcdpilot.model.reports.copies import CopyKind
from etcdpilot.model.reports.histories import History, contested
from etcdpilot.model.reports.kept_copies import split_name
from etcdpilot.model.reports.survivors import RECOVERIES, Survivor
from etcdpilot.model.reports.way_back import WayBack, best_of_each_side, by_restore
from etcdpilot.model.state.old_logs import UNTIL_STOP, OldLogs
from etcdpilot.model.state.restore_record import Restore, RestoreSource
from etcdpilot.observing.clock import SystemClock
from etcdpilot.observing.members.users import ask_whether_enabled
from etcdpilot.observing.restore_source import Terms, judged_source
from etcdpilot.planning.checks.copies import AffectedMembers
from etcdpilot.planning.checks.scattered import separate_cluster_refusals
from etcdpilot.planning.commands.recover_quorum import (
    has_single_copy,
    majority_refusal,
    raft_group,
    with_data,
    with_former_id,
)
from etcdpilot.planning.repair.source import SourceDecision, SourceWish, decide, rivals_among
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.given_up import note_given_up
from etcdpilot.state.lock import locked
from etcdpilot.state.records import GIVEN_UP
from etcdpilot.state.restores import (
    begun,
    has_switched,
    keep_fetched,
    last_restore,
    note_restore,
    unfinished,
)
from etcdpilot.state.store_patience import store_deadline
from etcdpilot.workflows.backup import restore_plans
from etcdpilot.workflows.backup.given_up import given_up_by
from etcdpilot.workflows.backup.losses import (
    loss_by_recovery,
    loss_by_restore,
    with_kept_losses,
    with_offers,
)
from etcdpilot.workflows.backup.restore_checks import RESTORE, refusal_of_cas, require_newest
from etcdpilot.workflows.backup.restore_plans import RestoreOptions, present_floor
from etcdpilot.workflows.backup.survivors import SurvivorCollector
from etcdpilot.workflows.change.execute import execute
from etcdpilot.workflows.change.gate import STORE_SECONDS, evidence_for_plan
from etcdpilot.workflows.change.interface import (
    Agreement,
    Change,
    Dialog,
    Goal,
    Planner,
)
from etcdpilot.workflows.change.returned_members import include_returned_hosts
from etcdpilot.workflows.context.backup_stores import store_of
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext
from etcdpilot.workflows.context.dry_run import IS_DRY_RUN
from etcdpilot.workflows.context.recorded_changes import chains_in
from etcdpilot.workflows.context.selected_cluster import SelectedCluster
from etcdpilot.workflows.context.stored_copies import LISTING_SECONDS, RECORDED, stored_copies


@dataclass(frozen=True, slots=True)
class SnapshotFile:
    """A snapshot file, and what it is checked against. If it is a temporary copy that was `fetched`
    from a store or unpacked, that is kept until the restore is complete."""

    path: Path
    name: str
    terms: Terms
    fetched: bool


@dataclass
class SnapshotRestore:
    """Restores `snapshot`; without one, an interrupted restore is continued."""

    snapshot: SnapshotFile | None
    options: RestoreOptions
    source: RestoreSource | None = None
    restore: Restore | None = None
    loss: LossReport | None = None  # the answer covers later writes, so it is described once

    @property
    def change(self) -> Change:
        return change_of(self.options, self.plan, self.record)

    async def plan(self, context: ClusterContext) -> Plan:
        if self.snapshot is not None and self.source is None:
            floor = await present_floor(context, raises=not self.options.keep_revisions)
            self.source = await judged_source(
                self.snapshot.path, self.snapshot.name, self.snapshot.terms, floor
            )
            if context.wanted.auth is None:
                enabled = await ask_whether_enabled(context.connection)
                self.source = replace(self.source, auth_was_enabled=bool(enabled))
        self.restore = await restore_plans.settle_above_all_revisions(
            context, self.source, self.options
        )
        inputs = await restore_plans.look_before(context, self.restore)
        plan = await restore_plans.plan(context, self.restore, inputs)
        if plan.refusals or self.restore.started:
            return plan
        is_switched = has_switched(context.state, self.restore)
        if self.loss is None and (with_former_id(inputs) or not is_switched):
            manifest = self.snapshot.terms.manifest if self.snapshot else None
            self.loss = await loss_by_restore(context, inputs, self.restore, manifest)
        plan = replace(plan, loss=self.loss)
        if is_switched or self.snapshot is None:
            return plan
        return await self.compared_with_store(plan, context, self.snapshot)

    async def compared_with_store(
        self, plan: Plan, context: ClusterContext, snapshot: SnapshotFile
    ) -> Plan:
        """Check the CAs, and note how far the store has the timeline that this restore leaves."""
        assert self.restore is not None
        wanted, root, terms = context.wanted, context.state.root, snapshot.terms
        # If it is not from the store, a dead one must not prolong the outage.
        is_file = Path(snapshot.name).exists() or split_name(snapshot.name) is not None
        seconds = STORE_SECONDS if is_file else LISTING_SECONDS
        try:
            async with store_deadline(seconds, waits=not is_file):
                store = store_of(wanted, root, self.options.store)
                stored, _ = await chains_in(store, wanted.name, root).judged()
        except (EtcdpilotError, TimeoutError) as error:
            self.restore = replace(self.restore, missed_store=isinstance(error, EtcdpilotError))
            warning = "The backup store cannot be read, so it is unknown whether it has newer CAs."
            return replace(plan, warnings=(*plan.warnings, warning))
        if self.options.store is not None:  # the stores that it leaves out may have more
            with suppress(EtcdpilotError, TimeoutError):
                chains = chains_in(store_of(wanted, root), wanted.name, root)
                async with store_deadline(STORE_SECONDS, waits=False):
                    in_own, _ = await chains.judged()
                stored = in_own if store.url in {each.url for each in in_own.by_store} else stored
        named = {x.store.rstrip("/") for x in wanted.backup.stores} if wanted.backup else set()
        is_left_out = self.options.store and named - {"", *(x.url for x in stored.by_store)}
        is_unread = StorePair.of(store).failures or any(map(looks_unmounted, stored.by_store))
        self.restore = replace(self.restore, missed_store=bool(is_left_out or is_unread))
        if reach := stored.attribution.tree.reach.get(stored.attribution.own.head):
            self.restore = replace(self.restore, stored_revision=reach.revision)
            if self.options.store and reach.revision > self.restore.source.revision:
                warning = f"The cluster's stores have newer data, up to revision {reach.revision}."
                plan = replace(plan, warnings=(*plan.warnings, warning))
        revision = ("--revision", self.restore.source.revision)
        again = RESTORE.plus(
            "{}", revision if terms.moment or snapshot.name == RECORDED else snapshot.name
        )
        refusal = refusal_of_cas(
            context, stored, self.options, again.option("--lost", *self.options.lost)
        )
        return replace(plan, refusals=(refusal,)) if refusal else plan

    def record(self, context: LockedContext) -> None:
        assert self.restore is not None
        file = self.snapshot
        if file and file.fetched and self.restore.source.path == str(file.path.absolute()):
            kept = keep_fetched(context.state, file.path)
            self.source = replace(self.restore.source, path=str(kept))
            self.restore = replace(self.restore, source=self.source)
            self.snapshot = replace(file, fetched=False)
        note_restore(context.state, self.restore)


@dataclass
class BestBackupRestore(SnapshotRestore):
    """Restores the stored copy with the highest revision, for a user who has named none."""

    files: AsyncExitStack = field(default_factory=AsyncExitStack)
    notes: tuple[str, ...] = ()  # about the chosen copy, and those that were not read

    async def plan(self, context: ClusterContext) -> Plan:
        if self.snapshot is None:
            hosts = (await restore_plans.look_at_cluster(context)).observed.reachable
            stored = await stored_copies(context, hosts, waits=True)
            self.notes = tuple(f"Not used: {x}. {why}" for x, why in stored.unexamined.items())
            ranked = stored.ranked(context.identity.cluster_id) if context.identity.formed else []
            if best := next((each.name for each in ranked if each.name in stored.openers), ""):
                opening = stored.openers[best]()
            else:
                store = store_of(context.wanted, context.state.root)
                opening = snapshot_named("latest", store, context.wanted.name)
            if not best or best in (RECORDED, *stored.in_stores):
                store = store_of(context.wanted, context.state.root)
                await require_newest(
                    chains_in(store, context.wanted.name, context.state.root),
                    context.state.root,
                    is_recorded=best == RECORDED,
                    restore=RESTORE.option("--lost", *self.options.lost),
                )
            file = await self.files.enter_async_context(opening)
            self.notes += tuple(note.removeprefix("! ") for note in file.notes)
            terms = terms_for(context.state.root, file.manifest)
            self.snapshot = SnapshotFile(file.path, best or file.name, terms, file.is_temporary)
        plan = await super().plan(context)
        if self.source is not None and not begun(context.state):
            await self.require_no_better_member(context, self.source)
        return replace(plan, warnings=(*plan.warnings, *self.notes))

    async def require_no_better_member(self, context: ClusterContext, used: RestoreSource) -> None:
        evidence = await evidence_for_plan(context, AffectedMembers(set_aside=context.wanted.names))
        for copy in (each for each in evidence.copies if each.kind is CopyKind.MEMBER):
            if (copy.revision or 0) > used.revision and copy.name not in self.options.lost:
                recover = Command("recover data").option("--lost", *self.options.lost)
                restore = Command("restore latest").option("--lost", *self.options.lost)
                raise Refused(
                    f"{copy.name} has revision {copy.revision}, and {used.name} only {used.revision}.",
                    remedy=Remedy("To keep its data:", recover, "To give it up:", restore),
                    code="REF-043",
                ).with_loss(self.loss)


@dataclass
class QuorumRecovery:
    """Rebuilds a cluster that has lost its majority for good, or whose data is damaged, from the
    member whose data loses least. `recover quorum` and `recover data` both do this.

    `report` is called with progress; `show` with what the members have given, and the chosen one.
    `base` is one more backup, which is tried first. `consent` limits a choice between histories.
    """

    options: RestoreOptions
    member: str | None
    report: Callable[[str], None]
    show: Callable[[SurvivorCollector, Survivor | None], None]
    base: BackupInput | None = None
    consent: Consent = NO_CONSENT
    gathering: SurvivorCollector | None = None
    restore: Restore | None = None
    needs_copies: bool = False
    decision: SourceDecision = field(default_factory=SourceDecision)

    @property
    def whole_consent(self) -> Consent:
        accepts, shown = self.options.accept_data_loss, self.options.shown_loss
        return replace(self.consent, accepts_loss=accepts, shown_loss=shown)

    @property
    def change(self) -> Change:
        return change_of(self.options, self.plan, self.record)

    async def plan(self, context: ClusterContext) -> Plan:
        """Also called if the cluster has changed during the steps. Until the switch, each plan
        begins with the question whether a recovery is still needed."""
        source = None
        if overtaken := self.overtaken(context.state):
            source = await self.collect(context, overtaken)
        elif not await self.continues(context):
            source = await self.collect(context, None)
        self.restore = await restore_plans.settle_above_all_revisions(context, source, self.options)
        inputs = await restore_plans.look_before(context, self.restore)
        plan = await restore_plans.plan(context, self.restore, inputs)
        assert context.clearance is not None
        context.clearance = self.narrowed(context.clearance, self.restore)
        if source is not None and self.gathering is not None:
            return replace(plan, loss=self.gathering.loss)
        if self.restore.source.old_logs is None and with_former_id(inputs):  # they have returned
            return replace(plan, loss=await loss_by_restore(context, inputs, self.restore, None))
        return plan

    def narrowed(self, of_restore: Clearance, restore: Restore) -> Clearance:
        """Limit a recovery to the loss that the user has accepted.

        Until its first start, its steps compare the logs of members that return. After that, both
        clusters may have acknowledged writes, so the gate must read those members.
        """
        covers_all = restore.source.old_logs is not None or self.options.accept_data_loss
        return replace(
            of_restore,
            loss=self.decision.loss,
            consent=self.whole_consent,
            members=None if covers_all else restore.members,
            again=Command.recorded(restore.verb).option("--lost", *restore.lost),
        )

    def overtaken(self, state: StateFolder) -> RestoreSource | None:
        """The data of this recovery, if a step has found newer writes. What an earlier command has
        found before its switch does not count: the old cluster may have gone on for months."""
        before = unfinished(state) if self.restore else begun(state)
        logs = before.source.old_logs if before else None
        return before.source if before and logs and logs.ahead else None

    async def continues(self, context: ClusterContext) -> bool:
        """Whether an interrupted recovery goes on, instead of a new one with the present data."""
        before = unfinished(context.state)
        if before is not None and before.started and before.verb in RECOVERIES:
            inputs = await restore_plans.look_at_cluster(context)
            return inputs.observed.membership.quorum.holds  # then only its last check is left
        return begun(context.state) is not None

    async def collect(
        self, context: ClusterContext, earlier: RestoreSource | None
    ) -> RestoreSource | None:
        """Return the data to restore, or None if the recovered members only have to start."""
        logs = earlier.old_logs if earlier else None
        self.needs_copies = begun(context.state) is not None
        await include_returned_hosts(context)
        inputs = await restore_plans.look_at_cluster(context)
        sides = [] if logs else await sides_among(context, inputs, self.member)
        if logs:
            separate = (*logs.history, *dict(logs.given_up))
        else:
            separate = separate_members(context, inputs, sides, self.member)
        describe = partial(loss_by_recovery, context, inputs, lost=self.options.lost)
        try:
            gathering = restore_plans.look_for_survivors(
                context, inputs, self.options, logs, separate
            )
        except Refused as refusal:
            if refusal.code != "REF-042":
                raise
            raise with_offers(refusal, await describe(None, SourceDecision())) from None
        self.gathering = gathering
        is_decided = logs is not None and logs.history and not logs.given_up
        named = self.member or (logs.history[0] if logs and is_decided else None)
        gathering.base, gathering.named = self.base, named
        gathering.find_stored = partial(
            stored_copies, context, inputs.observed.reachable, waits=True
        )
        async for doing in gathering.gather():
            self.report(doing)
        if earlier is not None:
            gathering.include(earlier)
        wish = SourceWish(
            named,
            history_of(named, inputs, sides, logs) if named and separate else (),
            is_split=bool(separate),
            covers_logs=True,
            newer=dict(logs.ahead) if logs else (),
            exports_v2=await counts_on_v2_export(context, gathering),
        )
        all_logs = gathering.logs
        decision = decide(gathering.candidates(), wish)
        gathering.loss = await describe(gathering, decision)
        decision = with_kept_losses(decision, gathering.loss)
        if self.consent.shown is not None:
            gathering.loss = replace(gathering.loss, asks_again=True)
        chosen = self.agreed_source(gathering, decision, wish, inputs, logs)
        if chosen is None:
            return None
        history, lost = self.decision.history if separate else (), self.decision.loss.writes
        old_id = logs.cluster_id if logs else context.identity.cluster_id
        old_logs = replace(gathering.old_logs(old_id, chosen), history=history)
        if history:
            ends = dict.fromkeys(all_logs, UNTIL_STOP) if self.consent.shown is None else all_logs
            shown = tuple(each for each in ends.items() if each[0] not in history)
            old_logs = replace(old_logs, given_up=shown)
        return replace(chosen.source, accepted_loss=lost, old_logs=old_logs)

    def agreed_source(
        self,
        gathering: SurvivorCollector,
        decision: SourceDecision,
        wish: SourceWish,
        inputs: PlanningInput,
        earlier: OldLogs | None,
    ) -> Survivor | None:
        """Show the decision, and refuse it without consent. None: the members only must start."""
        topic = open_topic(decision.loss, self.whole_consent)
        try:
            must_choose = decision.rivals and wish.member is None
            if not must_choose and self.only_has_to_start(gathering, inputs, earlier):
                return None
            restore_plans.require_data(gathering, decision, self.options.lost)
            if topic is Topic.HISTORY:
                choices = decision.rivals or gathering.found
                raise restore_plans.choice_refusal(choices, self.options).with_loss(gathering.loss)
        except EtcdpilotError as error:
            self.show(gathering, None)
            if "no_data" in error.facts and gathering.loss:
                raise with_offers(error, gathering.loss) from None
            raise
        self.decision = decision
        gathering.keep_only(decision)
        self.show(gathering, decision.chosen)
        if topic is not None:
            refusal = restore_plans.loss_refusal(gathering, decision, wish, self.options)
            raise refusal.with_loss(gathering.loss)
        return decision.chosen

    def only_has_to_start(
        self, gathering: SurvivorCollector, inputs: PlanningInput, earlier: OldLogs | None
    ) -> bool:
        """Refuse if the cluster can get its quorum back, unless a recovery has to start it."""
        if rivals_among(gathering.found, gathering.logs):
            return False  # an election would choose between their histories
        lost = restore_plans.still_lost(inputs, self.options, earlier)
        empty = gathering.failed.keys() - gathering.logs.keys()
        refusal = majority_refusal(inputs, self.options.verb, lost, {*gathering.damage, *empty})
        if refusal is None or gathering.old.id != inputs.recorded.cluster_id:
            return False
        before = unfinished(gathering.state)
        if before is None or not before.started or before.verb not in RECOVERIES:
            # Data that could not be copied is not known to be sound.
            unread = gathering.uncopied.values() if self.options.verb == "recover data" else ()
            raise next(iter(unread), refusal.error)
        return True

    def record(self, context: LockedContext) -> None:
        assert self.restore is not None
        self.needs_copies = True
        if self.gathering is not None:
            given_up = given_up_by(self.decision, self.gathering)
            read = [each.name for each in self.gathering.found]
            note_given_up(context.state, given_up, context.clock.now(), judged=read)
            keyring = Keyring.of(context.wanted, context.state)
            self.gathering.save_given_up(keyring, context.wanted.name)
        note_restore(context.state, self.restore)

    def discard_copies(self) -> None:
        """Deletes the copies of the members' data if the recovery was declined or called off."""
        if self.gathering is not None and not self.needs_copies:
            self.gathering.discard()


async def counts_on_v2_export(context: ClusterContext, gathering: SurvivorCollector) -> bool:
    """Tell whether an export takes the place of the consent to drop the v2 keys.

    It does for `recover`; `repair` always asks. The export is tried, because a member that has
    restarted without a quorum runs, but serves no client.
    """
    has_keys = context.wanted.serves_v2 and any(gathering.v2_keys.values())
    if context.repair_id or not (has_keys and gathering.running):
        return False
    return (await export_v2(context.connection, context.wanted, context.hosts)).copy is not None


async def sides_among(
    context: ClusterContext, inputs: PlanningInput, named: str | None
) -> list[History]:
    """Compare the members. Whoever names one may have seen a difference in a large database."""
    returned = with_former_id(inputs)
    if not (named or inputs.entries or returned):
        return []
    if not (named or returned) and has_single_copy(inputs):
        return []
    members = context.wanted.names | inputs.observed.membership.voters
    reachable = frozenset(members & inputs.observed.reachable.keys()).union(returned)
    effort = Effort.COMPLETE if named else Effort.NONE
    in_volumes = reachable if named and not context.wanted.abilities.has_shell else frozenset()
    affected = AffectedMembers(starting=in_volumes, set_aside=reachable)
    evidence = await evidence_for_plan(context, affected, effort)
    return sides_of(replace(evidence, copies=contested(evidence.copies)))


def separate_members(
    context: ClusterContext, inputs: PlanningInput, sides: list[History], named: str | None
) -> tuple[str, ...]:
    """Name all members if they have separate histories, and none otherwise."""
    has_quorum = inputs.observed.membership.quorum.holds
    before = unfinished(context.state)
    logs = before.source.old_logs if before else None
    were_stopped = logs is not None and logs.history and not has_quorum
    is_split = sides or were_stopped or any(separate_cluster_refusals(inputs))
    returned = with_former_id(inputs)
    leaving = with_data(inputs, inputs.recorded.cluster_id)
    everyone = (*(each.name for each in context.wanted.members), *leaving, *returned)
    return tuple(dict.fromkeys(everyone)) if is_split or named in returned else ()


def history_of(
    name: str, inputs: PlanningInput, sides: list[History], earlier: OldLogs | None
) -> tuple[str, ...]:
    """Name the members that have the data of this one. Following one leader does not prove that."""
    if earlier is not None:
        return earlier.history if name in earlier.history else (name,)
    for side in sides:
        if name in (names := tuple(each.name for each in side)):
            return names
    return raft_group(inputs, name)


def continued(options: RestoreOptions, state: StateFolder) -> RestoreOptions:
    """The options for continuing an interrupted restore, with those that it began with.

    Without its lost members, the lock might need a majority of hosts that are gone. With another
    choice of revisions, a second restore would begin.
    """
    before = unfinished(state)
    if before is None:
        return options
    return replace(
        options,
        lost=options.lost or before.lost,
        keep_revisions=options.keep_revisions or not before.bump,
    )


def change_of(
    options: RestoreOptions, plan: Planner, record: Callable[[LockedContext], None]
) -> Change:
    """The user agrees to the restore as a whole, not to single steps."""
    return Change(
        options.verb,
        plan=plan,
        record=record,
        lost=frozenset(options.lost),
        goal=Goal.KEEP_HEALTHY,
        agreement=Agreement.GOAL,
    )


def terms_for(
    source: Path | None,
    manifest: Manifest | None,
    *,
    without_checksum: bool = False,
    of_another: bool = False,
) -> Terms:
    """`source`: the state directory of the cluster that the snapshot should be of."""
    clusters = restore_plans.clusters_of(StateFolder(source)) if source else ()
    return Terms(clusters, manifest, without_checksum, of_another)


def restoring(
    root: Path, snapshot: SnapshotFile | None, options: RestoreOptions, *, continues: bool = False
) -> Change:
    if snapshot is None or continues:
        options = continued(options, StateFolder(root))
    return SnapshotRestore(snapshot, options).change


def interrupted_at(root: Path, moment: PastMoment | None) -> RestoreSource | None:
    """Return the source of an interrupted restore to a moment, unless the user names another."""
    state = StateFolder(root)
    before = unfinished(state)
    if before is None or before.source.moment is None:
        return None
    has_begun = has_switched(state, before)
    is_repeated = moment is None or moment.repeats(before.source.moment, has_begun=has_begun)
    return before.source if is_repeated else None


def completed_restore(root: Path) -> Restore | None:
    """The last restore or recovery, unless it is unfinished."""
    last = last_restore(StateFolder(root))
    return last if last is not None and last.done else None


def take_unshown_ways_back(root: Path, last: Restore) -> list[WayBack]:
    """Return those of a restore that was killed after its last step, and forget them."""
    copies = best_of_each_side(StateFolder(root).read(GIVEN_UP))
    if copies and not IS_DRY_RUN.get():
        with suppress(Busy), locked(StateFolder(root), "restore", SystemClock().now()) as state:
            state.write(GIVEN_UP, ())
    return [by_restore(each, last.lost) for each in copies]


@contextmanager
def recovery_change(cluster: SelectedCluster, recovery: QuorumRecovery) -> Iterator[Change]:
    """Yield the change of a recovery, and afterwards delete the copies that it does not need.

    A recovery that has stopped the old cluster keeps the options that it began with.
    """
    state = StateFolder(cluster.state)
    if begun(state):
        recovery.options = continued(recovery.options, state)
    try:
        yield recovery.change
    finally:
        recovery.discard_copies()


async def recover_quorum(
    cluster: SelectedCluster, recovery: QuorumRecovery, dialog: Dialog
) -> None:
    with recovery_change(cluster, recovery) as change:
        await execute(cluster.file, cluster.state, change, dialog)
