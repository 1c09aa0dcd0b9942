"""Plans a rolling restart."""

from collections.abc import Iterator

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.state.observation import Observation
from etcdpilot.planning.checks.data import data_refusals
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.checks.last_runs import missing_release_refusals
from etcdpilot.planning.checks.ownership import unreachable_refusals
from etcdpilot.planning.commands.up import starting_steps
from etcdpilot.planning.converge.members import voting
from etcdpilot.planning.converge.services import files_when_restarted, restarts_alone


def restart_plan(inputs: PlanningInput, done: frozenset[str] = frozenset()) -> Plan:
    """Restart all running members that are not `done`, one at a time, the leader last.

    Stopped members start first, so that an interrupted restart is finished.
    """
    names = [name for name in voting(inputs.observed) if name in inputs.wanted.names - done]
    if unseen := tuple(unreachable_refusals(frozenset(names), inputs.observed)):
        return plan_of(inputs, refusals=unseen)
    reasons = dict.fromkeys(names, "it was requested")
    steps = (
        *starting_steps(inputs),
        *restarts_alone(inputs, reasons, files_when_restarted(inputs)),
    )
    refusals = (
        *missing_release_refusals(inputs),
        *learner_refusals(inputs.observed),
        *data_refusals(inputs, formed=True),
    )
    return plan_of(inputs, steps, refusals)


def learner_refusals(observed: Observation) -> Iterator[Refusal]:
    """A learner needs the others to copy their data, so they are not restarted meanwhile."""
    for name in sorted(observed.membership.learners):
        yield Refusal(
            f"{name} is joining the cluster and does not vote yet.",
            "It copies the data from the other members, so they are not restarted now.",
            Remedy("Let it finish first:", Command("apply")),
            "I23",
        )
