"""Runs one stage of a change, and writes the records that belong before and after its steps."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from etcdpilot.drivers.registry import driver_of
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.member_refs import retired
from etcdpilot.model.next_step import RESTORES
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.cluster import FileText
from etcdpilot.model.steps.member_steps import AddLearner, RemoveMember
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.planning.commands.apply import unfinished
from etcdpilot.planning.commands.up import is_housekeeping
from etcdpilot.state.records import ROLLOUT
from etcdpilot.state.restores import last_restore
from etcdpilot.state.stopped_members import forget_stops
from etcdpilot.state.users import keep_root_password
from etcdpilot.workflows.change import operations
from etcdpilot.workflows.change.cluster_lock import keep_findings
from etcdpilot.workflows.change.edited_file import EditedFile, forget_replaced, replace_text
from etcdpilot.workflows.change.final_checks import final_status
from etcdpilot.workflows.change.generations import StageGenerations
from etcdpilot.workflows.change.interface import ChangeOutcome, Goal, Origin
from etcdpilot.workflows.change.open_operations import abandon_destruction
from etcdpilot.workflows.change.outdated_copies import require_current
from etcdpilot.workflows.change.plan_loop import Stage, follow_plan, follow_plans
from etcdpilot.workflows.change.way_back import ending_with_way_back
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext
from etcdpilot.workflows.context.machines import note_machines, note_new_addresses


async def run_stage(stage: Stage, file: EditedFile) -> ChangeOutcome:
    """Take the steps of one stage, and check that its goal is reached."""
    context = stage.context
    configure_context(stage)
    generations = await check_generations(stage, file)

    after_agreement = partial(write_agreed, context, file)
    async with ending_with_way_back(context, stage.change, stage.dialog):
        first, last = await follow_plans(stage, after_agreement, generations, edits=file.differs)
    steps = len(context.done)

    keep_root_password(context.state, context.connection.accepted_password, works=True)
    wanted = file.wanted
    if wanted.abilities.follows_manager:
        forget_removed(context)
        wanted = context.wanted
    remaining = None
    text = file.text
    if stage.change.goal is Goal.MATCH_FILE:
        remaining = await finish_housekeeping(stage, first)
        if remaining is None and not unfinished(wanted, last):
            record_completion(context)
            text = forget_replaced(file, wanted)
    elif stage.change.command in RESTORES and (restore := last_restore(context.state)):
        note_new_addresses(context.wanted, context.state, dict(restore.kept))
    await generations.finish(FileText(str(file.path), text))

    status = await final_status(stage, last, needs_more=remaining is not None)
    return ChangeOutcome(wanted, first, last, steps, status, remaining, file.differs)


async def run_external_stage(stage: Stage) -> ChangeOutcome:
    """Take the steps on an external cluster, which has no file to write or to match."""
    context = stage.context
    configure_context(stage)

    async def after_agreement(plan: Plan) -> None:
        if context.lock is not None and plan.steps:
            await context.lock.require()
        keep_findings(context)

    async with ending_with_way_back(context, stage.change, stage.dialog):
        first, last = await follow_plans(stage, after_agreement)
    forget_removed(context)
    status = await final_status(stage, last)
    if status is not None and any(row.state == "added" for row in status.members):
        from etcdpilot.diagnosing.options import shared_options
        from etcdpilot.observing.members.evidence import look_at_members

        evidence = await look_at_members(context.connection, effort=Effort.NONE)
        evidence = replace(evidence, installed=context.installed)
        status = replace(
            status, shared_options=shared_options(evidence), installed=context.installed
        )
    return ChangeOutcome(context.wanted, first, last, len(context.done), status)


def configure_context(stage: Stage) -> None:
    """Tell the planners which checks are waived, and the journal who makes the change."""
    stage.context.waived = stage.change.waived
    stage.context.repair_id = stage.change.repair_id
    stage.context.automatic = stage.change.origin is Origin.UPKEEP


async def check_generations(stage: Stage, file: EditedFile) -> StageGenerations:
    """Refuse an outdated state or cluster file. Return what records this stage on the hosts."""
    before = FileText(str(file.path), file.before)
    after = FileText(str(file.path), file.text)
    current = await require_current(stage.context, file.users_file)
    applies_file = stage.change.goal is Goal.MATCH_FILE or file.differs
    applies_file |= stage.change.command in RESTORES
    if not applies_file and reissues_all(stage):
        return StageGenerations(stage.context, current, (after,), needs_steps=True)
    applied_files = (before, after) if applies_file else ()
    return StageGenerations(stage.context, current, applied_files)


def reissues_all(stage: Stage) -> bool:
    """Tell whether it rolls out the key type, lifetime and signer of the file. These commands
    refuse any other edit, and later renewals must not take theirs back."""
    is_reissue = stage.change.command in ("pki renew", "pki rotate-ca")
    return is_reissue and stage.context.wanted.issues_certificates


async def write_agreed(context: LockedContext, file: EditedFile, plan: Plan) -> None:
    """Write the state and the edited cluster file, now that the user has agreed to the plan."""
    if context.lock is not None and (plan.steps or file.differs):
        await context.lock.require()  # it may have been lost while the user was asked
    if file.differs:
        await operations.check_before_edit(context, plan, file.wanted_before)
        await operations.prepare(context, plan)
    removed = {each.step.member for each in plan.steps if isinstance(each.step, RemoveMember)}
    for member in context.wanted.members:  # before the record, from which it would run later
        if retired(member.name) in removed.difference(plan.start.unusable):
            await driver_of(context.wanted, member.name, context.hosts).try_successor()
    keep_findings(context)  # first: some of them cannot be found again with the edited file
    replace_text(file.path, file.on_disk, file.to_write(file.text))
    abandon_destruction(context, plan)
    # Before the start, so that a member which fails to start is repaired like any other.
    starts = (each.step.hosts for each in plan.steps if Trait.STARTS in each.step.traits)
    forget_stops(context.state, plan.start.voters.difference(plan.start.unusable).union(*starts))


async def finish_housekeeping(stage: Stage, first: Plan) -> Plan | None:
    """Write what is known only after the change, such as the IDs of new members.

    Returns the plan for what the cluster file still asks for, or None.
    """
    context = stage.context
    if not (context.done or stage.change.repair_id):
        return context.waiting
    if not first.start.quorum.voters:
        return None  # after a first start the member IDs are known already
    rest = await stage.change.limit(context, await operations.plan(context))
    context.state.keep_assumed()
    if not is_housekeeping(rest):
        return rest
    if rest.steps:
        await follow_plan(stage, rest, steps_before=len(context.done))
    return None


def record_completion(context: LockedContext) -> None:
    """Close the record of the rollout, and note which machines the members have now."""
    if context.state.read(ROLLOUT) is not None:
        context.state.write(ROLLOUT, None)
    note_machines(context.wanted, context.state, context.hosts.not_reached)


def forget_removed(context: ClusterContext) -> None:
    """Drop the members that have left from the context, so that the status does not list them."""
    gone: set[str] = set()
    for step in context.done:
        if isinstance(step, RemoveMember):
            gone.add(step.member)
        elif isinstance(step, AddLearner):
            gone.discard(step.member)
    members = tuple(each for each in context.wanted.members if each.name not in gone)
    context.wanted = replace(context.wanted, members=members)
