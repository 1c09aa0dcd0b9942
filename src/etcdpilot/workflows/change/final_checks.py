"""Checks after the last step that the cluster is healthy, and that it matches its file."""

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed, LeftUnhealthy, StalePlanError
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.status import Status
from etcdpilot.model.sentences import listed
from etcdpilot.planning.commands.apply import unfinished
from etcdpilot.planning.commands.final_verdict import verdict
from etcdpilot.workflows.change.change_interface import ChangeOutcome, Goal, Stage
from etcdpilot.workflows.change.first_answers import status_of_cluster
from etcdpilot.workflows.change.plan_loop import require_no_refusals

SETTLING_SECONDS = 10.0  # for an election, or a busy member, right after the last step


async def final_status(stage: Stage, last: Plan, *, needs_more: bool = False) -> Status | None:
    """Return the cluster's status at the end of a stage, and judge its health if steps were taken.

    Returns None after a stop, and if a command that ignores the cluster file had nothing to do.
    """
    goal = stage.change.goal
    if stage.context.done and goal is not Goal.STOP:
        return await judge_health(stage, last, needs_more=needs_more)
    if goal is Goal.MATCH_FILE:
        return await status_of_cluster(stage.context)
    return None


async def judge_health(stage: Stage, last: Plan, *, needs_more: bool) -> Status:
    """Wait until the cluster is as healthy as the `last` plan expects, and return its status.

    Raises ClusterFailed if it stays worse, so that no further change follows. Any other problem
    goes to `dialog.conclude`. So does this one if the cluster `needs_more` steps, because
    `require_complete` explains that better.
    """
    context = stage.context
    deadline = context.clock.monotonic() + SETTLING_SECONDS
    while True:
        status = await status_of_cluster(context)
        unhealthy = verdict(status, last, context.done)
        if unhealthy is None and stage.change.shortfall is not None:
            unhealthy = await stage.change.shortfall(context)
        if unhealthy is None or isinstance(unhealthy, LeftUnhealthy) or needs_more:
            stage.dialog.conclude(unhealthy)
            return status
        if context.clock.monotonic() > deadline:
            raise unhealthy
        await context.clock.sleep(0.2)


def require_complete(outcome: ChangeOutcome) -> None:
    """Raise an error unless the cluster matches its file.

    If members do not vote, and were not stopped on purpose, it is the Refused of the remaining
    plan, or without one, HostFailed. It is StalePlanError if more steps have become necessary.
    """
    stopped = outcome.status.stopped if outcome.status else ()
    not_voting = unfinished(outcome.wanted, outcome.last)
    down = tuple(name for name in not_voting if name not in stopped)
    if down:
        if outcome.remaining is not None:
            require_no_refusals(outcome.remaining)  # such as a member that has lost its data
        verb = "does" if len(down) == 1 else "do"
        what = f"{listed(down)} {verb} not answer, and the {outcome.wanted.abilities.machine} cannot be reached."
        why = "Everything else matches the cluster file."
        raise HostFailed(down[0], what, why=why, remedy=USE_REPAIR)
    if outcome.remaining is not None and outcome.remaining.steps:
        raise StalePlanError(
            "All agreed steps are done, but the cluster has changed meanwhile and needs more steps.",
            remedy=Remedy("To review and apply them:", Command("apply")),
        )
