"""Records of runs: what other commands see of a change while it runs, and after it was
interrupted."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path

import pytest

from etcdpilot.model.errors import HostFailed, Refused
from etcdpilot.model.plans.events import Done, Failed, Planned, Started, Waiting
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.state.membership import Membership, MemberState, Quorum
from etcdpilot.model.steps.steps import RestartMember
from etcdpilot.planning.checks.proof import planned_steps
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.runs import FOLDER, RunRecord, read_run, recorded, request_stop, runs
from tests.support.doubles.clock import ManualClock

WELL = Membership.from_states(dict.fromkeys(("a", "b", "c"), MemberState.VOTING))
STEPS = tuple(RestartMember(name, "it was requested") for name in ("a", "b"))
PLAN = Plan("prod", WELL, tuple(planned_steps(STEPS, WELL)))


def now() -> datetime:
    return datetime(2026, 1, 31, 14, 5, tzinfo=UTC)


@pytest.fixture
def state(tmp_path: Path) -> StateFolder:
    found = StateFolder(tmp_path / "state")
    found.store.make()
    return found


def test_the_record_of_a_run_shows_steps_quorum_and_current_wait(state: StateFolder) -> None:
    with recorded(state, "restart", now) as record:
        record.begin(PLAN)
        for event in (Planned(2), Started(1, STEPS[0]), Waiting(1, STEPS[0], "a to answer")):
            record.note(event)
        (run,) = runs(state.root)
        assert run.running and run.command == "restart"
        (plan,) = run.plans
        assert [each.waits_for for each in plan.progress] == ["a to answer"]
        assert plan.outline.steps[0].during == Quorum(3, 2)
        assert plan.outline.steps[0].after == Quorum(3, 3)
        record.note(Done(1, STEPS[0], 1.5))
    (run,) = runs(state.root)
    assert run.succeeded and not run.running
    assert [each.state for each in run.plans[0].progress] == ["done"]


def test_runs_of_the_same_second_are_listed_in_their_order(state: StateFolder) -> None:
    clock = ManualClock()
    commands = [str(number) for number in range(20)]
    for command in commands:
        with recorded(state, command, clock.now) as record:
            record.begin(PLAN)
        clock.passed += 0.01
    assert [run.command for run in runs(state.root)] == commands[::-1]


def test_an_interrupted_run_is_shown_as_interrupted(state: StateFolder) -> None:
    record = RunRecord(state, "restart", now)
    record.begin(PLAN)
    record.note(Started(1, STEPS[0]))
    record.end(KeyboardInterrupt())
    (run,) = runs(state.root)
    assert run.interrupted and not run.succeeded


def test_the_error_that_ended_a_run_is_recorded(state: StateFolder) -> None:
    with pytest.raises(HostFailed), recorded(state, "restart", now) as record:
        record.begin(PLAN)
        record.note(Started(1, STEPS[0]))
        record.note(Failed(1, STEPS[0], ""))
        raise HostFailed("a", "a does not answer.", why="It is off.", remedy="Start it.")
    (run,) = runs(state.root)
    assert run.error == ("a does not answer.", "It is off.", "Start it.")


def test_a_run_that_is_asked_to_stop_ends_after_the_current_step(state: StateFolder) -> None:
    with pytest.raises(Refused, match="after step 1 of 2"), recorded(state, "r", now) as record:
        record.begin(PLAN)
        record.require_going_on(1, 2)
        (run,) = runs(state.root)
        assert request_stop(state.root, run.id)
        record.require_going_on(2, 2)
        record.require_going_on(1, 2)
    assert not request_stop(state.root, run.id)


def test_a_change_continues_if_its_record_cannot_be_written(state: StateFolder) -> None:
    (state.root / FOLDER).write_text("a file where the folder should be")
    with recorded(state, "restart", now) as record:
        record.begin(PLAN)
        record.note(Started(1, STEPS[0]))
        record.require_going_on(1, 2)
    assert not list(runs(state.root))


def test_a_run_without_steps_leaves_no_record(state: StateFolder) -> None:
    with recorded(state, "restart", now):
        pass
    assert not (state.root / FOLDER).exists()


@pytest.mark.parametrize("name", ["../identity", "20260131T140500Z-00000000", ""])
def test_invalid_run_names_are_not_read(state: StateFolder, name: str) -> None:
    assert read_run(state.root, name) is None
