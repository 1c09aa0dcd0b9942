"""Plans a rolling restart."""

from collections.abc import Iterator

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.spec.files import Files
from etcdpilot.model.state.observation import Observation
from etcdpilot.planning.checks.adopted import is_as_found
from etcdpilot.planning.checks.data import data_refusals
from etcdpilot.planning.checks.files import all_changes
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.checks.last_runs import missing_release_refusals, running_releases
from etcdpilot.planning.checks.ownership import unreachable_refusals
from etcdpilot.planning.commands.up import starting_steps
from etcdpilot.planning.converge.members import voting
from etcdpilot.planning.converge.services import restarts_alone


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


def files_when_restarted(inputs: PlanningInput) -> Files:
    """The files of members that were adopted and get those of etcdpilot at their next restart. If
    the cluster file names another release, they wait for `apply`, which has checks for that."""
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    running = running_releases(inputs.observed)
    found = {
        name: inputs.files[name]
        for name in wanted.names
        if name in hosts
        and is_as_found(wanted, hosts[name])
        and running.get(name) == wanted.version
    }
    return all_changes(inputs, found)


def learner_refusals(observed: Observation) -> Iterator[Refusal]:
    """A learner needs the others to copy their data, so they are not restarted meanwhile."""
    for name in sorted(observed.membership.learners):
        yield Refusal(
            f"{name} is joining the cluster and does not vote yet.",
            "It copies the data from the other members, so they are not restarted now.",
            Remedy("Let it finish first:", Command("apply")),
            "I23",
        )
