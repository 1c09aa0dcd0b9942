"""Runs the loop of a rebuild in place: observe, plan, and let the engine take the steps."""

import asyncio
import posixpath
from contextlib import AsyncExitStack, suppress
from pathlib import Path

from etcdpilot.diagnosing.cluster_state import quorum_of
from etcdpilot.files.user_files import digest_of
from etcdpilot.model.code_names import RESTORE_SNAPSHOT_GONE
from etcdpilot.model.errors import EtcdpilotError, Refused
from etcdpilot.model.next_step import Repair
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.unused_data import is_kept_name
from etcdpilot.model.staged_data import DataOrigin
from etcdpilot.planning.commands.rebuild import (
    RebuildInput,
    States,
    calling_off_plan,
    finishing_plan,
    rebuild_plan,
)
from etcdpilot.state.directory import LockedState
from etcdpilot.state.given_up import interrupted_source
from etcdpilot.workflows.backup.recovery_refusals import require_same_choice
from etcdpilot.workflows.change.machine_locks import machines_locked
from etcdpilot.workflows.repair.plans_on_files import FileExecutor, executor_of, require_cleared
from etcdpilot.workflows.repair.rebuild import rebuild_clients, rebuild_files
from etcdpilot.workflows.repair.rebuild.preparation import Choice, preparing
from etcdpilot.workflows.repair.rebuild.rebuild_steps import RebuildSteps
from etcdpilot.workflows.repair.rebuild.site import RebuildSite
from etcdpilot.workflows.repair.repair_interface import RepairRun


async def rebuild_in_place(
    site: RebuildSite, run: RepairRun, repair: Repair, state: LockedState
) -> Choice | None:
    """Replace the data of all members by that of a new cluster, or finish an interrupted rebuild.

    Return what was chosen, or None if this run has chosen nothing. A dry run ends with the plan.
    """
    async with AsyncExitStack() as stack:
        hosts = () if run.dry_run else site.guarded("host locks").values()
        locks = await stack.enter_async_context(machines_locked(each.machine for each in hosts))
        preparation = await stack.enter_async_context(preparing(site, run, repair))
        steps = RebuildSteps(site, run, state, preparation, await rebuild_files.look(site.members))
        confirm = site.confirm_lock or locks.confirm
        executor = stack.enter_context(executor_of(steps.take, run, state, confirm))
        seen = input_of(site, steps.before)

        if plan := calling_off_plan(seen):
            run.user.tell(
                "The interrupted rebuild is called off: members of the old cluster are back."
            )
            if await executor.agree(plan, None):
                run.report.has_called_off_rebuild = await executor.follow(plan)
            return None
        if plan := finishing_plan(seen):
            await refuse_other_choice(run, state, steps.staged)
            is_done = await executor.agree(
                plan, preparation.source.clearance
            ) and await executor.follow(plan)
        else:
            is_done = await rebuild_anew(seen, steps, executor)
        if not is_done:
            return steps.choice if run.dry_run else None
        note_until_proof(run, steps.staged)
        await rebuild_files.clear(site.members, steps.staged)

    run.restores &= steps.choice is None and is_other_than_backup(run)
    run.report.afterwards += rebuild_clients.advice_afterwards(site, steps.choice, run)
    return steps.choice


def input_of(site: RebuildSite, states: States) -> RebuildInput:
    """Collect for the planner what the files, the diagnosis and the platform show."""
    rules = site.rules
    silent = tuple(name for name in site.members if name not in site.running)
    return RebuildInput(
        states,
        site.control_planes.names,
        is_left_to_user=rules.is_one_directory,
        has_quorum=bool(site.evidence and quorum_of(site.evidence).holds),
        stoppable=() if rules.is_one_directory or rules.stops_together else silent,
    )


async def rebuild_anew(seen: RebuildInput, steps: RebuildSteps, executor: FileExecutor) -> bool:
    """Choose the source, ask, and replace the data. Return False if that was not done.

    A failure before the first block is taken back.
    """
    preparation = steps.preparation

    def planned() -> Plan:
        """Plan for the present choice."""
        source, cluster_id = steps.new_cluster()
        return rebuild_plan(seen, source, cluster_id, is_stopped=preparation.files.has_stopped)

    steps.choice = await preparation.choose()
    if steps.choice is None or not await executor.agree(
        plan := planned(), preparation.source.clearance
    ):
        return False
    try:
        if await executor.follow(plan):
            return True
        if not preparation.files.has_stopped:  # the old cluster has its quorum back
            await steps.take_back()
            return False
        # The stopped members have newer data. The preparation has asked about any further loss.
        require_cleared(plan := planned(), preparation.source.clearance)
        return await executor.follow(plan)
    except EtcdpilotError:
        if not steps.has_blocked:
            await steps.take_back()
        raise
    except asyncio.CancelledError:
        if (
            not preparation.files.has_stopped
        ):  # the cluster may serve on, and no later command would clean up
            with suppress(EtcdpilotError):
                await steps.take_back()
        raise


def note_until_proof(run: RepairRun, staged: States) -> None:
    """Note what a restore has written. Until its summary, the same command only proves that."""
    swap = next(iter(staged.values()))
    if run.verb != "repair" and swap.written:
        origin = DataOrigin.in_mark(swap.mark)
        run.report.note_restore(origin.as_mark(swap.written.cluster_id) if origin else "")


async def refuse_other_choice(run: RepairRun, state: LockedState, staged: States) -> None:
    """Refuse a --member that differs from the choice of the interrupted rebuild.

    A --backup that differs cannot be used before that rebuild is finished.
    """
    if run.backup:
        begun = DataOrigin.in_mark(next(iter(staged.values())).mark)
        if begun is None and (recorded := interrupted_source(state)) is not None:
            begun = DataOrigin(recorded)
        if begun is None:
            doubt = "The interrupted rebuild is finished with the data that it has chosen."
            run.user.tell(f"{doubt} If that is not {run.backup}, run this again afterwards.")
        elif not await is_origin(begun, run.backup, run):
            run.report.has_finished_other_rebuild = True
            run.user.tell(f"An interrupted rebuild comes first. It does not use {run.backup}.")
    elif run.named:
        require_same_choice(state, run.named)
        # If it began on another machine, this one has no record of its choice.
        run.user.tell("--member is not used: the interrupted rebuild has chosen its data.")


async def is_origin(begun: DataOrigin, backup: str, run: RepairRun) -> bool:
    """Tell whether the staged data is that of this backup. A file is known by its content.

    It may have been overwritten since, or have another path here. So its name proves nothing, and
    if it cannot be opened, this raises Refused.
    """
    is_file = posixpath.isabs(begun.name) or await asyncio.to_thread(Path(backup).exists)
    if not (begun.sha256 and is_file) or is_kept_name(backup):
        return is_same_source(begun.name, backup)
    try:
        async with run.user.open_backup(backup) as file:
            return await asyncio.to_thread(digest_of, file.path) == begun.sha256
    except (EtcdpilotError, OSError) as error:
        raise Refused(
            f"It is not known whether the interrupted restore has the data of {backup}.",
            why=error.summary if isinstance(error, EtcdpilotError) else f"{error}.",
            remedy=f"To finish it with the data from {begun.name}, run this again without a backup.",
            code=RESTORE_SNAPSHOT_GONE,
        ) from None


def is_same_source(one: str, other: str) -> bool:
    """Tell whether two names stand for one source. A kept copy may be named without its member."""
    if is_kept_name(one):
        return posixpath.basename(one) == posixpath.basename(other)
    return one == other


def is_other_than_backup(run: RepairRun) -> bool:
    """Tell whether the rebuild that this run has finished cannot have been from its backup."""
    has_made_it = any((run.backup or "").endswith(path) for _, path in run.report.kept)
    return has_made_it or run.report.has_finished_other_rebuild
