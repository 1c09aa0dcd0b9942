"""Recovers a cluster from the data of its surviving members.

`source_choice.py` chooses among the copies of that data, and the chosen one is restored like any
other snapshot.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from copy import replace
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.backups.saving import save_to_store
from etcdpilot.backups.sealed_copies import keep_snapshot
from etcdpilot.backups.v2_backups import export_v2
from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.model.advice import Command
from etcdpilot.model.code_names import NO_MEMBER_HAS_DATA
from etcdpilot.model.consent import NO_CONSENT, Consent
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.etcd.database_files import may_delay_commits
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.reports.clearance import Clearance, PlannedLoss
from etcdpilot.model.reports.copies import DataCopy, Salvaged
from etcdpilot.model.reports.given_up_histories import sides_of_survivors
from etcdpilot.model.reports.histories import History, contested, sides_of
from etcdpilot.model.reports.salvaged_copies import RECOVER_DATA, RECOVERIES
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.restore_record import UNTIL_STOP, LogEnd, OldLogs, Restore, RestoreSource
from etcdpilot.planning.checks.copy_checks import AffectedMembers
from etcdpilot.planning.checks.scattered import separate_cluster_refusals
from etcdpilot.planning.commands.recover_quorum import (
    Survivors,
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
from etcdpilot.state.restores import begun, note_planned, recovery_folder, unfinished
from etcdpilot.workflows.backup import restore_plans
from etcdpilot.workflows.backup.member_salvage import MemberSalvage, OldCluster, SalvageTerms, Tell
from etcdpilot.workflows.backup.recovery_refusals import (
    loss_refusal,
    recovery_command,
    require_data,
    require_same_choice,
)
from etcdpilot.workflows.backup.restore_losses import (
    loss_by_restore,
    loss_without_data,
    offering_kept_copies,
    restore_command_for,
    start_survey,
)
from etcdpilot.workflows.backup.restore_plans import (
    RestoreOptions,
    restore_change,
    with_interrupted_options,
)
from etcdpilot.workflows.backup.restored_auth import unless_opened
from etcdpilot.workflows.backup.source_choice import ChosenSource, SourceChooser
from etcdpilot.workflows.backup.survivors import (
    SalvagedCopies,
    SalvageRequest,
    discard_copies,
    salvage_copies,
)
from etcdpilot.workflows.change.change_interface import Change, Dialog
from etcdpilot.workflows.change.execute import execute
from etcdpilot.workflows.change.gate import evidence_for_plan
from etcdpilot.workflows.change.returned_members import with_returned_hosts
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext
from etcdpilot.workflows.context.loss_survey import LossSurvey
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
    report: Tell
    show: Callable[[ChosenSource, DataCopy | None], None]
    base: BackupInput | None = None
    consent: Consent = NO_CONSENT
    site: DeclaredSurvivors | None = None  # the last one
    chosen: ChosenSource | None = None
    restore: Restore | None = None
    needs_copies: bool = False  # the copies of the members' data must outlast this command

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
            context = await with_returned_hosts(context)
            source = await self.find_source(context, overtaken)
        elif not await self.continues(context):
            context = await with_returned_hosts(context)
            source = await self.find_source(context, None)
        elif self.member and self.restore is None:
            require_same_choice(context.state, (self.member,))
        self.restore = await restore_plans.settle_above_all_revisions(context, source, self.options)
        inputs = await restore_plans.observe_before_restore(context, self.restore)
        plan = await restore_plans.plan(context, self.restore, inputs)
        assert isinstance(plan.clearance, Clearance)
        plan = replace(plan, clearance=self.narrow_clearance(plan.clearance, self.restore))
        if source is not None and self.chosen is not None:
            plan = replace(plan, loss=self.chosen.loss)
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
            loss=self.chosen.decision.loss if self.chosen else PlannedLoss(),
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

    async def find_source(
        self, context: ClusterContext, earlier: RestoreSource | None
    ) -> RestoreSource | None:
        """Copy and compare the survivors' data, and return the snapshot that loses least.

        Return None if the recovered members only have to start. Raise Refused if no recovery is
        needed, or its loss lacks consent. `earlier` is a choice that newer writes have overtaken.
        """
        options, logs = self.options, earlier.old_logs if earlier else None
        self.chosen = None
        self.needs_copies = begun(context.state) is not None
        inputs = await restore_plans.observe_cluster(context)
        if logs:
            sides = []
            separate = (*logs.history, *dict(logs.given_up))
        else:
            sides = await separate_histories(context, inputs, self.member)
            separate = separate_members(context, inputs, sides, self.member)

        self.site = DeclaredSurvivors(self, context, inputs, earlier, sides, separate)
        chooser = SourceChooser(
            self.named_member(logs),
            self.whole_consent,
            options.accept_data_loss and options.shown_loss is None,
            recovery_command(options, None),
            restore_command_for(options.lost),
            restore_command_for(options.lost),
            self.show_copies,
        )
        chosen = self.chosen = await chooser.choose(self.site)
        if chosen is None:
            return None
        if chooser.lacks_consent:
            raise loss_refusal(chosen, options).with_loss(chosen.loss)

        copy, history = chosen.decision.chosen, chosen.decision.history
        assert copy is not None
        old_id = logs.cluster_id if logs else context.identity.cluster_id
        readable = tuple((name, log) for name, log in chosen.logs.items() if log.index)
        end = LogEnd(copy.salvaged.term, copy.salvaged.index)
        old_logs = OldLogs(old_id, copy.name, end, readable)
        if separate and history:
            old_logs = self.with_given_up_logs(old_logs, history, chosen.read.logs)
        accepted = chosen.decision.loss.sentences
        return replace(copy.salvaged.source, accepted_loss=accepted, old_logs=old_logs)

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

    def with_given_up_logs(
        self, old_logs: OldLogs, history: tuple[str, ...], all_logs: Mapping[str, LogEnd]
    ) -> OldLogs:
        """Add the kept history to the record, and how much of each other log may be lost.

        An option gives up all writes until the members stop; an answer only those that were shown.
        """
        ends = dict.fromkeys(all_logs, UNTIL_STOP) if self.consent.shown is None else all_logs
        given_up = tuple((name, end) for name, end in ends.items() if name not in history)
        return replace(old_logs, history=history, given_up=given_up)

    def show_copies(self, chosen: ChosenSource, used: DataCopy | None) -> None:
        """Show the copies. With a choice, say where the other histories will be saved."""
        given_up = chosen.decision.given_up if used else ()
        saved_in = {copy.name: set_aside_path(chosen.read.terms.state, copy) for copy in given_up}
        self.show(replace(chosen, saved_in=saved_in), used)

    def record(self, context: LockedContext) -> None:
        """Note the recovery before its first step, and save the data of given-up histories."""
        assert self.restore is not None
        self.needs_copies = True
        if self.chosen is not None:
            read = self.chosen.read
            old_data = sides_of_survivors(read.members, read.logs_left_out, read.terms.old.id)
            examined = [survivor.name for survivor in read.members]
            logs = self.restore.source.old_logs
            used = logs.member if logs else ""
            note_given_up(context.state, old_data, context.clock.now(), examined, used)
            save_given_up(self.chosen, context)
        note_planned(context.state, self.restore)

    def discard(self) -> None:
        """Delete the copies of the members' data if the recovery was declined or called off."""
        if self.site and self.site.request and not self.needs_copies:
            discard_copies(self.site.request)


@dataclass
class DeclaredSurvivors:
    """Is the `SurvivorSite` of a cluster file, whose drivers reach the members' data."""

    recovery: QuorumRecovery
    context: ClusterContext
    inputs: PlanningInput
    earlier: RestoreSource | None  # a choice that newer writes have overtaken
    sides: list[History]
    separate: tuple[str, ...]  # the members whose data counts whatever its IDs are
    request: SalvageRequest | None = None

    @property
    def old_logs(self) -> OldLogs | None:
        return self.earlier.old_logs if self.earlier else None

    @property
    def lost(self) -> tuple[str, ...]:
        """Name the members declared lost, except those that are back with newer writes."""
        ahead = dict(self.old_logs.ahead) if self.old_logs else {}
        back = ahead.keys() & self.inputs.observed.reachable
        return tuple(name for name in self.recovery.options.lost if name not in back)

    async def read(self, named: str | None) -> SalvagedCopies:
        """Salvage the survivors. If none has data, the refusal offers the kept copies."""
        context, inputs, options = self.context, self.inputs, self.recovery.options
        lost = restore_plans.with_left_out(self.lost, context)
        try:
            survivors, old = survivors_of(inputs, options.verb, lost, self.old_logs, self.separate)
        except Refused as refusal:
            if refusal.code != NO_MEMBER_HAS_DATA:
                raise
            loss = await loss_without_data(context, inputs, options.lost)
            raise offering_kept_copies(refusal, loss) from None
        floor = restore_plans.recorded_floor(context, raises=not options.keep_revisions)
        terms = SalvageTerms(context.state, floor, old)
        driver = partial(driver_of, context.wanted, hosts=context.hosts)
        members = []
        for name in survivors.running:
            snapshot, delays = partial(snapshot_of, context), delays_commits(context.wanted, name)
            members.append(MemberSalvage(name, driver(name), terms, snapshot, True, delays))
        members += (MemberSalvage(name, driver(name), terms) for name in survivors.stopped)
        self.request = SalvageRequest(
            members,
            terms,
            lambda _: stored_copies(context, inputs.observed.reachable, waits=True),
            self.recovery.report,
            self.recovery.base,
            named,
            {name: driver(name) for name in members_with_data(inputs, old.id) if name in lost},
        )
        answers = inputs.observed.etcd.answers
        served = {name: answers[name].revision for name in survivors.running if name in answers}
        read = replace(await salvage_copies(self.request), served=served)
        return with_earlier_attempt(read, self.earlier)

    async def wish(self, read: SalvagedCopies, named: str | None, consent: Consent) -> SourceWish:
        """Return the named member with its side. That name gives up its peers' later writes."""
        logs, side = self.old_logs, tuple[str, ...]()
        if named and self.separate:
            side = members_sharing_history(named, self.inputs, self.sides, logs)
        assert self.request is not None
        serves = any(member.runs for member in self.request.members)
        return SourceWish(
            named,
            side,
            is_split=bool(self.separate),
            covers_logs=True,
            newer=dict(logs.ahead) if logs else (),
            exports_v2=await counts_on_v2_export(self.context, read, serves=serves),
        )

    async def is_needed(self, read: SalvagedCopies, wish: SourceWish) -> bool:
        """Return False if the members only have to start. Raise an error if no data is usable."""
        must_choose = wish.member is None and choose(read, wish).rivals
        if not must_choose and self.only_has_to_start(read):
            return False
        require_data(read, wish, self.recovery.options.lost)
        return True

    def only_has_to_start(self, read: SalvagedCopies) -> bool:
        """Tell whether an interrupted recovery has left a majority that only needs to be started.

        If a majority can start with its data and no recovery is that far, raise Refused: none is
        needed.
        """
        if rivals_among(read.members, read.logs):
            return False  # an election would choose between their histories
        verb = self.recovery.options.verb
        unable = read.damage.keys() | (read.failures.keys() - read.logs.keys())
        refusal = majority_refusal(self.inputs, verb, self.lost, unable)
        if refusal is None or read.terms.old.id != self.inputs.recorded.cluster_id:
            return False
        interrupted = unfinished(read.terms.state)
        if interrupted is not None and interrupted.started and interrupted.verb in RECOVERIES:
            return True
        if verb == RECOVER_DATA and read.copy_errors:
            raise next(iter(read.copy_errors.values()))  # such data is not known to be sound
        raise refusal.error

    async def survey(self, decision: SourceDecision) -> LossSurvey:
        """Begin the list of copies. Volumes are searched only if no member has given data."""
        survey = await start_survey(self.context, self.inputs)
        has_data = decision.member or decision.rivals
        survey.reads_volumes = self.context.lock is not None and not has_data
        return survey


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
        recovery.discard()


async def recover_quorum(cluster: Cluster, recovery: QuorumRecovery, dialog: Dialog) -> None:
    """Plan, confirm and apply a recovery, then delete the copies that it does not need."""
    with recovery_change(cluster, recovery) as change:
        await execute(cluster, change, dialog)


async def counts_on_v2_export(
    context: ClusterContext, read: SalvagedCopies, *, serves: bool
) -> bool:
    """Tell whether an export of the v2 keys takes the place of the consent to drop them.

    It does for `recover`, if there are such keys and a running member exports them now; `repair`
    always asks. The export is tried, because a member that has restarted without a quorum runs, but
    serves no client.
    """
    has_keys = context.wanted.serves_v2 and read.has_v2_keys
    if context.repair_id or not (has_keys and serves):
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


def survivors_of(
    inputs: PlanningInput,
    verb: str,
    lost: tuple[str, ...],
    earlier: OldLogs | None,
    separate: Collection[str],
) -> tuple[Survivors, OldCluster]:
    """Return the members whose data can be used, and the cluster of which it must be.

    Raise Refused if the cluster has a quorum, a host may come back, or no member has data.
    `earlier` has the logs of a recovery that begins again. `separate` names the members of separate
    clusters, whose data counts whatever its IDs are.
    """
    if separate:
        return survivors_among(inputs, separate, lost), OldCluster()
    old_id = earlier.cluster_id if earlier else inputs.recorded.cluster_id
    if old_id != inputs.recorded.cluster_id:
        return survivors_among(inputs, members_with_data(inputs, old_id), lost), OldCluster(old_id)
    if refusals := tuple(quorum_refusals(inputs, verb, lost)):
        raise refusals[0].error
    member_ids = frozenset(dict(inputs.recorded.member_ids).values())
    voters = only_writer(inputs) or known_voters(inputs)
    return find_survivors(inputs, lost), OldCluster(old_id, member_ids, voters)


def delays_commits(wanted: ClusterSpec, name: str) -> bool:
    """Tell whether this member's options let its process have more writes than its files."""
    members = (member for member in (*wanted.members, *wanted.former) if member.name == name)
    return any(may_delay_commits(dict(member.options)) for member in members)


async def snapshot_of(context: ClusterContext, name: str) -> Path:
    """Download a snapshot from a running member, and return its path."""
    # It is plain. So where backups are encrypted, it must not outlast the recovery.
    encrypts = Keyring.of(context.wanted, context.state).settings.encrypt_to
    folder = recovery_folder(context.state) / ".snapshots" if encrypts else context.state.backups
    store = DirectoryStore(folder)
    saved = await save_to_store(context.connection, name, context.wanted.name, store, context.clock)
    return folder / saved.manifest.snapshot_name


def with_earlier_attempt(read: SalvagedCopies, earlier: RestoreSource | None) -> SalvagedCopies:
    """Add what an earlier attempt of this recovery has found.

    The logs that were ahead count even if they cannot be read any more, and the earlier data
    remains a choice if its member has none now.
    """
    if earlier is None or earlier.old_logs is None:
        return read
    logs, name = earlier.old_logs, earlier.old_logs.member
    ahead = {x: log for x, log in logs.ahead if x in read.logs and log.goes_beyond(read.logs[x])}
    read = replace(read, logs={**read.logs, **ahead})
    if name in (*read.logs, *read.stores.copies) or not Path(earlier.path).exists():
        return read
    copy = DataCopy(name, "", snapshot=Salvaged(earlier, logs.used.term, logs.used.index))
    return replace(read, members=read.members.only((*read.members, copy)))


def set_aside_path(state: StateFolder, copy: DataCopy) -> Path:
    """Return where the snapshot of a history that is given up is saved."""
    file = f"{copy.name}-{copy.salvaged.source.sha256[:8]}.db".replace(" ", "-")
    return state.root / "set-aside" / file


def save_given_up(chosen: ChosenSource, context: ClusterContext) -> None:
    """Save the snapshots of the histories that are given up, encrypted like the backups."""
    keyring = Keyring.of(context.wanted, context.state)
    for copy in chosen.decision.given_up:
        plain, path = Path(copy.salvaged.source.path), set_aside_path(context.state, copy)
        if not path.exists():
            keep_snapshot(
                plain, path, keyring.sealing(), context.wanted.name, plain_name(copy.name)
            )
