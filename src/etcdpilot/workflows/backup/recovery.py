"""Recovers a cluster from the data of its surviving members.

`survivors.py` copies that data, `planning/repair/source.py` chooses among the copies, and the
chosen one is restored like any other snapshot.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from copy import replace
from dataclasses import dataclass, field
from functools import partial

from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.backups.v2_keys import export_v2
from etcdpilot.drivers.registry import driver_of
from etcdpilot.model.advice import Command
from etcdpilot.model.code_names import NO_MEMBER_HAS_DATA
from etcdpilot.model.consent import NO_CONSENT, Consent
from etcdpilot.model.errors import EtcdpilotError, Refused
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.next_step import Topic
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.reports.clearance import Clearance, open_topic
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.given_up import sides_of_survivors
from etcdpilot.model.reports.histories import History, contested, sides_of
from etcdpilot.model.reports.survivors import RECOVER_DATA, RECOVERIES
from etcdpilot.model.state.old_logs import UNTIL_STOP, LogEnd, OldLogs
from etcdpilot.model.state.restore_record import Restore, RestoreSource
from etcdpilot.planning.checks.copies import AffectedMembers
from etcdpilot.planning.checks.scattered import separate_cluster_refusals
from etcdpilot.planning.commands.recover_quorum import (
    find_survivors,
    has_single_copy,
    known_voters,
    majority_refusal,
    members_with_data,
    members_with_former_data,
    only_writer,
    quorum_refusals,
    raft_group,
    survivors_among,
)
from etcdpilot.planning.repair.source import SourceDecision, SourceWish, choose, rivals_among
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.given_up import note_given_up
from etcdpilot.state.restores import begun, note_planned, unfinished
from etcdpilot.workflows.backup import restore_plans
from etcdpilot.workflows.backup.losses import (
    loss_by_recovery,
    loss_by_restore,
    offering_kept_copies,
    with_kept_losses,
)
from etcdpilot.workflows.backup.recovery_refusals import (
    choice_refusal,
    loss_refusal,
    require_data,
    require_named_backup,
    require_same_choice,
)
from etcdpilot.workflows.backup.restore_plans import (
    RestoreOptions,
    restore_change,
    with_interrupted_options,
)
from etcdpilot.workflows.backup.restored_auth import unless_opened
from etcdpilot.workflows.backup.survivor_evidence import OldCluster
from etcdpilot.workflows.backup.survivors import SurvivorCollector
from etcdpilot.workflows.change.execute import execute
from etcdpilot.workflows.change.gate import evidence_for_plan
from etcdpilot.workflows.change.interface import Change, Dialog
from etcdpilot.workflows.change.returned_members import include_returned_hosts
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext
from etcdpilot.workflows.context.stored_copies import stored_copies


@dataclass
class QuorumRecovery:
    """Rebuilds a cluster that has lost its majority for good, or whose data is damaged.

    It restores the data of the member that loses least. `recover quorum` and `recover data` both do
    this. `member` is the one that the user has named. `report` is called with progress, and `show`
    with all copies and the chosen one. `base` is one more backup, which is tried first. `consent`
    limits a choice between histories.
    """

    options: RestoreOptions
    member: str | None
    report: Callable[[str], None]
    show: Callable[[SurvivorCollector, DataCopy | None], None]
    base: BackupInput | None = None
    consent: Consent = NO_CONSENT
    collector: SurvivorCollector | None = None
    restore: Restore | None = None
    needs_copies: bool = False  # the copies of the members' data must outlast this command
    decision: SourceDecision = field(default_factory=SourceDecision)

    @property
    def whole_consent(self) -> Consent:
        """Return the user's choice of a history, together with the loss of writes they accept."""
        options = self.options
        return replace(
            self.consent, accepts_loss=options.accept_data_loss, shown_loss=options.shown_loss
        )

    @property
    def change(self) -> Change:
        """Return this recovery as a change, which `execute` plans, confirms and applies."""
        return restore_change(self.options, self.plan, self.record)

    async def plan(self, context: ClusterContext) -> Plan:
        """Choose the data to keep, unless a recovery under way has done so, and plan its restore.

        This is also called if the cluster has changed during the steps. Until the switch, each plan
        begins with the question whether a recovery is still needed.
        """
        source = None
        if overtaken := self.overtaken_source(context.state):
            source = await self.choose_source(context, overtaken)
        elif not await self.continues(context):
            source = await self.choose_source(context, None)
        elif self.member and self.restore is None:
            require_same_choice(context.state, (self.member,))
        self.restore = await restore_plans.settle_above_all_revisions(context, source, self.options)
        inputs = await restore_plans.observe_before_restore(context, self.restore)
        plan = await restore_plans.plan(context, self.restore, inputs)
        assert isinstance(plan.clearance, Clearance)
        plan = replace(plan, clearance=self.narrow_clearance(plan.clearance, self.restore))
        if source is not None and self.collector is not None:
            plan = replace(plan, loss=self.collector.loss)
            return unless_opened(plan, self.restore, context, is_allowed=self.options.without_auth)
        if self.restore.source.old_logs is None and members_with_former_data(inputs):
            # Old members have returned, perhaps with writes of their own.
            return replace(plan, loss=await loss_by_restore(context, inputs, self.restore, None))
        return plan

    def narrow_clearance(self, clearance: Clearance, restore: Restore) -> Clearance:
        """Return a restore's permission to drop data, limited to the loss that the user accepts.

        Until its first start, the steps of a recovery compare the logs of members that return.
        After that, both clusters may have acknowledged writes, so the gate must read those members.
        The permission then covers only the restored members, unless the user accepts any loss.
        """
        covers_all = restore.source.old_logs is not None or self.options.accept_data_loss
        return replace(
            clearance,
            loss=self.decision.loss,
            consent=self.whole_consent,
            members=None if covers_all else restore.members,
            again=Command.recorded(restore.verb).option("--lost", *restore.lost),
        )

    def overtaken_source(self, state: StateFolder) -> RestoreSource | None:
        """Return the data that this recovery chose, if a step has since found newer writes.

        Return None otherwise. What an earlier command found before it stopped the old cluster does
        not count: that cluster may have gone on for months.
        """
        interrupted = unfinished(state) if self.restore else begun(state)
        if interrupted is None:
            return None
        logs = interrupted.source.old_logs
        return interrupted.source if logs and logs.ahead else None

    async def continues(self, context: ClusterContext) -> bool:
        """Tell whether an interrupted recovery goes on, instead of a new one with fresh data.

        One that has started the new cluster goes on if that has a quorum. Before that start, it
        goes on if it has stopped the old cluster.
        """
        interrupted = unfinished(context.state)
        if interrupted is not None and interrupted.started and interrupted.verb in RECOVERIES:
            inputs = await restore_plans.observe_cluster(context)
            return inputs.observed.membership.quorum.holds  # then only its last check is left
        return begun(context.state) is not None

    async def choose_source(
        self, context: ClusterContext, earlier: RestoreSource | None
    ) -> RestoreSource | None:
        """Copy and compare the survivors' data, and return the snapshot that loses least.

        Return None if the recovered members only have to start. Raise Refused if no recovery is
        needed, or its loss lacks consent. `earlier` is a choice that newer writes have overtaken.
        """
        logs = earlier.old_logs if earlier else None
        self.needs_copies = begun(context.state) is not None
        await include_returned_hosts(context)
        inputs = await restore_plans.observe_cluster(context)
        if logs:
            sides = []
            separate = (*logs.history, *dict(logs.given_up))
        else:
            sides = await separate_histories(context, inputs, self.member)
            separate = separate_members(context, inputs, sides, self.member)

        collector = await self.collect_survivors(context, inputs, logs, separate)
        if earlier is not None:
            collector.include(earlier)
        named = collector.named
        wish = SourceWish(
            named,
            members_sharing_history(named, inputs, sides, logs) if named and separate else (),
            is_split=bool(separate),
            covers_logs=True,
            newer=dict(logs.ahead) if logs else (),
            exports_v2=await counts_on_v2_export(context, collector),
        )
        all_logs = collector.logs  # the decision drops those of the other histories
        decision = choose(collector.candidates(), wish)
        collector.loss = await loss_by_recovery(
            context, inputs, collector, decision, self.options.lost
        )
        decision = with_kept_losses(decision, collector.loss)
        if self.consent.shown is not None:
            collector.loss = replace(collector.loss, asks_again=True)
        survivor = self.agreed_source(collector, decision, wish, inputs, logs)
        if survivor is None:
            return None

        old_id = logs.cluster_id if logs else context.identity.cluster_id
        old_logs = collector.old_logs(old_id, survivor)
        if separate and self.decision.history:
            old_logs = self.with_given_up_logs(old_logs, all_logs)
        accepted = self.decision.loss.sentences
        return replace(survivor.salvaged.source, accepted_loss=accepted, old_logs=old_logs)

    async def collect_survivors(
        self,
        context: ClusterContext,
        inputs: PlanningInput,
        earlier: OldLogs | None,
        separate: Collection[str],
    ) -> SurvivorCollector:
        """Copy and salvage the data of the survivors, read the backups, and report the progress.

        If no member has data, the refusal offers the copies that earlier repairs have kept.
        """
        try:
            collector = survivor_collector(context, inputs, self.options, earlier, separate)
        except Refused as refusal:
            if refusal.code != NO_MEMBER_HAS_DATA:
                raise
            loss = await loss_by_recovery(
                context, inputs, None, SourceDecision(), self.options.lost
            )
            raise offering_kept_copies(refusal, loss) from None
        self.collector = collector
        collector.base = self.base
        collector.named = self.named_member(earlier)
        collector.find_stored = partial(
            stored_copies, context, inputs.observed.reachable, waits=True
        )
        async for progress in collector.gather():
            self.report(progress)
        return collector

    def named_member(self, earlier: OldLogs | None) -> str | None:
        """Return the member whose history the user has chosen, or None if there is no choice.

        That is the one of `--member`. Without it, the choice of an `earlier` attempt holds, unless
        that has recorded logs as given up.
        """
        if self.member:
            return self.member
        if earlier is not None and earlier.history and not earlier.given_up:
            return earlier.history[0]
        return None

    def with_given_up_logs(self, old_logs: OldLogs, all_logs: Mapping[str, LogEnd]) -> OldLogs:
        """Add the kept history to the record, and how much of each other log may be lost.

        An option gives up all writes until the members stop; an answer only those that were shown.
        """
        history = self.decision.history
        ends = dict.fromkeys(all_logs, UNTIL_STOP) if self.consent.shown is None else all_logs
        given_up = tuple((name, end) for name, end in ends.items() if name not in history)
        return replace(old_logs, history=history, given_up=given_up)

    def agreed_source(
        self,
        collector: SurvivorCollector,
        decision: SourceDecision,
        wish: SourceWish,
        inputs: PlanningInput,
        earlier: OldLogs | None,
    ) -> DataCopy | None:
        """Show the decision, and return the survivor whose data is restored.

        Raise an error if no data is usable, or the user has not chosen a history or accepted the
        loss. Return None if the members only have to start.
        """
        topic = open_topic(decision.loss, self.whole_consent)
        try:
            must_choose = decision.rivals and wish.member is None
            if not must_choose and self.only_has_to_start(collector, inputs, earlier):
                return None
            require_data(collector, decision, self.options.lost)
            if topic is Topic.HISTORY:
                choices = decision.rivals or collector.usable
                raise choice_refusal(choices, self.options).with_loss(collector.loss)
        except EtcdpilotError as error:
            self.show(collector, None)
            if "no_data" in error.facts and collector.loss:
                raise offering_kept_copies(error, collector.loss) from None
            raise
        self.decision = decision
        collector.keep_only(decision)
        self.show(collector, decision.chosen)
        if topic is not None:
            refusal = loss_refusal(collector, decision, wish, self.options)
            raise refusal.with_loss(collector.loss)
        require_named_backup(collector, decision, self.options)
        return decision.chosen

    def only_has_to_start(
        self, collector: SurvivorCollector, inputs: PlanningInput, earlier: OldLogs | None
    ) -> bool:
        """Tell whether an interrupted recovery has left a majority that only needs to be started.

        If a majority can start with its data and no recovery is that far, raise Refused: none is
        needed.
        """
        if rivals_among(collector.members, collector.logs):
            return False  # an election would choose between their histories
        lost = still_lost(inputs, self.options, earlier)
        empty = {name for name, each in collector.readings.items() if each.failure and not each.log}
        refusal = majority_refusal(inputs, self.options.verb, lost, collector.damaged | empty)
        if refusal is None or collector.old.id != inputs.recorded.cluster_id:
            return False
        interrupted = unfinished(collector.state)
        if interrupted is not None and interrupted.started and interrupted.verb in RECOVERIES:
            return True
        if self.options.verb == RECOVER_DATA:
            collector.require_copies()  # data that could not be copied is not known to be sound
        raise refusal.error

    def record(self, context: LockedContext) -> None:
        """Note the recovery before its first step, and save the data of given-up histories."""
        assert self.restore is not None
        self.needs_copies = True
        if self.collector is not None:
            read = self.collector
            old_data = sides_of_survivors(read.members, read.logs_left_out, read.old.id)
            examined = [survivor.name for survivor in read.usable]
            logs = self.restore.source.old_logs
            used = logs.member if logs else ""
            note_given_up(context.state, old_data, context.clock.now(), examined, used)
            keyring = Keyring.of(context.wanted, context.state)
            self.collector.save_given_up(keyring, context.wanted.name)
        note_planned(context.state, self.restore)

    def discard_copies(self) -> None:
        """Delete the copies of the members' data if the recovery was declined or called off."""
        if self.collector is not None and not self.needs_copies:
            self.collector.discard()


@contextmanager
def recovery_change(cluster: Cluster, recovery: QuorumRecovery) -> Iterator[Change]:
    """Yield the change of a recovery, and afterwards delete the copies that it does not need.

    A recovery that has stopped the old cluster keeps the options that it began with.
    """
    state = StateFolder(cluster.state)
    if begun(state):
        recovery.options = with_interrupted_options(recovery.options, state)
    try:
        yield recovery.change
    finally:
        recovery.discard_copies()


async def recover_quorum(cluster: Cluster, recovery: QuorumRecovery, dialog: Dialog) -> None:
    """Plan, confirm and apply a recovery, then delete the copies that it does not need."""
    with recovery_change(cluster, recovery) as change:
        await execute(cluster, change, dialog)


async def counts_on_v2_export(context: ClusterContext, collector: SurvivorCollector) -> bool:
    """Tell whether an export of the v2 keys takes the place of the consent to drop them.

    It does for `recover`, if there are such keys and a running member exports them now; `repair`
    always asks. The export is tried, because a member that has restarted without a quorum runs, but
    serves no client.
    """
    has_keys = context.wanted.serves_v2 and collector.has_v2_keys
    if context.repair_id or not (has_keys and collector.running):
        return False
    return (await export_v2(context.connection, context.wanted, context.hosts)).copy is not None


async def separate_histories(
    context: ClusterContext, inputs: PlanningInput, named: str | None
) -> list[History]:
    """Compare the reachable members' data, and return their separate histories, or none.

    If a member is `named`, the comparison is complete: the user may have seen a difference in a
    large database. Otherwise nothing is compared if no member list is known or only one member has
    data, unless members are back with the data from before a restore.
    """
    returned = members_with_former_data(inputs)
    if not (named or inputs.entries or returned):
        return []
    if not (named or returned) and has_single_copy(inputs):
        return []
    members = context.wanted.names | inputs.observed.membership.voters
    reachable = frozenset(members & inputs.observed.reachable.keys()).union(returned)
    effort = Effort.COMPLETE if named else Effort.NONE
    reads_volumes = named and not context.wanted.abilities.has_shell
    in_volumes = reachable if reads_volumes else frozenset()
    affected = AffectedMembers(starting=in_volumes, set_aside=reachable)
    evidence = await evidence_for_plan(context, affected, effort)
    return sides_of(replace(evidence, copies=contested(evidence.copies)))


def separate_members(
    context: ClusterContext, inputs: PlanningInput, sides: list[History], named: str | None
) -> tuple[str, ...]:
    """Name all members if their data must be compared whatever its IDs are, and none otherwise.

    That is so if they have separate histories or clusters, if an interrupted recovery has chosen a
    history and no quorum serves, or if the `named` member has data from before a restore.
    """
    has_quorum = inputs.observed.membership.quorum.holds
    interrupted = unfinished(context.state)
    logs = interrupted.source.old_logs if interrupted else None
    were_stopped = logs is not None and logs.history and not has_quorum
    is_split = sides or were_stopped or any(separate_cluster_refusals(inputs))
    returned = members_with_former_data(inputs)
    if not (is_split or named in returned):
        return ()
    declared = [member.name for member in context.wanted.members]
    leaving = members_with_data(inputs, inputs.recorded.cluster_id)
    return tuple(dict.fromkeys((*declared, *leaving, *returned)))


def members_sharing_history(
    name: str, inputs: PlanningInput, sides: list[History], earlier: OldLogs | None
) -> tuple[str, ...]:
    """Return the names of the members that share the history of this one, including itself.

    After an `earlier` attempt, its record decides. Otherwise the compared `sides` do. Only a member
    on no side is grouped with those that follow its leader, which proves no shared history.
    """
    if earlier is not None:
        return earlier.history if name in earlier.history else (name,)
    for side in sides:
        names = tuple(copy.name for copy in side)
        if name in names:
            return names
    return raft_group(inputs, name)


def survivor_collector(
    context: ClusterContext,
    inputs: PlanningInput,
    options: RestoreOptions,
    earlier: OldLogs | None = None,
    separate: Collection[str] = (),
) -> SurvivorCollector:
    """Return a collector for the members whose data can be used. It has copied nothing yet.

    Raise Refused if the cluster has a quorum, a host may come back, or no member has data.
    `earlier` has the logs of a recovery that begins again. `separate` names the members of separate
    clusters, whose data counts whatever its IDs are.
    """
    lost = restore_plans.with_left_out(still_lost(inputs, options, earlier), context)
    old = OldCluster(earlier.cluster_id if earlier else inputs.recorded.cluster_id)
    if separate:
        old = OldCluster()
        survivors = survivors_among(inputs, separate, lost)
    elif old.id != inputs.recorded.cluster_id:
        survivors = survivors_among(inputs, members_with_data(inputs, old.id), lost)
    elif refusals := tuple(quorum_refusals(inputs, options.verb, lost)):
        raise refusals[0].error
    else:
        survivors = find_survivors(inputs, lost)
        member_ids = frozenset(dict(inputs.recorded.member_ids).values())
        old = OldCluster(old.id, member_ids, only_writer(inputs) or known_voters(inputs))
    # The data of lost members that can be reached is not used, but their logs count.
    left_out = tuple(name for name in members_with_data(inputs, old.id) if name in lost)
    return SurvivorCollector(
        survivors.running,
        survivors.stopped,
        partial(driver_of, context.wanted, hosts=context.hosts),
        context.state,
        restore_plans.recorded_floor(context, raises=not options.keep_revisions),
        left_out,
        old,
        context,
    )


def still_lost(
    inputs: PlanningInput, options: RestoreOptions, earlier: OldLogs | None
) -> tuple[str, ...]:
    """Return the members declared lost, except those that are back with newer writes."""
    if earlier is None:
        return options.lost
    back = dict(earlier.ahead).keys() & inputs.observed.reachable
    return tuple(name for name in options.lost if name not in back)
