"""Events while a plan is carried out, for the terminal, the journal and `-o json`."""

from etcdpilot.libs.values import dataclass
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.steps.steps import Step


@dataclass(frozen=True, slots=True)
class Planned:
    """Sent once, before anything is done: how many steps will follow."""

    steps: int


@dataclass(frozen=True, slots=True)
class Started:
    """A step begins."""

    number: int
    step: Step


@dataclass(frozen=True, slots=True)
class Waiting:
    """A step waits, and for what."""

    number: int
    step: Step
    on: str


@dataclass(frozen=True, slots=True)
class Done:
    """A step has ended, after this many seconds."""

    number: int
    step: Step
    seconds: float
    problem: str = ""  # it was carried out and the plan goes on, but it has not had its effect


@dataclass(frozen=True, slots=True)
class Failed:
    """A step has failed, and the plan stops."""

    number: int
    step: Step
    why: str
    needs_new_plan: bool = False  # the step has found that the cluster has changed


@dataclass(frozen=True, slots=True)
class PlanBecameStale:
    """The cluster is not as the step expects, so a new plan is needed."""

    number: int
    step: Step
    relied_on: Membership
    observed: Membership


Event = Planned | Started | Waiting | Done | Failed | PlanBecameStale
