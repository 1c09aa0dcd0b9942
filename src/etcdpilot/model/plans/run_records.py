"""What is written down about a change while it is carried out, so that others can follow it.

It contains no secrets: steps are sentences, and files are only named.
"""

from datetime import datetime

from etcdpilot.model.advice import Advice
from etcdpilot.model.json_values import Tagged
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.plans.plans import Plan, PlannedStep
from etcdpilot.model.state.membership import Membership, MemberState, Quorum
from etcdpilot.model.steps.step_facts import DataEffect, affected


class OutlinedStep(Tagged, frozen=True):
    """A step in words, and the quorum while it is under way and afterwards."""

    title: str
    reason: str
    during: Quorum
    after: Quorum
    members: tuple[tuple[str, str], ...] = ()  # afterwards: name and state
    kind: str = ""  # the name of its class
    hosts: tuple[str, ...] = ()  # members whose hosts it changes


class PlanOutline(Tagged, frozen=True):
    """A plan in words. `files` are the names of files that change, with the member and how."""

    cluster: str
    start: Quorum
    members: tuple[tuple[str, str], ...]
    steps: tuple[OutlinedStep, ...]
    refusals: tuple[tuple[str, str, Advice, str], ...] = ()  # what, why, remedy, code
    warnings: tuple[Advice, ...] = ()
    files: tuple[tuple[str, str, str], ...] = ()  # member, path, what
    source: str = ""  # the copy that a restore continues with


def outline(plan: Plan) -> PlanOutline:
    """Summarize a plan in plain values without secrets, for the record of a run."""
    return PlanOutline(
        plan.cluster,
        plan.start.quorum,
        states_of(plan.start),
        tuple(map(outlined, plan.steps)),
        tuple((each.what, each.why, each.remedy, each.invariant) for each in plan.refusals),
        plan.warnings,
        tuple((each.member, each.path, each.what) for each in plan.changes),
        plan.loss.used if plan.loss else "",
    )


def outlined(planned: PlannedStep) -> OutlinedStep:
    """Summarize a planned step: its words, and the quorum during and after it."""
    step = planned.step
    during = step.during(planned.relies_on).quorum
    return OutlinedStep(
        step.title,
        step.reason,
        during,
        planned.leaves.quorum,
        states_of(planned.leaves),
        type(step).__name__,
        step.hosts,
    )


def out_of_service(plan: Plan, planned: PlannedStep) -> tuple[str, ...]:
    """Name the members that do not vote during a step because of this plan."""
    before, during = planned.relies_on, planned.step.during(planned.relies_on)
    names = set(affected([planned.step], DataEffect.STOPS, DataEffect.DISMISSES))
    for name in plan.start.names | during.names:
        if {before.state_of(name), during.state_of(name)} != {MemberState.VOTING}:
            names.add(name)
    had_failed = {name for name, state in plan.start.states if state is MemberState.DOWN}
    joining = before.learners | during.learners
    not_voting = (names - had_failed) | joining
    return tuple(sorted({plain_name(name) for name in not_voting}))


def states_of(membership: Membership) -> tuple[tuple[str, str], ...]:
    """Return each member's name with its state as text."""
    return tuple((name, state.value) for name, state in membership.states)


class StepProgress(Tagged, frozen=True):
    """How far a step is. `state` is started, done, failed or stale."""

    state: str
    at: datetime
    waits_for: str = ""
    seconds: float = 0.0


class RecordedPlan(Tagged, frozen=True):
    """A plan that was carried out, and what became of its steps, in their order. A run has several
    plans if the cluster changed meanwhile."""

    outline: PlanOutline
    progress: tuple[StepProgress, ...] = ()
    stopped: tuple[tuple[str, ...], ...] = ()  # for each step, see `out_of_service`


class RecordedRun(Tagged, frozen=True):
    """One run of a command that changes a cluster. `running`: its process still works on it."""

    id: str
    command: str
    by: str
    began: datetime
    running: bool
    plans: tuple[RecordedPlan, ...] = ()
    ended: datetime | None = None
    error: tuple[str, str, Advice] | None = None  # what, why, remedy
    stop_requested: bool = False

    @property
    def source(self) -> str:
        """Name the copy that the run restores, or return "" if that is not known."""
        return next((plan.outline.source for plan in self.plans if plan.outline.source), "")

    @property
    def interrupted(self) -> bool:
        """Tell whether the run's process was ended before it could finish."""
        return self.ended is None and not self.running

    @property
    def succeeded(self) -> bool:
        """Tell whether the run has ended without an error."""
        return self.ended is not None and self.error is None
