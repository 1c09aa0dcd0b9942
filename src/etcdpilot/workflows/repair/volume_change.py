"""Locks the volumes of members that somebody else runs, and hands their plans to the engine."""

from contextlib import AbstractContextManager
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.model.next_step import Repair
from etcdpilot.state.directory import LockedState, StateFolder, state_home
from etcdpilot.state.lock import locked
from etcdpilot.state.runs import recorded
from etcdpilot.workflows.change.interface import Change, Goal, Planner
from etcdpilot.workflows.change.plan_loop import Stage, plan_if_allowed, require_no_refusals
from etcdpilot.workflows.change.stages import run_external_stage
from etcdpilot.workflows.context.cluster_context import LockedContext
from etcdpilot.workflows.repair.interface import RepairRun
from etcdpilot.workflows.repair.rebuild import Rebuild


def volumes_locked(
    rebuild: Rebuild, home: Path | None, namespace: str = ""
) -> AbstractContextManager[LockedState]:
    host = min(each.place.host or "this machine" for each in rebuild.members.values())
    state = StateFolder((home or state_home()) / "hosts" / namespace / host)
    return locked(state, "repair", datetime.now(UTC))


async def follow(context: LockedContext, planner: Planner, run: RepairRun, repair: Repair) -> None:
    """A dry run only shows the plan."""
    change = run.as_repair(Change("repair", planner, goal=Goal.STOP), repair)
    dialog = run.dialog(saves=bool(context.connection.endpoints))
    if not run.dry_run:
        with recorded(context.state, change.title, context.clock.now) as record:
            await run_external_stage(Stage(context, change, dialog, record, shows_empty=False))
    elif not (plan := await plan_if_allowed(context, change)).changes_nothing:
        dialog.show_plan(plan)
        require_no_refusals(plan)
