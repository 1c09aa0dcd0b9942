"""Plans that are made and approved in the dashboard."""

from __future__ import annotations

import asyncio
import re
import time
from copy import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, cast
from unittest.mock import Mock

import pytest

from etcdpilot.console.selecting.endpoint_selection import ClusterOptions
from etcdpilot.features.dashboard import page_plans
from etcdpilot.features.dashboard.actions import DashboardAction
from etcdpilot.features.dashboard.clusters import WatchedCluster
from etcdpilot.features.dashboard.happenings import run_happening
from etcdpilot.features.dashboard.news import News
from etcdpilot.features.dashboard.page_plans import Approving, PlanForAction, Planner, digest
from etcdpilot.features.dashboard.pages.plans_page import approval, run_page
from etcdpilot.model.errors import HostFailed, Refused
from etcdpilot.model.plans.events import Done, Started
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.plans.run_records import outline
from etcdpilot.model.selection import Selection
from etcdpilot.model.state.member_state import Standing
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.state.rotation import Rotation, RotationPhase
from etcdpilot.model.steps.steps import RestartMember
from etcdpilot.planning.checks.proof import planned_steps
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.rotation_authorities import note_rotation
from etcdpilot.state.runs import RunRecord, runs
from etcdpilot.workflows.context.cluster_context import ClusterContext
from tests.support.doubles.scenario import Scenario
from tests.support.states import writing
from tests.unit.features.dashboard.sample_dashboard import Browser

STEP = RestartMember("etcd-1", "it was requested")
WELL = Membership.from_states(dict.fromkeys(("etcd-0", "etcd-1", "etcd-2"), MemberState.VOTING))
PLAN = Plan("prod", WELL, tuple(planned_steps([STEP], WELL)))
NOW = datetime(2026, 3, 1, 12, 0, tzinfo=UTC)
RESTART = DashboardAction("restart", "etcd-1")


@pytest.fixture
def cluster(tmp_path: Path) -> WatchedCluster:
    def choose() -> Any:
        raise HostFailed("prod", "This test has no cluster.")

    found = WatchedCluster(
        "prod", choose, ClusterOptions(), Selection("prod.yaml"), News(), name="prod"
    )
    found.root = tmp_path / "state"
    StateFolder(found.root).store.make()
    return found


def record_run(cluster: WatchedCluster, command: str, began: datetime) -> RunRecord:
    assert cluster.root is not None
    record = RunRecord(StateFolder(cluster.root), command, lambda: began)
    record.begin(PLAN)
    return record


def test_a_plan_removes_a_voter_only_if_the_user_has_chosen_this_member() -> None:
    """Its line may be missing in the cluster file by mistake."""
    scenario = Scenario()
    scenario.say("apply")
    scenario.say("file a b")
    plan, context = scenario.cluster.plan(), cast(ClusterContext, None)
    with pytest.raises(Refused, match="c would leave the cluster"):
        asyncio.run(Approving(digest(plan)).ask(context, plan))
    removes = DashboardAction("remove", "c").removes
    asyncio.run(Approving(digest(plan), removes).ask(context, plan))


async def test_an_approved_plan_that_fails_before_its_first_step_shows_the_error(
    cluster: WatchedCluster,
) -> None:
    planner = Planner(cluster)
    proposal = planner.proposals[RESTART] = PlanForAction(RESTART, outline(PLAN), digest(PLAN))
    proposal.made = time.monotonic() - 60
    assert await planner.approve(RESTART, digest(PLAN)) is None
    shown = planner.propose(RESTART, fresh=True)
    assert shown is proposal and shown.is_ready
    assert "This test has no cluster." in str(shown.error)


async def test_a_plan_that_took_long_is_shown_before_another_is_made(
    cluster: WatchedCluster,
) -> None:
    planner = Planner(cluster)
    proposal = planner.propose(RESTART)
    proposal.made -= 60
    await proposal.making
    assert planner.propose(RESTART, fresh=True) is proposal


async def test_a_second_approval_leads_to_the_run_of_the_first_one(
    cluster: WatchedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    may_begin, may_end = asyncio.Event(), asyncio.Event()

    async def carry_out(_chosen: object, _change: object, dialog: Approving) -> None:
        await may_begin.wait()
        record_run(cluster, "restart", NOW)
        dialog.show_event(Started(1, STEP))
        await may_end.wait()

    monkeypatch.setattr(page_plans, "execute", carry_out)
    monkeypatch.setattr(cluster, "choose", Mock)
    record_run(cluster, "pki renew", NOW - timedelta(days=1)).end(None)
    browser = Browser(cluster, tmp_path, changes=True)
    planner = browser.dashboard.planners["prod"]
    first = asyncio.create_task(planner.approve(RESTART, digest(PLAN)))
    await asyncio.sleep(0)
    assert await planner.approve(RESTART, digest(PLAN)) is None
    may_begin.set()
    run = await first
    page = await browser.get(f"/c/prod/plan?{RESTART.query}", **{"x-parts": "yes"})
    assert run is not None and f'"goto":"/c/prod/plans/{run}"' in page.text
    may_end.set()
    await planner.stop()


@pytest.mark.parametrize(
    ("phase", "question"),
    [
        (RotationPhase.TRUSTING, "Do all clients have the new ca.crt?"),
        (RotationPhase.ISSUING, "Do all clients use their new certificates?"),
    ],
)
def test_before_the_next_phase_of_a_rotation_the_page_asks_about_programs(
    cluster: WatchedCluster, phase: RotationPhase, question: str
) -> None:
    assert cluster.root is not None
    proposal = PlanForAction(
        DashboardAction("rotate-ca", phase="done"), outline(PLAN), digest(PLAN)
    )
    assert question not in approval(cluster, proposal, outline(PLAN))
    note_rotation(writing(cluster.root), Rotation(phase, ("1", "2")))
    assert question in approval(cluster, proposal, outline(PLAN))


def test_the_command_on_the_page_of_a_change_is_for_the_same_cluster(
    cluster: WatchedCluster,
) -> None:
    assert cluster.root is not None
    record_run(cluster, "restart", NOW).end(None)
    (recorded,) = runs(cluster.root)
    page = run_page(cluster, Planner(cluster), recorded.id, changes=False)
    assert page.command.line(cluster.selection) == "etcdpilot restart -f prod.yaml"


def test_the_plans_of_one_change_are_one_list_in_the_order_of_their_steps(
    cluster: WatchedCluster,
) -> None:
    assert cluster.root is not None
    steps = [RestartMember(f"etcd-{number}", "it was requested") for number in (2, 0, 1)]
    record = RunRecord(StateFolder(cluster.root), "restart", lambda: NOW)
    for planned, done in ((steps, 1), (steps[1:2], 1), (steps[2:], 1)):
        record.begin(Plan("prod", WELL, tuple(planned_steps(planned, WELL))))
        record.note(Done(done, planned[0], 1.0))
    record.end(None)
    (recorded,) = runs(cluster.root)
    shown = dict(run_page(cluster, Planner(cluster), recorded.id, changes=False).parts)["steps"]
    assert re.findall(r"<strong>restart (etcd-\d)", shown) == ["etcd-2", "etcd-0", "etcd-1"]
    assert shown.count("<ol") == shown.count("Before: ") == shown.count("planned again") == 1


def test_a_recorded_plan_counts_a_survivor_and_its_event_says_what_it_changes(cluster):
    lost = Membership.from_states(dict.fromkeys(WELL.names, MemberState.DOWN))
    lost = replace(lost, standings=(("etcd-0", Standing.NO_LEADER),))
    record = RunRecord(StateFolder(cluster.root), "apply", lambda: NOW)
    record.begin(replace(PLAN, start=lost))
    (run,) = cluster.runs()
    assert run.plans[0].outline.start.counted == "1 of 3 voters up but leaderless"
    assert run_happening(run, cluster).what == "Running: apply"
    record.end(None)
    upgrade = replace(cluster.runs()[0], command="upgrade 3.6.16")
    assert run_happening(upgrade, cluster).what == "Upgraded to 3.6.16"


@pytest.mark.parametrize(("before", "deed"), [("3.6.9", "Upgraded"), ("3.6.18", "Downgraded")])
def test_the_event_of_another_patch_release_has_its_direction(cluster, before, deed):
    restart = RestartMember("etcd-0", f"it runs etcd {before}, not 3.6.16")
    record = RunRecord(StateFolder(cluster.root), "upgrade 3.6.16", lambda: NOW)
    record.begin(replace(PLAN, steps=(replace(PLAN.steps[0], step=restart),)))
    record.end(None)
    assert run_happening(cluster.runs()[0], cluster).what == f"{deed} to 3.6.16"
