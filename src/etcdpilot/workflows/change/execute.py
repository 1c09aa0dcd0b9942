"""Changes a cluster. Every command that does so goes through this module.

`execute` takes the locks, and reads the cluster file. It leaves out the pending edits that are not
the purpose of the change (`pending_edits.py`), and makes its own in memory (`edited_file.py`). A
stage (`stages.py`) then plans, asks, writes the file and carries out the steps. It plans again if
the cluster changed in the meantime (`plan_loop.py`), and judges the result (`final_checks.py`).
Until the user has agreed, the cluster file, the state directory and the hosts stay as they were.

A change may have further stages (`Change.then`). Each is planned from a new observation,
and all of them run under the same lock.
"""

from collections.abc import Callable
from contextlib import AsyncExitStack
from copy import replace

from etcdpilot.model.plans.plans import Plan
from etcdpilot.observing.clock import SystemClock
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.lock import locked
from etcdpilot.state.runs import recorded
from etcdpilot.workflows.change.change_interface import (
    Change,
    ChangeOutcome,
    Dialog,
    Goal,
    NeedsEdit,
    Stage,
)
from etcdpilot.workflows.change.cluster_lock import hosts_locked
from etcdpilot.workflows.change.edited_file import EditedFile, read_and_edit
from etcdpilot.workflows.change.final_checks import require_complete
from etcdpilot.workflows.change.lost_hosts import still_lost
from etcdpilot.workflows.change.other_identity import outdated_before_errors, require_known_identity
from etcdpilot.workflows.change.outdated_copies import if_current, outdated_first
from etcdpilot.workflows.change.plan_loop import (
    plan_if_allowed,
    require_as_saved,
    require_no_refusals,
)
from etcdpilot.workflows.change.stages import run_external_stage, run_stage
from etcdpilot.workflows.context import cluster_context
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import LockedContext
from etcdpilot.workflows.context.dry_run import IS_DRY_RUN, DryRunEnded


async def execute(
    cluster: Cluster,
    change: Change,
    dialog: Dialog,
    show_outcome: Callable[[ChangeOutcome], None] = lambda outcome: None,
) -> ChangeOutcome:
    """Lock the cluster, then plan and apply each stage of a change. Return the last outcome.

    The cluster file is read again under the lock. `show_outcome` is called after each stage.

    Raises Refused if another controller is at work, if the plan is not safe, or if the user
    declines; StalePlanError if the cluster or its file keep changing; HostFailed and ClusterFailed
    if a step fails, or the cluster is worse off than planned. Running it again continues.
    """
    if IS_DRY_RUN.get():
        plan = await preview(cluster, change)
        require_as_saved(plan, change.expected)
        later = "This is the first stage. Any further ones are planned when it is done."
        raise DryRunEnded(later if change.then else "", plan)
    if not cluster.owns_configuration:
        return await execute_through_etcd(cluster, change, dialog)
    path, root, clock = cluster.file, cluster.state, SystemClock()
    async with AsyncExitStack() as exit_stack:
        state = exit_stack.enter_context(locked(StateFolder(root), change.title, clock.now()))
        record = exit_stack.enter_context(recorded(state, change.title, clock.now))
        file = await read_and_edit(path, state, change)
        context = await open_and_lock(exit_stack, file, state, change)
        steps_done = 0
        while True:
            # "Nothing to do" is only said if it is true of all stages.
            shows_empty = change.then is None and not steps_done
            stage = Stage(context, file.limiting(change), dialog, record, shows_empty)
            try:
                outcome = await run_stage(stage, file)
            except NeedsEdit as needed:
                change = needed.amend(change)
                file = await read_and_edit(path, state, change)
                context = await reopen(exit_stack, file, stage.context)
                stage = replace(stage, context=context, change=file.limiting(change))
                outcome = await run_stage(stage, file)
            show_outcome(outcome)
            steps_done += outcome.steps

            next_change = await change_after(stage, outcome)
            if next_change is None:
                if not steps_done and not shows_empty:
                    dialog.show_plan(outcome.last)
                if change.report is not None:
                    await change.report(stage.context)
                return outcome
            change = replace(
                next_change,
                limit=change.limit,
                repair_id=change.repair_id,
                basis=change.basis and file.text,
            )
            file = await read_and_edit(path, state, change)
            context = await reopen(exit_stack, file, stage.context)


async def open_and_lock(
    exit_stack: AsyncExitStack, file: EditedFile, state: LockedState, change: Change
) -> LockedContext:
    """Connect to the cluster and lock its hosts, until `exit_stack` is closed."""
    cluster = cluster_context.open_cluster(file.wanted, state, file.warnings)
    context = await exit_stack.enter_async_context(cluster)
    await exit_stack.enter_async_context(outdated_before_errors(context))
    lost = change.lost.union(await still_lost(context, change.lost))
    async with outdated_first(file.wanted_before, file.users_file, state, change.waived, context):
        lock = hosts_locked(context, state, without=lost)
        return await exit_stack.enter_async_context(lock)


async def reopen(
    exit_stack: AsyncExitStack, file: EditedFile, context: LockedContext
) -> LockedContext:
    """Open the cluster as the file of the next stage describes it, and keep the lock."""
    cluster = cluster_context.open_again(context, file.wanted, file.warnings)
    return await exit_stack.enter_async_context(cluster)


async def change_after(stage: Stage, outcome: ChangeOutcome) -> Change | None:
    """Return the change of the next stage, or None if this one was the last.

    It comes from `Change.then`, or without that, from a CA change that needs another round. Before
    `then`, a stage that is to match the cluster file must be complete, or an error is raised.
    """
    if stage.change.then is None:
        return await next_stage_of_ca_change(stage, outcome)
    if stage.change.goal is Goal.MATCH_FILE:
        require_complete(outcome)
    return await stage.change.then(stage.context, outcome)


async def next_stage_of_ca_change(stage: Stage, outcome: ChangeOutcome) -> Change | None:
    """Return another `apply` if more certificates from `tls.secrets` can be rolled out now.

    A new CA in the user's Secrets takes several rounds, because the members must trust it before
    they get its certificates. Returns None for other commands, saved plans and stages without
    steps.
    """
    change, context = stage.change, stage.context
    provided_files = context.wanted.tls.issuer.provided_files
    if change.command != "apply" or change.expected or not (outcome.steps and provided_files):
        return None
    from etcdpilot.workflows.context.named_secrets import copy_certificates

    has_more = await copy_certificates(context.wanted, context.state)
    again = Change("apply", plan=change.plan, waived=change.waived, applies=change.applies)
    return again if has_more else None


async def execute_through_etcd(cluster: Cluster, change: Change, dialog: Dialog) -> ChangeOutcome:
    """Make a change that edits no file. It connects first, because the ID names the state."""
    assert change.then is None
    async with cluster.open() as opened:
        with (
            locked(opened.state, change.title, opened.clock.now()) as state,
            recorded(state, change.title, opened.clock.now) as record,
        ):
            async with hosts_locked(opened, state) as context:
                return await run_external_stage(Stage(context, change, dialog, record))


async def preview(cluster: Cluster, change: Change, dialog: Dialog | None = None) -> Plan:
    """Return the plan that `execute` would show first, without locking or writing anything.

    With a `dialog`, raise Refused unless the plan is safe, and the user agrees to it.
    """
    if not cluster.owns_configuration:
        async with cluster.open() as context:
            return await plan_if_allowed(context, change)
    try:
        return await first_plan(cluster, change, dialog)
    except NeedsEdit as needed:
        return await first_plan(cluster, needed.amend(change), dialog)


async def first_plan(cluster: Cluster, change: Change, dialog: Dialog | None) -> Plan:
    """Read the cluster file and plan a change once, without a lock. A `dialog` is asked."""
    state = StateFolder(cluster.state)
    file = await read_and_edit(cluster.file, state, change)
    edited = cluster_context.open_cluster(file.wanted, state, file.warnings)
    async with edited as context, outdated_before_errors(context):
        await still_lost(context, change.lost)
        context = change.on_its_terms(context)
        planning = plan_if_allowed(context, file.limiting(change))
        plan, newest = await if_current(context, planning, file.users_file)
        context = context.for_plan(plan)
        await require_known_identity(context)
        plan = await change.with_retention(context, plan, newest)
        if dialog is not None:
            dialog.show_plan(plan)
            require_no_refusals(plan)
            await dialog.ask(context, plan)
        return plan
