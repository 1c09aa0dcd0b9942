"""Locks the volumes of members that somebody else runs, and hands their rejoins to the engine."""

from collections.abc import Iterable, Mapping
from contextlib import AbstractContextManager
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.model.next_step import Repair
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.state.directory import LockedState, StateFolder, state_home
from etcdpilot.state.lock import locked
from etcdpilot.state.runs import recorded
from etcdpilot.workflows.change.interface import Change, Goal, Planner
from etcdpilot.workflows.change.plan_loop import Stage, plan_if_allowed, require_no_refusals
from etcdpilot.workflows.change.stages import run_external_stage
from etcdpilot.workflows.context.cluster_context import LockedContext
from etcdpilot.workflows.repair.interface import RepairRun


def volumes_locked(
    members: Mapping[str, MemberData], home: Path | None = None, namespace: str = ""
) -> AbstractContextManager[LockedState]:
    """Lock the state directory on this machine that stands for the data of these members."""
    return places_locked((member.place for member in members.values()), "repair", home, namespace)


def places_locked(
    places: Iterable[MemberLocation], doing: str, home: Path | None, namespace: str
) -> AbstractContextManager[LockedState]:
    """Lock the state directory on this machine that stands for these data directories.

    It is named after the alphabetically first of their hosts, so that all commands on them take the
    same lock.
    """
    host = min(each.host or "this machine" for each in places)
    return locked(state_of_host(host, home, namespace), doing, datetime.now(UTC))


def state_of_host(host: str, home: Path | None, namespace: str) -> StateFolder:
    """Return the state directory on this machine for repairs of the data on a host, or in a pod."""
    return StateFolder((home or state_home()) / "hosts" / namespace / (host or "this machine"))


async def follow(context: LockedContext, planner: Planner, run: RepairRun, repair: Repair) -> None:
    """Plan a repair with `planner`, ask, take its steps and journal them.

    A dry run only shows the plan.
    """
    change = run.as_repair(Change("repair", planner, goal=Goal.STOP), repair)
    dialog = run.dialog(saves=True)
    if run.dry_run:
        plan = await plan_if_allowed(context, change)
        if not plan.changes_nothing:
            dialog.show_plan(plan)
            require_no_refusals(plan)
        return
    with recorded(context.state, change.title, context.clock.now) as record:
        await run_external_stage(Stage(context, change, dialog, record, shows_empty=False))
