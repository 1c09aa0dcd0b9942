"""`applying.engine` carries out plans: what it does if the cluster has changed or a step fails, and
what it writes to the journal."""

from __future__ import annotations

import asyncio

import pytest

from etcdpilot.applying.engine import carry_out
from etcdpilot.console.changing.plan_output import ProgressPrinter
from etcdpilot.model.errors import ClusterFailed, EtcdpilotError, LockLost, Refused
from etcdpilot.model.plans.events import (
    Done,
    Event,
    Failed,
    PlanBecameStale,
    Planned,
    Started,
    Waiting,
)
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.state.locks import Progress
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.consumer_steps import PauseFailover, ResumeFailover
from etcdpilot.model.steps.member_steps import AddLearner, PromoteLearner, StartLearner
from etcdpilot.model.steps.steps import Step
from etcdpilot.planning.checks.proof import planned_steps
from tests.support.doubles.simulation import SimulatedExecutor

A_B_C = Membership.of(a=MemberState.VOTING, b=MemberState.VOTING, c=MemberState.VOTING)
JOINING = (AddLearner("d", ("https://d:2380",)), StartLearner("d"), PromoteLearner("d"))
PLAN = Plan("prod", A_B_C, tuple(planned_steps(JOINING, A_B_C)))


def play(plan: Plan, context: SimulatedExecutor) -> tuple[list[Event], Exception | None]:
    events: list[Event] = []

    async def run() -> None:
        async for event in carry_out(plan, context, show=events.append):
            events.append(event)

    try:
        asyncio.run(run())
    except ClusterFailed as error:
        return events, error
    return events, None


def test_every_step_reports_when_it_starts_waits_and_ends():
    context = SimulatedExecutor(A_B_C)
    events, _ = play(PLAN, context)
    assert [type(event) for event in events] == [Planned, *[Started, Waiting, Done] * 3]
    assert context.now.state_of("d") is MemberState.VOTING


def test_a_step_is_in_the_journal_before_it_starts_and_after_it_ends():
    context = SimulatedExecutor(A_B_C, cut_after=1)
    play(PLAN, context)
    assert [event for event, _ in context.notes] == ["started", "done", "started", "failed"]


def test_a_plan_is_not_started_if_the_cluster_has_changed():
    context = SimulatedExecutor(A_B_C)
    context.dies("c")
    events, error = play(PLAN, context)
    assert error is None and isinstance(events[-1], PlanBecameStale) and events[-1].number == 1
    assert context.taken == [] and context.notes[0][0] == "stale"


def test_a_plan_stops_if_the_cluster_changes_between_two_steps():
    class Restless(SimulatedExecutor):
        async def membership(self) -> Membership:
            if len(self.taken) == 1:
                self.dies("b")
            return await super().membership()

    context = Restless(A_B_C)
    events, _ = play(PLAN, context)
    assert isinstance(events[-1], PlanBecameStale) and events[-1].number == 2
    assert context.taken == [JOINING[0]]


def test_a_step_without_its_effect_gets_no_tick_and_the_plan_goes_on(capsys):
    class Crashing(SimulatedExecutor):
        async def execute(self, step, show_wait):
            await super().execute(step)
            return "d did not come up" if step == JOINING[1] else ""

    printer = ProgressPrinter()
    for event in play(PLAN, Crashing(A_B_C))[0]:
        printer.show(event)
    lines = capsys.readouterr().out.splitlines()
    assert [line[0] for line in lines] == ["✓", "✗", "✓"] and "did not come up" in lines[1]


def test_a_failed_step_is_reported_and_ends_the_run():
    context = SimulatedExecutor(A_B_C, cut_after=1)
    events, error = play(PLAN, context)
    assert isinstance(events[-1], Failed) and events[-1].number == 2
    assert isinstance(error, EtcdpilotError) and "connection was lost" in error.what
    assert len(context.taken) == 1


def test_after_a_failed_step_the_automatic_failover_is_resumed():
    steps = (PauseFailover(("patroni",)), *JOINING, ResumeFailover(("patroni",)))

    def breaks(step: Step) -> bool:
        if step == JOINING[1]:
            raise ClusterFailed("No answer.")
        return True

    context = SimulatedExecutor(A_B_C, before_step=breaks)
    events, error = play(Plan("prod", A_B_C, tuple(planned_steps(steps, A_B_C))), context)
    assert error is not None and isinstance(events[-1], Done) and events[-1].number == 5
    assert context.taken == [steps[0], steps[1], steps[-1]]


def test_the_automatic_failover_is_resumed_if_the_cluster_changes_between_two_steps():
    class Restless(SimulatedExecutor):
        async def membership(self) -> Membership:
            if len(self.taken) == 2:
                self.dies("b")
            return await super().membership()

    steps = (PauseFailover(("patroni",)), *JOINING, ResumeFailover(("patroni",)))
    context = Restless(A_B_C)
    events, _ = play(Plan("prod", A_B_C, tuple(planned_steps(steps, A_B_C))), context)
    assert isinstance(events[-1], PlanBecameStale) and events[-1].number == 3
    assert context.taken == [steps[0], steps[1], steps[-1]]


def test_the_automatic_failover_is_resumed_if_a_user_stops_the_command():
    def stop(done: int, steps: int) -> None:
        if (done, steps) == (2, 5):
            raise Refused("Stopped as requested.", code="REF-002")

    async def run() -> None:
        async for _ in carry_out(
            Plan("prod", A_B_C, tuple(planned_steps(steps, A_B_C))), context, stop
        ):
            pass

    steps = (PauseFailover(("patroni",)), *JOINING, ResumeFailover(("patroni",)))
    context = SimulatedExecutor(A_B_C)
    with pytest.raises(Refused, match="as requested"):
        asyncio.run(run())
    assert context.taken == [steps[0], steps[1], steps[-1]]


def test_a_command_that_has_lost_its_lock_does_not_resume_the_failover():
    """The command that has taken over the lock may need the failover to stay paused."""

    class Fenced(SimulatedExecutor):
        async def confirm_lock(self, progress: Progress, *, first_start: bool) -> None:
            if self.notes and self.notes[-1][0] == "failed":
                raise LockLost("Another command has taken over.")

    steps = (PauseFailover(("patroni",)), *JOINING, ResumeFailover(("patroni",)))
    context = Fenced(A_B_C, cut_after=2, response_lost=True)
    play(Plan("prod", A_B_C, tuple(planned_steps(steps, A_B_C))), context)
    assert context.taken == list(steps[:3])


@pytest.mark.parametrize(
    "response_lost", [False, True], ids=["lost before", "done and its answer lost"]
)
@pytest.mark.parametrize("cut", [0, 1, 2])
def test_a_step_whose_response_was_lost_is_not_repeated(cut: int, response_lost: bool):
    context = SimulatedExecutor(A_B_C, cut_after=cut, response_lost=response_lost)
    play(PLAN, context)
    assert len(context.taken) == cut + response_lost
    context.mend()
    rest = JOINING[len(context.taken) :]
    play(Plan("prod", context.now, tuple(planned_steps(rest, context.now))), context)
    assert context.taken == list(JOINING)
