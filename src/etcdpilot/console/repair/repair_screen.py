"""Lays out the output of a repair, so that each fact stands once.

A repair works in rounds, and its questions, its choice of data and its plan each know the causes
and the copies. So the screen remembers what it has printed. It forgets the facts about a loss
after each change: the next question must show its own.
"""

from collections.abc import Iterable
from copy import replace
from dataclasses import dataclass, field
from typing import ClassVar

from etcdpilot.console.changing import plan_output
from etcdpilot.console.changing.dialog import Terminal, ignoring_closed_output
from etcdpilot.console.loss_output import cause_lines, consequence_texts, copies_text
from etcdpilot.console.recovery.copy_table import USED, CopyTable
from etcdpilot.console.recovery.recoveries import comparison_text, decisive_rows, is_unremarkable
from etcdpilot.console.repair.activity_line import CHECKING, Heartbeat
from etcdpilot.console.shown_advice import say
from etcdpilot.console.text import clean, marked, wrapped
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.losses import DataTrouble, LossReport
from etcdpilot.model.plans.events import Done, Event, Started, Waiting
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.steps.steps import Step, WriteFiles
from etcdpilot.model.units import plural

CopyKey = tuple[str, int | None, bool]  # its name, its revision, and whether it is to be used


@dataclass
class RepairScreen:
    """Prints the texts of one repair. With `shows_details`, it leaves nothing out."""

    shows_details: bool = False
    heartbeat: Heartbeat = field(default_factory=Heartbeat)
    said: set[str] = field(default_factory=set)  # since the last change
    warned: set[str] = field(default_factory=set)  # by any plan of this repair
    listed_copies: set[CopyKey] = field(default_factory=set)  # since the last change
    held_back: list[str] = field(default_factory=list)  # tasks for the user, which stand last
    is_empty: bool = True
    needs_gap: bool = False

    def print(self, text: str) -> None:
        """Print a text, after an empty line if it begins a paragraph."""
        if not text:
            return
        self.close_gap()
        with ignoring_closed_output():
            say(text)
        self.is_empty = False
        self.heartbeat.note_output()

    def begin_paragraph(self) -> None:
        """Ask for an empty line before the next text, unless that is the first."""
        self.needs_gap = not self.is_empty

    def close_gap(self) -> None:
        """Print the empty line that was asked for, if there is one."""
        if self.needs_gap:
            self.needs_gap = False
            with ignoring_closed_output():
                say("")

    def print_paragraph(self, text: str) -> None:
        """Print a text between empty lines."""
        self.begin_paragraph()
        self.print(text)
        self.begin_paragraph()

    def print_once(self, *texts: str) -> None:
        """Print those texts that were not printed since the last change."""
        for text in texts:
            if self.shows_details or text not in self.said:
                self.said.add(text)
                self.print(text)

    def print_warnings(self, warnings: Iterable[str]) -> None:
        """Print the warnings of a plan that no earlier plan has had."""
        for warning in warnings:
            if self.shows_details or warning not in self.warned:
                self.warned.add(warning)
                self.print_once(warning)

    def note_work(self, doing: str) -> None:
        """Say what is under way. It stays on the screen only among the details."""
        if self.shows_details:
            self.print(wrapped("… ", doing))
        self.heartbeat.note_work(doing)

    def note_change(self) -> None:
        """Forget what was said about the data, because a step has changed the cluster."""
        self.said.clear()
        self.listed_copies.clear()

    def release_held_back(self) -> None:
        """Print the tasks that were to stand last, because a decision may depend on them."""
        for text in self.held_back:
            self.print_paragraph(text)
        self.held_back.clear()

    def print_loss(self, loss: LossReport) -> None:
        """Print the causes of a loss, the copies and the cost, as far as they are news."""
        self.release_held_back()
        if not loss.follows_table:
            self.print_once(*cause_lines(loss.causes))
            copies = {(x.name, x.revision, x.name == loss.used) for x in loss.shown_copies}
            if self.are_news(copies):
                self.print_table(copies_text(loss, is_brief=not self.shows_details), copies)
        consequences = consequence_texts(loss)
        if not loss.used and not self.said.issuperset(consequences):
            self.said.difference_update(consequences)  # a choice needs the cost of every answer
        self.print_once(*consequences)

    def print_comparison(self, table: CopyTable) -> None:
        """Print what reading the copies has shown. Their table is left out if it adds nothing."""
        self.print_once(*cause_lines(table.causes))
        rows = decisive_rows(table.rows)
        copies = {(row.name, row.revision, row.verdict == USED) for row in rows}
        is_plain = all(map(is_unremarkable, rows))
        if self.are_news(copies) or not is_plain:
            is_brief = is_plain and not self.shows_details
            shown = {(row.name, row.revision, row.verdict == USED) for row in table.rows}
            self.print_table(comparison_text(table.rows, is_brief=is_brief), shown)
        missing = [x.member for x in table.causes if x.trouble is DataTrouble.MISSING]
        for warning in table.warnings:
            if self.shows_details or warning.partition(": ")[0] not in missing:
                self.print_once(wrapped("! ", warning))
        self.print_once(table.conclusion and wrapped("! ", table.conclusion))

    def are_news(self, copies: set[CopyKey]) -> bool:
        """Tell whether a table of these copies would show one that is new, changed or now used."""
        return bool(copies) and (self.shows_details or not copies <= self.listed_copies)

    def print_table(self, text: str, copies: set[CopyKey]) -> None:
        """Print a table of these copies, and remember them."""
        self.listed_copies = copies
        self.print_paragraph(text)


class StepCounter(plan_output.ProgressPrinter):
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
        screen.print_warnings(plan_output.warning_lines(plan))
        steps = replace(plan, warnings=(), loss=None)
        if self.sets_plan_apart:
            screen.begin_paragraph()
        screen.print(self.text_of_steps(steps))
        if plan.loss is not None and not plan.changes_nothing:
            screen.print_loss(plan.loss)  # last, so that it stands directly above the question
        screen.close_gap()

    def text_of_steps(self, plan: Plan) -> str:
        """Word the steps of a plan."""
        return plan_output.plan_text(plan, details=self.details)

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
