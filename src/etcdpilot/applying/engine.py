"""Carries out a plan step by step, and checks the lock and the membership before each."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import suppress
from typing import Protocol

from etcdpilot.model.errors import EtcdpilotError, LockLost, StalePlanError
from etcdpilot.model.plans import events
from etcdpilot.model.plans.plans import Plan, PlannedStep
from etcdpilot.model.plans.run_records import out_of_service
from etcdpilot.model.state.locks import Progress
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import StartMembers, Step
from etcdpilot.observing.clock import Clock

ShowWaiting = Callable[[events.Waiting], None]


class Executor(Protocol):
    """Carries out single steps, on real hosts and a real cluster or on simulated ones."""

    @property
    def clock(self) -> Clock:
        """Return the clock that times the steps, which is a fake one in simulations."""

    async def membership(self) -> Membership:
        """Ask the cluster which members it has now, and in which state they are."""

    async def confirm_lock(self, progress: Progress, *, first_start: bool) -> None:
        """Raise LockLost unless this command still has the lock, and note its current step there.

        At a `first_start`, there are no members yet.
        """

    async def execute(self, step: Step, show_wait: Callable[[str], None]) -> str | None:
        """Carry out a step and wait for its effect.

        Raises HostFailed or ClusterFailed, or returns a problem that does not stop the plan.
        """

    def note(self, event: str, step: Step, why: str = "") -> None:
        """Write an event of a step to the journal: the intent before it, and the result after."""


async def carry_out(
    plan: Plan,
    executor: Executor,
    require_going_on: Callable[[int, int], None] | None = None,
    show: ShowWaiting = lambda event: None,
) -> AsyncGenerator[events.Event]:
    """Carry out the steps one by one. Stops if one fails, or if the cluster is not as it expects.
    Then only later steps that undo an earlier one are carried out.

    `require_going_on` is called after each step, with its number and that of all steps. It raises
    Refused if a user has asked to stop. Events between steps are yielded, and `show` gets those
    during a step.
    """
    yield events.Planned(len(plan.steps))
    for number, planned in enumerate(plan.steps, 1):
        not_voting = out_of_service(plan, planned)
        progress = Progress(number, len(plan.steps), planned.step.title, not_voting)
        observed = await observe_before_step(planned, progress, executor)
        is_expected = observed == planned.relies_on or came_up_meanwhile(planned, observed)
        if not (is_expected or is_locked_out(plan, number)):
            executor.note("stale", planned.step, f"relied on {planned.relies_on}, saw {observed}")
            async for event in undo(plan, number - 1, executor, show):
                yield event
            yield events.PlanBecameStale(number, planned.step, planned.relies_on, observed)
            return
        try:
            async for event in execute(number, planned.step, executor, show):
                yield event
            if require_going_on is not None:
                require_going_on(number, len(plan.steps))
        except EtcdpilotError:
            async for event in undo(plan, number, executor, show):
                yield event
            raise


async def undo(
    plan: Plan, tried: int, executor: Executor, show: ShowWaiting
) -> AsyncIterator[events.Event]:
    """After a failure, carry out the remaining steps that undo an earlier one (AFTER_FAILURE).

    The first `tried` steps are skipped, and if that is 0, there is nothing to undo. Errors only go
    to the journal, so that the user reads the first one.
    """
    if not tried:
        return
    for number, planned in enumerate(plan.steps[tried:], tried + 1):
        if Trait.AFTER_FAILURE in planned.step.traits:
            progress = Progress(number, len(plan.steps), planned.step.title)
            with suppress(EtcdpilotError):
                await executor.confirm_lock(progress, first_start=False)
                async for event in execute(number, planned.step, executor, show):
                    yield event


async def observe_before_step(
    planned: PlannedStep, progress: Progress, executor: Executor
) -> Membership:
    """Return the membership right before a step, and confirm the lock at the same time.

    For a step that needs no members, or only prepares a new cluster, nobody is asked, and the
    expected membership is returned. Raises LockLost if another command may have the lock.
    """
    first_start = not planned.relies_on.states
    confirming = asyncio.ensure_future(executor.confirm_lock(progress, first_start=first_start))
    try:
        if Trait.NEEDS_NO_MEMBERS in planned.step.traits or only_prepares(planned):
            return planned.relies_on
        return await executor.membership()
    finally:
        try:
            await confirming
        except LockLost as lost:
            executor.note("stopped", planned.step, lost.why)
            raise


def came_up_meanwhile(planned: PlannedStep, observed: Membership) -> bool:
    """Tell whether the members that this step starts are up already, and nothing else changed."""
    return isinstance(planned.step, StartMembers) and observed == planned.leaves


def is_locked_out(plan: Plan, number: int) -> bool:
    """Tell whether the step before this one has made the members unreachable for us on purpose."""
    return number > 1 and Trait.LOCKS_US_OUT in plan.steps[number - 2].step.traits


def only_prepares(planned: PlannedStep) -> bool:
    """Tell whether the step only prepares a new cluster: no member exists before or after it.

    Asking them is then needless, and would be slow if a firewall drops the packets.
    """
    return not planned.relies_on.states and not planned.leaves.states


async def execute(
    number: int, step: Step, executor: Executor, show: ShowWaiting
) -> AsyncIterator[events.Event]:
    """Carry out one step, and write its beginning and its result to the journal."""
    executor.note("started", step)
    began = executor.clock.monotonic()
    yield events.Started(number, step)
    try:
        problem = await executor.execute(
            step, lambda awaited: show(events.Waiting(number, step, awaited))
        )
    except EtcdpilotError as error:
        executor.note("failed", step, error.what)
        yield events.Failed(number, step, error.what, isinstance(error, StalePlanError))
        raise
    executor.note("done", step, problem or "")
    yield events.Done(number, step, executor.clock.monotonic() - began, problem or "")
