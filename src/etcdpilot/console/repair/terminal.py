"""Prints what a repair finds and does, and passes its questions to the user."""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterator
from contextlib import AbstractAsyncContextManager, contextmanager
from copy import replace
from dataclasses import dataclass, field
from itertools import chain
from typing import TYPE_CHECKING

import click

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.console.changing.dialog import ask, confirm, confirm_steps, prompting, steps_of
from etcdpilot.console.changing.terminal_changes import format_for
from etcdpilot.console.documents import dump
from etcdpilot.console.findings.diagnosis_output import finding_text
from etcdpilot.console.recovery.copy_table import copy_table
from etcdpilot.console.recovery.restore_dialog import RestoreOutcome, after_text, restore_outcome
from etcdpilot.console.recovery.store_selection import Finder
from etcdpilot.console.repair import repair_summary
from etcdpilot.console.repair.repair_screen import PlanPrinter, RepairScreen
from etcdpilot.console.selecting import endpoint_selection
from etcdpilot.console.selecting.invocation import Invocation
from etcdpilot.console.shown_advice import selection
from etcdpilot.console.text import indented, wrapped
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.code_names import CHANGE_DECLINED
from etcdpilot.model.errors import EtcdpilotError, LeftUnhealthy, Refused
from etcdpilot.model.findings import Finding
from etcdpilot.model.losses import LossReport
from etcdpilot.model.next_step import NEW_HOST, REPAIR, ManualTask, Option, Question, Repair
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.selection import Selection
from etcdpilot.workflows.change.change_interface import Dialog
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.repair.report import RepairReport

if TYPE_CHECKING:
    from etcdpilot.workflows.backup.source_choice import ChosenSource

AT_WORK = "… "  # the mark of a message that only says what is under way


@dataclass
class RepairTerminal:
    """Is the user of a repair on the command line: selects the cluster, prints, and asks."""

    call: Invocation
    dry_run: bool
    typed: Selection | None = None  # before an earlier adoption was found
    shown_loss: LossReport | None = None
    screen: RepairScreen = field(default_factory=RepairScreen)
    data_dir: str | None = None
    wal_dir: str | None = None
    tools_image: str = ""
    restored: RestoreOutcome | None = None  # until the summary has shown it
    has_uncounted_loss: bool = False  # by the last comparison of the copies
    printer: PlanPrinter | None = None  # of the last change

    @contextmanager
    def select(self, file: str | None) -> Iterator[Cluster]:
        """Find the cluster again: by the user's options, or by the cluster file of an adoption."""
        if file is not None:
            login = endpoint_selection.ClusterOptions(user=self.call.external.user)
            self.call = replace(self.call, file=file, state=None, external=login)
        # The files that were read over SSH last as long as their context.
        ctx = click.get_current_context()
        ctx.meta.pop(endpoint_selection.ON_HOSTS, None)
        ctx.meta.pop(endpoint_selection.IN_PODS, None)
        with click.Context(ctx.command, ctx.parent, ctx.info_name):
            cluster = self.call.choose_cluster()
            if file is None:
                self.typed = selection()
            yield cluster.as_found_now()

    @property
    def selected_by(self) -> str:
        """Return a text that is the same for each call with the same options."""
        return repr(self.typed)

    def add_hosts(self, hosts: tuple[str, ...]) -> None:
        """Select the cluster from now on as if --host had these hosts too."""
        external = self.call.external
        asked = replace(external.hosts, hosts=(*external.hosts.hosts, *hosts))
        self.call = replace(self.call, external=replace(external, hosts=asked))

    def open_backup(self, path: str) -> AbstractAsyncContextManager[BackupInput]:
        """Open the file, stored backup or kept copy that --backup names, as a snapshot."""
        call, places = self.call, (self.data_dir, self.wal_dir, self.tools_image)
        return Finder(call.file, call.state, None, call.external, *places).snapshot(path)

    def tell(self, advice: Advice, mark: str = "! ") -> None:
        """Print a message after its mark, unless it stands on the screen already."""
        if mark == AT_WORK:
            self.screen.note_work(str(advice))
        elif mark:
            self.screen.print_once(wrapped(mark, advice))
        else:
            self.screen.print_once(unmarked(advice))

    def show_finding(self, finding: Finding) -> None:
        """Print a cause now. A finding with a remedy is a task, so it waits for the summary."""
        self.sum_up_steps()
        text = finding_text(finding)
        if finding.remedy and not self.call.wants_json:
            self.screen.held_back.append(text)
        else:
            self.screen.release_held_back()
            self.screen.print_paragraph(text)

    def show_copies(self, copies: ChosenSource, best: DataCopy | None) -> None:
        """Print how the copies of the data compare with `best`, which a rebuild would use."""
        table = copy_table(copies, best)
        self.has_uncounted_loss = table.has_uncounted_loss
        self.screen.print_comparison(table)

    def show_loss(self, loss: LossReport) -> None:
        """Show what a decision would lose, unless this was the last loss shown."""
        if loss != self.shown_loss:
            self.shown_loss = loss
            self.print_loss(loss)

    def print_loss(self, loss: LossReport) -> None:
        """Print the causes, the copies and the cost of a loss, as far as they are news."""
        self.screen.print_loss(loss)

    def introduce(self, question: Question) -> None:
        """Show the loss to a person who answers now, and not with an option."""
        if question.loss is not None:
            self.show_loss(replace(question.loss, asks_again=not question.covers_later_writes))

    def show_restored(self, cluster: Cluster) -> None:
        """Keep the outcome of a restore, and its tasks for the user, for the summary."""
        from etcdpilot.workflows.backup.snapshot_restore import completed_restore

        restore = completed_restore(cluster.state)
        if self.call.wants_json:
            self.screen.print(after_text(cluster, restore))
        else:
            self.restored = restore_outcome(cluster, restore)

    def ask(self, question: Question, given: Collection[Option]) -> Repair:
        """Return a person's answer. Without a terminal, raise the options that would give one."""
        self.screen.release_held_back()
        if sys.stdin.isatty() and not self.dry_run:
            self.introduce(question)
            self.screen.begin_paragraph()
            self.screen.close_gap()
            with prompting():
                answer = ask_on_terminal(question)
            self.screen.said.add(unmarked(answer.label))  # such as the diff of a guess
            self.screen.begin_paragraph()
            return answer
        if question.loss is not None:
            self.show_loss(question.loss)
        _, *words = replace(REPAIR, again=True).selected(self.typed or selection())
        again = Command(words=tuple(words), selects=False)
        raise unanswered(question, given, again.plus("--yes") if self.call.yes else again)

    def confirm(self, plan: Plan) -> None:
        """Ask whether to carry out a plan that changes only files, unless --yes was passed."""
        if not self.call.yes:
            confirm(f"Carry out {steps_of(plan)}?")

    def dialog(self) -> Dialog:
        """Return the dialog that shows and confirms the plans of one change."""
        self.sum_up_steps()
        question = confirm_steps(yes=self.call.yes)
        self.printer = PlanPrinter(question, format_for(self.call), screen=self.screen)
        return self.printer

    def sum_up_steps(self) -> None:
        """Say how far the last plan has got, if it has stopped between two steps."""
        if self.printer is not None:
            self.printer.counter.sum_up()

    def show_summary(self, report: RepairReport) -> None:
        """Print the result, where the old data is, the way back, and last what is left to do."""
        if self.call.wants_json:
            click.echo(dump(repair_summary.report_document(report)))
            return
        self.sum_up_steps()
        self.screen.print_paragraph(repair_summary.report_text(report, self.ending))
        if report.error is not None:
            self.screen.close_gap()

    def show_interruption(self, report: RepairReport) -> None:
        """Print what the summary would have said of a restore, the way back and the tasks."""
        self.sum_up_steps()
        text = "" if self.call.wants_json else repair_summary.interruption_text(report, self.ending)
        if text:
            self.screen.print_paragraph(text)

    @property
    def ending(self) -> repair_summary.Ending:
        """Return what this terminal has kept for the summary."""
        findings, shows_details = tuple(self.screen.held_back), self.screen.shows_details
        return repair_summary.Ending(
            self.restored, findings, shows_details, self.has_uncounted_loss
        )


def unmarked(advice: Advice) -> str:
    """Wrap each line of a message by itself, without a mark or an indent."""
    return "\n".join(indented("", Remedy(advice)))


def unanswered(question: Question, given: Collection[Option], again: Command) -> EtcdpilotError:
    """Return the error for a question that nobody can be asked, with a command for each answer.

    Each command is `again`, with those options of its answer that are not `given` yet.
    """
    remedies = []
    for answer in question.offered:
        if isinstance(answer, ManualTask):
            remedies.append(answer.remedy)
            continue
        missing = tuple(chain.from_iterable(x for x in answer.options if x not in given))
        command = replace(again, words=(*again.words, *missing))
        if missing == NEW_HOST:
            error = LeftUnhealthy("A lost member needs a new host.", remedy=Remedy(command))
            return error.with_facts(topic=question.topic.value)
        is_yes = answer.remedy.edits and not answer.consent.keeps
        remedies.append(Remedy(answer.label, "If so:" if is_yes else "", command))
    refusal = Refused(question.text, remedy=Remedy(*remedies), code=question.code)
    return refusal.with_facts(topic=question.topic.value).with_loss(question.loss)


def ask_on_terminal(question: Question) -> Repair:
    """Print a question with its answers, and return the repair that the user chooses.

    Raises Refused if they choose none.
    """
    repairs = [answer for answer in question.offered if isinstance(answer, Repair)]
    click.echo(wrapped("? ", question.text, err=True), err=True)
    for answer in question.offered:
        start = "  "
        if isinstance(answer, Repair) and len(repairs) > 1:
            start = f"  {repairs.index(answer) + 1}. "
        click.echo(answer_text(start, answer), err=True)
    number = prompt_for_number(len(repairs))
    if not number:
        raise Refused("This was not carried out, because you answered no.", code=CHANGE_DECLINED)
    repair = repairs[number - 1]
    if NEW_HOST not in repair.options:
        return repair
    with prompting():
        return repair.on_host(click.prompt("HOST", err=True))


def answer_text(start: str, answer: Repair | ManualTask) -> str:
    """Word an answer after `start`, without the command that `repair` would run itself."""
    if isinstance(answer, ManualTask) or answer.consent.keeps or not answer.label:
        return wrapped(start, answer.remedy, err=True)
    text = wrapped(start, answer.label, err=True)
    return f"{text[:-1]}." if text.endswith(":") and not answer.edits else text


def prompt_for_number(repairs: int) -> int:
    """Ask which of these many repairs to make, by yes or no if it is one. 0 stands for none."""
    if repairs < 2:
        return int(repairs == 1 and ask("Continue with this repair?"))
    with prompting():
        numbers = click.IntRange(0, repairs)
        number: int = click.prompt("Type a number, or 0 to stop", 0, type=numbers, err=True)
    return number
