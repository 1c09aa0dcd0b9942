"""Tries and carries out repairs of the local processes, units and pods of a cluster file."""

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, nullcontext, suppress
from copy import replace
from dataclasses import dataclass
from functools import partial
from itertools import chain

from etcdpilot.applying.ca_signer import require_signers
from etcdpilot.applying.installing import source_refusals
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.next_step import (
    ACCEPT_LOSS,
    RESTORES,
    WITHOUT_AUTH,
    Deed,
    ManualTask,
    NextStep,
    Question,
    Repair,
    RepairRequest,
)
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.repair_picture import Cure, HostState, Move, Seat
from etcdpilot.model.reports.salvaged_copies import RECOVERIES
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.state.recorded_state import LostHost
from etcdpilot.model.state.restore_record import Restore, RestoreSource, identity_of
from etcdpilot.model.steps.steps import EnableServices, StartMembers
from etcdpilot.planning.commands.recover_quorum import quorum_refusals
from etcdpilot.planning.commands.restore import restore_plan
from etcdpilot.planning.commands.space_plans import Worth, is_worth_it
from etcdpilot.planning.repair.cures import OF_MEMBERS, ChosenMove, is_mild, is_narrow, marker_plan
from etcdpilot.planning.repair.table import is_healthy
from etcdpilot.state.runs import runs
from etcdpilot.state.store_patience import store_patience
from etcdpilot.workflows.change.change_interface import Change, CurrentFile
from etcdpilot.workflows.change.edited_file import read_and_edit
from etcdpilot.workflows.change.lost_hosts import hosts_of_members, left_out
from etcdpilot.workflows.change.operation_guard import require_allowed
from etcdpilot.workflows.change.operations import plan_from_inputs, with_trusted_cas
from etcdpilot.workflows.change.plan_loop import plan_if_allowed, require_no_refusals
from etcdpilot.workflows.change.planning_input import look_at_whole_cluster
from etcdpilot.workflows.change.repair_goal import OnlyCure, RepairGoal
from etcdpilot.workflows.change.returned_members import with_returned_hosts
from etcdpilot.workflows.commands import command_changes
from etcdpilot.workflows.context.cluster_context import (
    ClusterContext,
    PlanTerms,
    open_cluster,
    open_through,
)
from etcdpilot.workflows.context.cluster_file import interpret
from etcdpilot.workflows.repair.backup_offers import with_best_backup
from etcdpilot.workflows.repair.lost_host_questions import probed
from etcdpilot.workflows.repair.managed_moves import OF_OTHER_COMMANDS, ManagedMoves
from etcdpilot.workflows.repair.moves import change_of
from etcdpilot.workflows.repair.repair_interface import RepairRun
from etcdpilot.workflows.repair.restore_moves import damaged_members
from etcdpilot.workflows.repair.state_obstacles import (
    after_stops_of_returned,
    obstacle_before_goal,
    obstacle_before_table,
    without_any_host,
)
from etcdpilot.workflows.repair.step_finder import answers_in

PASSING = (StartFault.KILLED, StartFault.UNKNOWN)  # another start may succeed
ANY_TOKEN = "trial"
ANY_DATA = RestoreSource("", "the data", size=0, sha256="", revision=0, keys_hash=None)


@dataclass(eq=False, kw_only=True)
class ManagedMembers(ManagedMoves):
    """Is the `RepairPlatform` for members that etcdpilot runs from a cluster file.

    `context` is open only until the step is chosen. All trials share its observation.
    """

    goal: RepairGoal
    context: ClusterContext

    @property
    def has_faults(self) -> bool:
        return self.diagnosis.is_bad or not is_healthy(self.picture)

    @property
    def absent(self) -> tuple[str, ...]:
        """Name the members that are not in the member list, and whose hosts are not up."""
        return self.picture.names(lambda x: x.seat is Seat.OUT and x.host is not HostState.UP)

    def step_before_table(self) -> NextStep | None:
        """Return what a person must settle first, such as an outdated state."""
        obstacle = obstacle_before_goal(self.context, self.diagnosis)
        return obstacle or obstacle_before_table(self.context, self)

    async def checked(self, step: NextStep | None, run: RepairRun | None) -> NextStep | None:
        """Give a question the probes of silent hosts, and the best backup.

        A question or a task begins with the stop of members that run with the data from before a
        restore.
        """
        context, inputs, picture = self.context, self.inputs, self.picture
        if step is None or isinstance(step, Repair):
            return step
        gone = picture.names(lambda member: member.host is HostState.SILENT)
        if (
            isinstance(step, Question)
            and not picture.has_quorum
            and inputs.wanted.names <= set(gone)
        ):
            return await without_any_host(step, context, self)
        step = await probed(step, gone, context)
        if run is None or not run.backup:
            step = await with_best_backup(step, context, inputs, names_kept=run is None)
        return after_stops_of_returned(step, inputs)

    def require_routes(self, move: Move) -> None:
        """Raise an error if the move concerns running members that this machine has no route to.

        A member that we cannot ask may well be healthy. A rebuild needs routes to all running
        members. Any other move is checked only if all its members run.
        """
        running = {name for name, host in self.inputs.observed.reachable.items() if host.runs}
        if move.cure is Cure.REBUILD:
            self.context.hosts.routes.require(running)
        elif running.issuperset(move.members):
            self.context.hosts.routes.require(move.members)

    async def would_help(self, repair: Repair) -> bool:
        """Tell whether the repair has anything useful to do, by planning it without any change.

        Raises the refusal of that plan. A rebuild, a new host and setting data aside help unless
        refused. Other plans must have steps, and not only start members that are known to fail. For
        work that other commands have left, the plan must also leave running members, the member
        list and users alone.
        """
        self.require_routes(repair.move)
        request = repair.request
        if request and repair.move.cure is Cure.REBUILD:
            if not request.member:  # else only the copies of the data can tell
                require_no_refusals(await self.plan_without_data(request))
            return True
        if repair.deed is Deed.COMPACT_OLD and self.has_failed_to_free_space():
            return False
        async with self.open_change(repair) as change:
            plan = await self.trial(self.limited(change, repair))
        if request and request.awaits_host:
            require_signers(plan, self.context.wanted, self.context.state, has_new_host=True)
        if repair.move.cure is Cure.MEND and repair.cause.rule in OF_OTHER_COMMANDS:
            return bool(plan.steps) and is_mild(plan)
        require_no_refusals(plan)
        if repair.move.cure in (Cure.REPLACE_HOST, Cure.SET_ASIDE):
            return True
        is_for_start = repair.move.cure in (Cure.START, Cure.RENEW) and repair.move.members
        return bool(plan.steps) and not (is_for_start and self.is_in_vain(plan, repair))

    async def as_advice(self, step: NextStep) -> NextStep:
        """Word a step for `doctor` and `status`, so that its command works as printed.

        `repair` takes the place of a command that would do more than the move, or be refused.
        """
        if isinstance(step, Question):
            answers = [await self.as_advice(answer) for answer in step.answers]
            return replace(step, answers=tuple(answers_in(*answers)))
        if isinstance(step, ManualTask) or await self.works_by_hand(step):
            return step
        command = Command(words=("repair", *chain.from_iterable(step.options)))
        remedy = Remedy(step.label, command)
        return replace(step, remedy=remedy, command=command, single=step.command)

    async def works_by_hand(self, repair: Repair) -> bool:
        """Tell whether the repair's own command, typed by a user, would make just this move.

        It would not if the cluster file has unapplied edits, or a history was chosen. Except for a
        restore, unreachable hosts outside the member list must not block its lock. A start or a
        change of the membership also needs a cluster without other damaged members or unfinished
        changes. Then a trial plan decides; a command with a placeholder instead needs all other
        members to work, and no alarm.
        """
        request, wanted, picture = repair.request, self.inputs.wanted, self.picture
        if request is None or request.deed is Deed.DISARM or self.goal.left or repair.consent.keeps:
            return False
        if request.verb in RESTORES:
            return True
        if set(self.absent).difference(left_out(self.context)) and not request.awaits_host:
            return False  # they would count for its lock
        if not is_narrow(repair):
            return True
        is_changing = wanted.former or wanted.before or self.inputs.recorded.rollout
        if (
            is_changing
            or self.operations
            or damaged_members(picture, self.inputs) - set(repair.move.members)
        ):
            return False
        if request.awaits_host:
            others = picture.names(lambda member: not member.works and member.seat is not Seat.OUT)
            return set(others) <= set(repair.move.members) and not self.inputs.observed.etcd.alarms
        with suppress(EtcdpilotError):
            return not (await self.trial(change_of(request, self.cluster))).refusals
        return False

    def open_change(self, repair: Repair) -> AbstractAsyncContextManager[Change]:
        """Return a block with the change that makes a repair.

        A narrow one gets a plan for only the move's members, because its command would do more.
        Members that follow a manager have no such plans.
        """
        cluster, request, (cure, names) = self.cluster, repair.request, repair.move
        follows_manager = cluster.wanted.abilities.follows_manager
        if cure is Cure.REMOVE and follows_manager:
            request = RepairRequest(Deed.REMOVE_MEMBER, names[0])
        if request and request.verb in RECOVERIES:  # only to finish one
            return command_changes.recover_from_members(request.verb, cluster, lost=request.lost)
        if request and request.deed is Deed.FINISH_RESTORE:
            return command_changes.restore(cluster, lost=request.lost)
        if request and (follows_manager or not is_narrow(repair)):
            return nullcontext(change_of(request, cluster))
        change = Change("repair", partial(plan_move, ChosenMove(repair, self.inputs, self.picture)))
        is_in_file = cure is Cure.REPLACE_HOST and names[0] in self.inputs.wanted.names
        if is_in_file and request and not request.awaits_host:
            change = replace(change, edit=change_of(request, cluster).edit)
        return nullcontext(change)

    async def trial(self, change: Change) -> Plan:
        """Return the first plan of a change, from this observation.

        It writes nothing, and takes no lock.
        """
        state = self.context.state.draft()
        terms = PlanTerms(shared_look=self.inputs.observed)
        context = replace(self.context, wanted=self.inputs.wanted, state=state, terms=terms)
        async with AsyncExitStack() as stack:
            stack.callback(setattr, context.hosts, "wanted", context.hosts.wanted)
            file = await read_and_edit(self.cluster.file, state, change)
            hosts = {member.name: member.host for member in file.wanted_before.members}
            if any(member.host != hosts.get(member.name) for member in file.wanted.members):
                context = await stack.enter_async_context(open_cluster(file.wanted, state))
            elif change.edit is not None:
                edited = open_through(context.hosts, file.wanted, state, ())
                context = await stack.enter_async_context(edited)
            plan = await plan_if_allowed(context, change, is_trial=True)
            require_signers(plan, context.wanted, state)
        return plan

    async def plan_without_data(self, request: RepairRequest) -> Plan:
        """Plan a recovery or a restore, but neither copy the members' data nor fetch a backup."""
        from etcdpilot.workflows.backup.restore_plans import staying_members, with_left_out

        await require_allowed(self.context, request.verb)
        inputs = replace(self.inputs, observed=self.inputs.observed.without_silent_nodes())
        lost = with_left_out(request.lost, self.context)
        if request.verb in RECOVERIES and not inputs.recorded.is_between_clusters:
            for refusal in quorum_refusals(inputs, request.verb, lost):
                raise refusal.error
        ids = identity_of(staying_members(inputs.wanted, lost), ANY_TOKEN)
        plan = restore_plan(inputs, Restore(request.verb, ANY_DATA, ANY_TOKEN, *ids, 0, lost))
        require_signers(plan, self.context.wanted, self.context.state)
        return plan

    def has_failed_to_free_space(self) -> bool:
        """Tell whether the last command was a failed `recover nospace`, and nothing can be freed.

        That means no member is worth defragmenting. Return False if this run has measured the
        database.
        """
        if self.diagnosis.evidence.space:  # a measurement outranks the last run
            return False
        last = next(runs(self.context.state.root, 1), None)
        has_room = any(
            is_worth_it(answer, Worth()) for answer in self.inputs.observed.etcd.answers.values()
        )
        return bool(last and last.error and last.command == "recover nospace" and not has_room)

    def is_in_vain(self, plan: Plan, repair: Repair) -> bool:
        """Tell whether a plan only starts members that are known to fail, or to find no quorum.

        A member that was killed, or crashed for no known reason, may start the next time. A plan
        that also corrects something is not in vain if it is for the move's members alone, or begins
        without a quorum.
        """
        steps = [planned.step for planned in plan.steps]
        others = (step for step in steps if not isinstance(step, StartMembers))
        corrects = not all(isinstance(step, EnableServices) for step in others)
        if corrects and (is_narrow(repair) or not plan.start.quorum.holds):
            return False
        failed = failed_members(self.diagnosis.evidence)
        failing = {
            member.name
            for member in failed
            if member.faults and member.faults[0].fault not in PASSING
        }
        for start in (each for each in steps if isinstance(each, StartMembers)):
            waiting = set() if plan.start.quorum.holds else set(start.running) - set(start.silent)
            if not is_narrow(repair):  # `up` would only wait for them
                waiting = set(start.running)
            if set(start.members) - failing - waiting:
                return not start.after(plan.start).quorum.holds
        return True

    def limited(self, change: Change, repair: Repair) -> Change:
        """Restrict a change to this repair, so that it applies no other edit of the cluster file.

        It gets the repair's own edits. Unreachable hosts without a member do not count for the
        lock.
        """
        moving = repair.move.members if repair.move.cure is Cure.REPLACE_HOST else ()
        lost = (
            change.lost if change.command in RESTORES else frozenset(self.absent).difference(moving)
        )
        edits = [edit for edit in repair.edits if isinstance(edit, SpecEdit)]
        limit = OnlyCure(
            self.goal.inseparable, Remedy(*edits, repair.command), repair.move, self.inputs
        )
        return replace(after_edits(change, edits), basis=self.goal.basis, limit=limit, lost=lost)

    async def carry_out(self, repair: Repair, run: RepairRun) -> None:
        """Plan the repair under the lock, ask, and take its steps. A dry run only shows them."""
        replaces_data = repair.request is not None and repair.request.verb in RESTORES
        if repair.move.cure is Cure.FINISH_REBUILD and run.named and not run.backup:
            from etcdpilot.workflows.backup.recovery_refusals import require_same_choice

            require_same_choice(self.context.state, run.named)
        if run.dry_run and replaces_data:
            no_plan = "A dry run cannot list the steps, because planning them copies the data."
            return run.user.tell(f"{str(repair.label).rstrip(':.')}.\n{no_plan}", "")
        async with AsyncExitStack() as files:
            files.enter_context(store_patience(waits=replaces_data))
            change = await self.change_for(repair, run, files)
            change = run.as_repair(self.limited(change, repair), repair)
            change = replace(change, lost_hosts=self.declared_lost(repair, run))
            dialog = await run.execute(self.cluster, change, saves=not replaces_data)
        if dialog.unhealthy and dialog.unhealthy.edits:
            raise dialog.unhealthy
        if replaces_data:
            self.report_restore(run)
        return None

    def declared_lost(self, repair: Repair, run: RepairRun) -> tuple[LostHost, ...]:
        """Return the silent hosts that the user has called lost, by an option or in an answer."""
        in_answer = (str(option[1]) for option in repair.options if option[0] == "--lost")
        silent = self.picture.names(lambda member: member.host is not HostState.UP)
        return hosts_of_members(self.context, {*run.lost, *in_answer}.intersection(silent))

    def report_restore(self, run: RepairRun) -> None:
        """Show the finished restore, and note what is left: its v2 keys, and a new backup."""
        from etcdpilot.workflows.backup import snapshot_restore
        from etcdpilot.workflows.state.lost_site import backup_task

        cluster = self.cluster
        run.user.show_restored(cluster)
        completed = snapshot_restore.completed_restore(cluster.state)
        if completed:
            run.report.note_restore(completed.cluster_id)
        if completed and completed.v2_before:
            importing = Command("kv import {} --api v2", completed.v2_before)
            run.report.afterwards.append(Remedy("To write back the v2 keys:", importing))
        if saving := backup_task(cluster):
            run.report.afterwards.append(saving)

    async def change_for(self, repair: Repair, run: RepairRun, files: AsyncExitStack) -> Change:
        """Return the `Change` that makes a repair: a recovery, a restore, or any other cure.

        Backups and temporary files that it needs stay open in `files`.
        """
        request, cluster = repair.request, self.cluster
        if not (request and (request.verb in RECOVERIES or request.deed is Deed.RESTORE_LATEST)):
            return await files.enter_async_context(self.open_change(repair))
        from etcdpilot.workflows.backup import snapshot_restore
        from etcdpilot.workflows.backup.recovery import QuorumRecovery, recovery_change
        from etcdpilot.workflows.backup.restore_plans import RestoreOptions

        options = RestoreOptions(request.verb, request.lost)
        options, backup = replace(options, without_auth=WITHOUT_AUTH in run.options), None
        if run.backup:
            backup = await files.enter_async_context(run.user.open_backup(run.backup))
        if request.verb in RECOVERIES:
            # An answer on a terminal covers only the loss that its question has shown.
            shown = None if ACCEPT_LOSS in run.options else repair.shown_loss
            accepts = ACCEPT_LOSS in run.options or shown is not None
            options = replace(options, accept_data_loss=accepts, shown_loss=shown)
            member = request.member or None
            shows = partial(run.user.tell, mark="… "), run.user.show_copies
            recovery = QuorumRecovery(options, member, *shows, backup, repair.consent)
            return files.enter_context(recovery_change(cluster, recovery))
        if backup is None:
            is_chosen = ACCEPT_LOSS not in run.options
            return snapshot_restore.BestBackupRestore(
                None, options, files=files, is_chosen=is_chosen
            ).change
        from etcdpilot.workflows.context.kept_copies import is_kept

        has_any_id = is_kept(backup.name, cluster.state)
        terms = snapshot_restore.terms_for(cluster.state, backup.manifest, of_another=has_any_id)
        file = snapshot_restore.SnapshotFile.of(backup, terms)
        return snapshot_restore.restoring(cluster.state, file, options)


async def plan_move(chosen: ChosenMove, context: ClusterContext) -> Plan:
    """Observe the cluster, and plan what is left of a move, and nothing else that its file asks.

    Once a move other than a start is made, return the rest of what `apply` would do, such as
    telling hosts and consumers of new members. If that would touch running members, the member
    list or users, only write the IDs of joined members to their hosts.
    """
    context = await with_returned_hosts(context)
    inputs = with_trusted_cas(context, await look_at_whole_cluster(context))
    plan = chosen.plan(inputs, context.done)
    if plan.steps or plan.refusals or context.terms.shared_look:
        refusals = (*plan.refusals, *source_refusals(context.wanted, plan))
        return replace(plan, refusals=refusals, continues=True)
    cure, names = chosen.repair.move
    if cure is Cure.START:
        return plan
    rest = plan_from_inputs(context, inputs)
    return rest if is_mild(rest) else marker_plan(inputs, names if cure in OF_MEMBERS else ())


def after_edits(change: Change, edits: Sequence[SpecEdit]) -> Change:
    """Return a change that makes these edits of the cluster file before its own."""

    async def edit(file: CurrentFile) -> str:
        """Return the text of the cluster file after these edits, and then the change's own."""
        from etcdpilot.clusterfile.edit import with_edit

        text = file.text
        for spec_edit in edits:
            text = with_edit(text, spec_edit, file.place)
        if change.edit is None:
            return text
        wanted, _ = interpret(text, file.path)
        return await change.edit(replace(file, text=text, wanted=wanted))

    return replace(change, edit=edit) if edits else change
