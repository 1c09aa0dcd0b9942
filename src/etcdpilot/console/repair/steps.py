"""Shows the plans of a repair, and sums up their steps instead of listing them a second time."""

from __future__ import annotations

from copy import replace
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, ClassVar

from etcdpilot.console.changing import plans
from etcdpilot.console.changing.dialog import Terminal
from etcdpilot.console.repair.heartbeat import CHECKING
from etcdpilot.console.repair.screen import RepairScreen
from etcdpilot.console.text import clean, marked
from etcdpilot.model.plans.runs import Done, Event, Started, Waiting
from etcdpilot.model.steps.steps import Step, WriteFiles
from etcdpilot.model.units import plural

if TYPE_CHECKING:
    from etcdpilot.model.errors import ClusterFailed
    from etcdpilot.model.plans.plans import Plan


class StepCounter(plans.ProgressPrinter):
    """Prints one line for all steps of the plan on the screen, as long as they succeed.

    A step has its own line if it fails, follows a failure, or was in no plan on the screen.
    """

    def __init__(self, screen: RepairScreen) -> None:
        super().__init__()
        self.screen = screen
        self.listed: list[Step] = []  # of the plan on the screen, until it ends or is left
        self.done = 0
        self.seconds = 0.0
        self.has_left_plan = False

    def expect(self, plan: Plan) -> None:
        """Note the plan that was just shown, so that its steps are only counted."""
        self.sum_up()
        self.total, self.has_left_plan = 0, False
        if not self.screen.shows_details:
            self.listed = [each.step for each in plan.steps]

    def show_new_plan(self) -> None:
        """Announce a further plan, but only if the steps of the last one have their own lines."""
        if self.screen.shows_details or self.has_left_plan:
            super().show_new_plan()

    def show_done(self, number: int, step: Step, seconds: float) -> None:
        """Count a step of the listed plan. Print any other step, unless it only keeps records."""
        if self.listed[self.done : self.done + 1] == [step]:
            self.done += 1
            self.seconds += seconds
            if self.done == len(self.listed):
                self.sum_up()
        elif self.screen.shows_details or self.has_left_plan:
            super().show_done(number, step, seconds)
        elif not (isinstance(step, WriteFiles) and step.only_records):
            self.sum_up()
            self.screen.print(marked(True, clean(step.title)))

    def sum_up(self) -> None:
        """Print how many of the listed steps are done, and stop counting."""
        steps = plural(len(self.listed), "step")
        if self.done:
            count = steps if self.done == len(self.listed) else f"{self.done} of {steps}"
            self.screen.print(marked(True, f"{count} done in {self.seconds:.1f} s"))
        self.listed, self.done, self.seconds = [], 0, 0.0

    def line(self, text: str) -> None:
        """Print a line about a step. From then on, each step of this change gets one."""
        self.sum_up()
        self.has_left_plan = True
        self.screen.print(text)

    def in_place(self, text: str, end: str = "") -> None:
        """Print nothing: the heartbeat names the step that runs."""

    def wait(self, on: str) -> None:
        """Print nothing: the heartbeat names what a step waits for."""


@dataclass
class PlanPrinter(Terminal):
    """Shows the plans and steps of a repair. With `-o json`, plans go to stderr as text."""

    screen: RepairScreen = field(default_factory=RepairScreen)
    sets_plan_apart: ClassVar[bool] = True  # by an empty line

    def __post_init__(self) -> None:
        self.progress = self.counter = StepCounter(self.screen)

    def show_plan(self, plan: Plan) -> None:
        """Print the plan, with those of its warnings and losses that are news."""
        screen = self.screen
        self.counter.expect(plan)
        screen.release_held_back()
        if plan.refusals:
            screen.print(self.text_of(plan))
            return
        screen.print_warnings(plans.warning_lines(plan))
        steps = replace(plan, warnings=(), loss=None)
        if self.sets_plan_apart:
            screen.begin_paragraph()
        screen.print(self.text_of_steps(steps))
        if plan.loss is not None and not plan.changes_nothing:
            screen.print_loss(plan.loss)  # last, so that it stands directly above the question
        screen.close_gap()

    def text_of_steps(self, plan: Plan) -> str:
        """Word the steps of a plan."""
        return plans.plan_text(plan, details=self.details)

    def show_event(self, event: Event) -> None:
        """Count or print a step, and let the heartbeat name what is under way."""
        super().show_event(event)
        heartbeat = self.screen.heartbeat
        match event:
            case Started(number, step):
                heartbeat.note_work(self.counter.name_of(number, step))
            case Waiting():
                heartbeat.note_work(event.on)
            case Done():
                heartbeat.doing = CHECKING
                self.screen.note_change()

    def conclude(self, unhealthy: ClusterFailed | None) -> None:
        """Do nothing: only the next diagnosis of the repair judges the cluster."""
