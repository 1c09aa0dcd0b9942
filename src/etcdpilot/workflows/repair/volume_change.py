"""Locks the volumes of members that somebody else runs, and hands their plans to the engine."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.hosts.cluster_hosts import hosts_of
from etcdpilot.model.next_step import Repair
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.spec.cluster import ClientAccess, RosterEntry
from etcdpilot.model.spec.external import external_cluster
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.state.observation import EtcdObservation, Observation
from etcdpilot.model.steps.volume_steps import ChangeVolumes
from etcdpilot.observing.recorded_state import remember_identity
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.state.directory import LockedState, StateFolder, state_home
from etcdpilot.state.lock import locked
from etcdpilot.state.records import Identity
from etcdpilot.state.runs import recorded
from etcdpilot.workflows.change.interface import Change, Goal, Planner
from etcdpilot.workflows.change.inventory import NOT_READ
from etcdpilot.workflows.change.plan_loop import Stage, plan_if_allowed, require_no_refusals
from etcdpilot.workflows.change.stages import run_external_stage
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext
from etcdpilot.workflows.repair.interface import RepairRun
from etcdpilot.workflows.repair.rebuild import Rebuild

NO_CLUSTER = external_cluster("etcd", ClientAccess(()), (RosterEntry("etcd", (), ()),))


def context_for_files(
    state: LockedState, take: Callable[[ChangeVolumes], Awaitable[None]]
) -> ClusterContext:
    """Return a context without endpoints, for steps that change only files.

    `take` carries them out.
    """
    context = ClusterContext(NO_CLUSTER, state, hosts_of(NO_CLUSTER), ClusterConnection({}, None))
    context.external_identity = Identity(NO_CLUSTER.name, "", "", (), formed=True)
    context.change_volumes = take
    return context


def plan_for_files(context: ClusterContext, steps: Sequence[ChangeVolumes]) -> Plan:
    """Make a checked plan of steps that change only files, without observing any member."""
    unasked = Observation((), EtcdObservation(NOT_READ, ()), Membership())
    recorded, now = remember_identity(context.identity), context.clock.now()
    return plan_of(PlanningInput(NO_CLUSTER, unasked, recorded, now, {}), steps)


def volumes_locked(
    rebuild: Rebuild, home: Path | None, namespace: str = ""
) -> AbstractContextManager[LockedState]:
    """Lock the state directory on this machine that stands for the members of this rebuild."""
    return places_locked(
        (member.place for member in rebuild.members.values()), "repair", home, namespace
    )


def places_locked(
    places: Iterable[MemberLocation], doing: str, home: Path | None, namespace: str
) -> AbstractContextManager[LockedState]:
    """Lock the state directory on this machine that stands for these data directories.

    It is named after the alphabetically first of their hosts, so that all commands on them take the
    same lock.
    """
    host = min(each.host or "this machine" for each in places)
    state = StateFolder((home or state_home()) / "hosts" / namespace / host)
    return locked(state, doing, datetime.now(UTC))


async def follow(context: LockedContext, planner: Planner, run: RepairRun, repair: Repair) -> None:
    """Plan a repair with `planner`, ask, take its steps and journal them.

    A dry run only shows the plan.
    """
    change = run.as_repair(Change("repair", planner, goal=Goal.STOP), repair)
    dialog = run.dialog(saves=bool(context.connection.endpoints))
    if run.dry_run:
        plan = await plan_if_allowed(context, change)
        if not plan.changes_nothing:
            dialog.show_plan(plan)
            require_no_refusals(plan)
        return
    with recorded(context.state, change.title, context.clock.now) as record:
        await run_external_stage(Stage(context, change, dialog, record, shows_empty=False))
