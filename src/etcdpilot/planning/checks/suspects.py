"""Keeps a change with which etcd has ended away from the members that still work."""

from collections.abc import Iterator

from etcdpilot.model.code_names import CHANGE_FAILED_BEFORE
from etcdpilot.model.facts import DRIFT
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.state.rollout import CORRECT_OR_RETRY, TAKE_BACK
from etcdpilot.model.steps.steps import Step, changes_running_member


def suspect_refusals(inputs: PlanningInput, steps: tuple[Step, ...]) -> Iterator[Refusal]:
    """Refuse to give a working member a change with which etcd has crashed before.

    An interrupted rollback is not refused: then the first step finishes it, and stops.
    """
    rollout = inputs.recorded.rollout
    if rollout is None or rollout.current(inputs.wanted):
        return
    if rollout.is_suspect(inputs.wanted) and any(map(changes_running_member, steps)):
        what = "This change has failed before, so it is not applied to a working member."
        yield Refusal(what, rollout.failure, CORRECT_OR_RETRY, CHANGE_FAILED_BEFORE, ailment=DRIFT)


def suspect_restore_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse a restore whose members would all get a change with which etcd has crashed before."""
    rollout = inputs.recorded.rollout
    if rollout and rollout.is_suspect(inputs.wanted):
        what = "All restored members would get a change that has failed before."
        yield Refusal(what, rollout.failure, f"{TAKE_BACK} Then repeat this.", CHANGE_FAILED_BEFORE)
