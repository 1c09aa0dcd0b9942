"""What etcdpilot does with a cluster right now, as the state directory tells."""

from datetime import datetime

from etcdpilot.model.plans.runs import RecordedRun
from etcdpilot.model.units import briefly
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.runs import runs


def activity(state: StateFolder, now: datetime) -> str:
    """Empty if it has never changed the cluster from here."""
    run = next(runs(state.root, 1), None)
    if not (run and run.running) and (holder := state.store.holder()):
        return holder.owner + (f", at {holder.progress}" if holder.progress else "")
    if run is None:
        return ""
    if run.running:
        return f"{run.command}{present_step(run)}, for {briefly(now - run.began)} ({run.by})"
    since = briefly(now - (run.ended or run.began))
    if run.interrupted:
        return f"{run.command} was interrupted {since} ago. To finish it, run it again."
    if run.error is not None:
        return f"{run.command} failed {since} ago: {run.error[0]}"
    return f"nothing now. Last: {run.command}, {since} ago ({run.by})"


def present_step(run: RecordedRun) -> str:
    plan = run.plans[-1] if run.plans else None
    if plan is None or not plan.progress:
        return ""
    number, steps = len(plan.progress), plan.outline.steps
    return f", step {number} of {len(steps)}: {steps[number - 1].title}"
