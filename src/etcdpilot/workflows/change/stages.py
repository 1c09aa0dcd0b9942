"""Runs one stage of a change, and writes the records that belong before and after its steps."""

from copy import replace
from functools import partial

from etcdpilot.diagnosing.members.option_risks import shared_options
from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.model.errors import StalePlanError
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.member_refs import retired
from etcdpilot.model.next_step import RESTORES
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.cluster_spec import FileText
from etcdpilot.model.state.generations import Generation
from etcdpilot.model.steps.member_steps import AddLearner, RemoveMember
from etcdpilot.model.steps.step_facts import Trait, hosts_with_trait
from etcdpilot.planning.commands.apply import unfinished
from etcdpilot.planning.commands.up_plan import is_housekeeping
from etcdpilot.state.records import ROLLOUT
from etcdpilot.state.restores import last_restore
from etcdpilot.state.stopped_members import forget_stops
from etcdpilot.state.user_passwords import keep_root_password
from etcdpilot.workflows.change import operations
from etcdpilot.workflows.change.abandoned_restores import leaving_nothing_unpacked
from etcdpilot.workflows.change.change_interface import ChangeOutcome, CheckedPlan, Goal, Stage
from etcdpilot.workflows.change.cluster_lock import write_pending_records
from etcdpilot.workflows.change.edited_file import EditedFile, forget_replaced, replace_text
from etcdpilot.workflows.change.final_checks import final_status
from etcdpilot.workflows.change.lost_hosts import forget_replaced_hosts, record_late_silence
from etcdpilot.workflows.change.operation_guard import abandon_destruction
from etcdpilot.workflows.change.outdated_copies import latest, require_current
from etcdpilot.workflows.change.plan_loop import follow_plan, follow_plans
from etcdpilot.workflows.change.recording_generations import StageGenerations
from etcdpilot.workflows.change.way_back_notice import ending_with_way_back
from etcdpilot.workflows.context.cluster_context import LockedContext
from etcdpilot.workflows.context.machines import note_machines, note_new_addresses


async def run_stage(stage: Stage, file: EditedFile) -> ChangeOutcome:
    """Plan, confirm and apply one stage of a change, record the result, and check the health."""
    generations = await check_generations(stage, file)

    after_agreement = partial(write_agreed, stage, file)
    async with leaving_nothing_unpacked(stage), ending_with_way_back(stage):
        first, last = await follow_plans(stage, after_agreement, generations, edits=file.differs)
    context = stage.context
    steps_done = len(context.done)

    keep_root_password(context.state, context.connection.accepted_password, works=True)
    wanted = file.wanted
    if wanted.abilities.follows_manager:
        context = stage.context = without_removed(context)
        wanted = context.wanted
    remaining, newest = None, last
    text = file.text
    if stage.change.goal is Goal.MATCH_FILE:
        remaining, newest = await finish_housekeeping(stage, first, last)
        if remaining is None and not unfinished(wanted, last):
            record_completion(stage.context)
            text = forget_replaced(file, wanted)
    elif stage.change.command in RESTORES:
        await record_late_silence(context, stage.change.lost)
        restore = last_restore(context.state)
        if restore:
            note_new_addresses(context.wanted, context.state, dict(restore.kept))
    completes = stage.change.goal is Goal.MATCH_FILE and not stage.change.repair_id
    completes |= stage.change.command in RESTORES
    await generations.finish(newest, FileText(str(file.path), text), completes=completes)

    status = await final_status(stage, last, needs_more=remaining is not None)
    is_left = bool(file.basis and file.basis.left)
    return ChangeOutcome(wanted, first, last, steps_done, status, remaining, file.differs, is_left)


async def run_external_stage(stage: Stage) -> ChangeOutcome:
    """Plan, confirm and apply a change of an external cluster, which has no cluster file."""

    async def after_agreement(plan: Plan) -> None:
        """Confirm the lock, and write the records that waited for the user's agreement."""
        context = stage.context
        if context.lock is not None and plan.steps:
            await context.lock.require()
        write_pending_records(context, is_automatic=stage.change.is_automatic)

    async with ending_with_way_back(stage):
        first, last = await follow_plans(stage, after_agreement)
    context = stage.context = without_removed(stage.context)
    status = await final_status(stage, last)
    if status is not None and any(row.state == "added" for row in status.members):
        from etcdpilot.observing.members.member_evidence import look_at_members

        evidence = await look_at_members(context.connection, effort=Effort.NONE)
        evidence = replace(evidence, installed=context.installed)
        status = replace(
            status, shared_options=shared_options(evidence), installed=context.installed
        )
    return ChangeOutcome(context.wanted, first, last, len(context.done), status)


async def check_generations(stage: Stage, file: EditedFile) -> StageGenerations:
    """Refuse an outdated state or cluster file, and return the recorder of this stage.

    That recorder writes a new generation to the state and the hosts, so that other machines notice
    the change.
    """
    before = FileText(str(file.path), file.before)
    after = FileText(str(file.path), file.text)
    current = await require_current(stage.context, file.users_file)
    newest = latest(stage.context.state, current)
    require_newest_basis(file, newest)
    applies_file = stage.change.goal in (Goal.MATCH_FILE, Goal.RECORD_FILE) or file.differs
    applies_file |= stage.change.command in RESTORES
    recorder = partial(StageGenerations, stage, current, newest)
    if not applies_file and reissues_all(stage):
        return recorder((after,), needs_steps=True)
    applied_files = (before, after) if applies_file else ()
    return recorder(applied_files, applies_retention=stage.change.applies_retention)


def require_newest_basis(file: EditedFile, newest: Generation | None) -> None:
    """Raise StalePlanError if the edits that are left out may have been applied elsewhere."""
    if file.basis is None or not file.basis.left or newest is None or newest.file is None:
        return
    if newest.file.settings != file.basis.applied.settings:
        raise StalePlanError(
            "Another version of the cluster file was applied last than this command had read.",
            why=f"That was {newest.file.made}.",
            remedy="Run the same command again.",
        )


def reissues_all(stage: Stage) -> bool:
    """Tell whether the stage reissues all certificates as the cluster file describes them.

    `pki renew` and `pki rotate-ca` roll out its key type, lifetime and signer, and later renewals
    must not take these back.
    """
    is_reissue = stage.change.command in ("pki renew", "pki rotate-ca")
    return is_reissue and stage.context.wanted.issues_certificates


async def write_agreed(stage: Stage, file: EditedFile, plan: Plan) -> None:
    """Write the state and the edited cluster file, now that the user has agreed to the plan."""
    context = stage.context
    if context.lock is not None and (plan.steps or plan.retention or file.differs):
        await context.lock.require()  # it may have been lost while the user was asked
    if file.differs:
        await operations.check_before_edit(context, plan, file.wanted_before)
        await operations.prepare(context, plan)
    removed = {step.member for step in plan.steps_of(RemoveMember)}
    for member in context.wanted.members:  # before the record, from which it would run later
        if retired(member.name) in removed.difference(plan.start.unusable):
            await driver_of(context.wanted, member.name, context.hosts).try_successor()
    # First: some of these records cannot be found again with the edited file.
    write_pending_records(context, is_automatic=stage.change.is_automatic)
    replace_text(file.path, file.on_disk, file.to_write(file.text))
    abandon_destruction(context, plan)
    # Before the start, so that a member which fails to start is repaired like any other.
    working = plan.start.voters.difference(plan.start.unusable)
    starting = hosts_with_trait(plan.bare_steps, Trait.STARTS)
    forget_stops(context.state, working | starting)


async def finish_housekeeping(stage: Stage, first: Plan, last: Plan) -> tuple[Plan | None, Plan]:
    """Plan once more after a change, and apply that plan if it is only housekeeping.

    Housekeeping writes what is known only afterwards, such as the IDs of new members. Returns the
    plan if the cluster file asks for more than that, and otherwise None. It also returns the
    stage's newest plan, which tells whether changes wait for `apply`.

    If no step ran and this is no repair, nothing is planned: the result is the plan that was put
    off for `apply`, if any. If `first`, the stage's first plan, started a new cluster, it is None.
    """
    context = stage.context
    if not (context.done or stage.change.repair_id):
        return last.waiting, last
    if not first.start.quorum.voters:
        return None, last  # after a first start the member IDs are known already
    remaining = replace(await operations.plan(context), waiting=last.waiting)
    context = stage.context = context.for_plan(remaining)
    remaining = await stage.change.limit(context, remaining)
    context.state.keep_assumed()
    if not is_housekeeping(remaining):
        return remaining, remaining
    if remaining.steps:
        await follow_plan(stage, CheckedPlan(remaining), steps_before=len(context.done))
    return None, remaining


def record_completion(context: LockedContext) -> None:
    """Close the record of the rollout, and note which machines the members have now."""
    if context.state.read(ROLLOUT) is not None:
        context.state.write(ROLLOUT, None)
    note_machines(context.wanted, context.state, context.hosts.not_reached)
    forget_replaced_hosts(context)


def without_removed(context: LockedContext) -> LockedContext:
    """Drop the members that have left from the context, so that the status does not list them."""
    removed: set[str] = set()
    for step in context.done:
        if isinstance(step, RemoveMember):
            removed.add(step.member)
        elif isinstance(step, AddLearner):
            removed.discard(step.member)
    members = tuple(each for each in context.wanted.members if each.name not in removed)
    return replace(context, wanted=replace(context.wanted, members=members))
