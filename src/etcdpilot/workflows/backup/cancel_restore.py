"""Cancels an interrupted restore or recovery, and starts the old members with their data."""

from pathlib import Path

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, Refused
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.state.membership import Quorum
from etcdpilot.model.state.restore_record import Restore
from etcdpilot.model.state.unfinished_operations import OperationKind
from etcdpilot.observing.state_reading import remember
from etcdpilot.planning.commands.cancel_restore_plan import cancel_plan
from etcdpilot.planning.commands.recover_quorum import members_with_data
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.restores import forget_preparation, forget_restore, in_preparation
from etcdpilot.workflows.backup import restore_plans
from etcdpilot.workflows.change import operations, planning_input
from etcdpilot.workflows.change.change_interface import Change, ChangeOutcome, Goal
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext

COMMAND = "restore --cancel"


def cancelling(root: Path) -> Change:
    """Return the change. The restore stays on record until its end, so it can be repeated."""
    restore = cancellable(StateFolder(root))
    lost = frozenset(restore.lost if restore else ())
    return Change(COMMAND, plan, lost=lost, record=record, goal=Goal.STOP, then=start_old_members)


def cancellable(state: StateFolder) -> Restore | None:
    """Return the restore that is on record, or else one that was killed while it unpacked."""
    operation = state.operation(OperationKind.RESTORE)
    return operation.restore if operation else in_preparation(state)


def interrupted(state: StateFolder) -> Restore:
    restore = cancellable(state)
    if restore is None:
        remedy = Remedy(
            "To undo a complete one, restore the copy that it has kept. To see those:",
            Command("backup list"),
        )
        raise Refused("There is no interrupted restore to cancel.", remedy=remedy, code="REF-011")
    return restore


async def plan(context: ClusterContext) -> Plan:
    restore = interrupted(context.state)
    recorded = planning_input.with_provided(context, remember(context.state, context.identity))
    return cancel_plan(await restore_plans.observe(context, recorded), restore)


def record(context: LockedContext) -> None:
    """Let the steps see the cancelled restore, and no other that was killed while it unpacked."""
    if context.state.operation(OperationKind.RESTORE):
        forget_preparation(context.state)


async def start_old_members(context: LockedContext, outcome: ChangeOutcome) -> Change | None:
    """Return the stage that starts them. Raises ClusterFailed if they are too few for a quorum."""
    if not context.identity.formed:
        return await finish(context, outcome)
    inputs = await restore_plans.observe_cluster(context)
    members = inputs.observed.membership
    holders = members.voters.intersection(members_with_data(inputs, inputs.recorded.cluster_id))
    if members.quorum.holds or Quorum(len(members.voters), len(holders)).holds:
        return Change(COMMAND, operations.start, goal=Goal.KEEP_HEALTHY, then=finish)
    forget_restore(context.state)
    raise ClusterFailed(
        "The restore is cancelled, and the old cluster has no quorum.",
        why=f"Voters that can be reached and have data: {len(holders)} of {len(members.voters)}.",
        remedy=USE_REPAIR,
    )


async def finish(context: LockedContext, outcome: ChangeOutcome) -> Change | None:
    forget_restore(context.state)
    return None
