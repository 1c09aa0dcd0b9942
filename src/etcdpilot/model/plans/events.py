"""Events while a plan is carried out, for the terminal, the journal and `-o json`."""

from msgspec import Struct

from etcdpilot.model.state.membership import Membership
from etcdpilot.model.steps.steps import Step


class Planned(Struct, frozen=True):
    """Sent once, before anything is done: how many steps will follow."""

    steps: int


class Started(Struct, frozen=True):
    """A step begins."""

    number: int
    step: Step


class Waiting(Struct, frozen=True):
    """A step waits, and for what."""

    number: int
    step: Step
    on: str


class Done(Struct, frozen=True):
    """A step has ended, after this many seconds."""

    number: int
    step: Step
    seconds: float
    problem: str = ""  # it was carried out and the plan goes on, but it has not had its effect
    kept_at: str = ""  # where it has put old data
    snapshot: str = ""  # where the plan has saved its first one, if it has by now


class Failed(Struct, frozen=True):
    """A step has failed, and the plan stops."""

    number: int
    step: Step
    why: str
    needs_new_plan: bool = False  # the step has found that the cluster has changed


class PlanBecameStale(Struct, frozen=True):
    """The cluster is not as the step expects, so a new plan is needed."""

    number: int
    step: Step
    relied_on: Membership
    observed: Membership


Event = Planned | Started | Waiting | Done | Failed | PlanBecameStale
