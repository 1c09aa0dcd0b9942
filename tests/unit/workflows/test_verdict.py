"""How the state after a change is judged."""

from __future__ import annotations

from copy import replace

import pytest

from etcdpilot.model.errors import ClusterFailed, LeftUnhealthy
from etcdpilot.model.plans.events import Done
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.steps.member_steps import AddLearner
from etcdpilot.planning.commands.final_verdict import verdict
from etcdpilot.workflows.change import final_checks, operations
from etcdpilot.workflows.change.change_interface import Change, Goal
from etcdpilot.workflows.change.execute import execute
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_file import read_file
from tests.unit.workflows.sample_changes import (
    ONE_DOWN,
    STEP,
    WELL,
    Agreeing,
    file,
    plan_of,
    planned,
    status_with,
)

__all__ = ["file"]


def test_a_problem_that_the_plan_expected_has_the_exit_code_of_status():
    assert verdict(status_with(WELL), plan_of(ONE_DOWN, STEP), [STEP]) is None
    down = verdict(status_with(ONE_DOWN), plan_of(ONE_DOWN, STEP), [STEP])
    full = replace(status_with(WELL), alarms=("NOSPACE of etcd-0",))
    alarm = verdict(full, plan_of(WELL, STEP), [STEP])
    assert (down.exit_code, alarm.exit_code) == (1, 1)
    assert "etcd-2" in down.why and "NOSPACE" in alarm.why


def test_a_new_problem_is_a_failure_also_beside_an_old_one():
    worse = ONE_DOWN.with_state("etcd-1", MemberState.DOWN)
    assert verdict(status_with(worse), plan_of(ONE_DOWN, STEP), [STEP]).exit_code == 6
    without_leader = replace(status_with(WELL), leader=None)
    assert verdict(without_leader, plan_of(WELL, STEP), [STEP]).exit_code == 6


def test_only_the_learner_that_this_change_added_may_wait_for_its_start():
    waiting = WELL.with_state("new", MemberState.ADDED)
    added = AddLearner("new", ("https://127.0.0.1:2386",))
    assert verdict(status_with(waiting), plan_of(waiting, STEP), [added]) is None
    assert isinstance(verdict(status_with(waiting), plan_of(waiting, STEP), [STEP]), LeftUnhealthy)


@pytest.mark.parametrize("goal", [Goal.MATCH_FILE, Goal.KEEP_HEALTHY])
@pytest.mark.parametrize("recovers", [True, False])
async def test_a_change_fails_if_a_member_stays_down_after_its_last_step(
    file, goal, recovers, monkeypatch
):
    looks = [ONE_DOWN]

    async def applied(site, agreed, *_, **__):
        yield Done(1, STEP, 0.0)

    async def nothing_left(site):
        return plan_of(WELL)

    async def status(site):
        return status_with(looks.pop() if looks else WELL if recovers else ONE_DOWN)

    monkeypatch.setattr(operations, "apply", applied)
    monkeypatch.setattr(operations, "plan", nothing_left)
    monkeypatch.setattr(final_checks, "status_of_cluster", status)
    monkeypatch.setattr(final_checks, "SETTLING_SECONDS", 60 if recovers else 0)
    change = Change("apply", plan=planned, goal=goal)
    running = execute(Cluster(file, read_file(file)[0], file.parent / "state"), change, Agreeing())
    if recovers:
        assert (await running).status.healthy
    else:
        with pytest.raises(ClusterFailed, match="not healthy after the change"):
            await running
