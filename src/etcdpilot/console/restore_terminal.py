"""Shows a restore of members that somebody else runs, on the screen that every restore has."""

import time
from collections.abc import Collection
from contextlib import AbstractAsyncContextManager
from copy import replace
from dataclasses import dataclass, field
from itertools import chain

import click

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.console.changing.dialog import confirm, confirm_steps, confirm_typed
from etcdpilot.console.changing.terminal_changes import format_for
from etcdpilot.console.changing.way_back_output import way_back_text
from etcdpilot.console.groups import typed_options
from etcdpilot.console.recovery.moment_options import snapshot_or_moment
from etcdpilot.console.recovery.restore_dialog import tasks_text
from etcdpilot.console.recovery.store_selection import Finder, is_path
from etcdpilot.console.repair.data_directory import repair_directory
from etcdpilot.console.repair.repair_summary import kept_rows, tasks_left
from etcdpilot.console.repair.terminal import RepairTerminal
from etcdpilot.console.restore_run import RestorePrinter
from etcdpilot.console.text import clean, wrapped
from etcdpilot.model.advice import REPAIR_ON_HOSTS, Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, Refused, SpecError
from etcdpilot.model.losses import LossReport
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.next_step import ACCEPT_LOSS, REBUILD, Option, Question, Repair
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.unused_data import label_of
from etcdpilot.model.sentences import listed
from etcdpilot.workflows.change.change_interface import Dialog
from etcdpilot.workflows.members.adoption_options import AdoptionOptions
from etcdpilot.workflows.repair.repair_interface import AS_TYPED, RepairRun
from etcdpilot.workflows.repair.report import RepairReport
from etcdpilot.workflows.repair.restore_in_place import restore_in_place

ALLOWING = ("--lost", "--without-auth", "--without-checksum", "--of-another-cluster")


@dataclass
class RestoreTerminal(RepairTerminal):
    """Is the user of `restore` and `undo` without a cluster file. It asks one question."""

    verb: str = "restore"
    source: str | None = None  # None: only an interrupted restore is finished
    moment: PastMoment | None = None  # in the store, in place of that backup
    store: str | None = None
    ignore_hash: bool = False
    meant: str | None = None  # the value of --yes-i-mean
    held_loss: LossReport | None = None  # until it can stand directly above the question
    is_agreed: bool = False
    context: click.Context = field(default_factory=click.get_current_context)

    def restore(self, *, shows_details: bool) -> None:
        """Restore the selected cluster or directory, and sum it up.

        The question is the consent to the loss, so no option is needed for that.
        """
        self.call = replace(self.call, external=self.call.external.with_password())
        self.screen.shows_details = shows_details
        ssh, options = self.call.external.hosts, typed_options(*ALLOWING)
        logins = AdoptionOptions((), "", ssh.identity, ssh.accept_new, "")
        run = RepairRun(self, [REBUILD, ACCEPT_LOSS, *options], logins, self.source, self.dry_run)
        run.tools_image, run.verb, run.restores = self.tools_image, self.verb, bool(self.source)
        report, beating = run.report, self.screen.heartbeat.beating
        try:
            with beating(time.monotonic(), err=self.call.wants_json), run.cleanup:
                if self.data_dir:
                    start = repair_directory(self.call, run, self.data_dir, self.wal_dir, None)
                    report.afterwards.append(start)
                else:
                    restore_in_place(run)
        except BaseException as error:
            self.print_held_loss()
            if isinstance(error, EtcdpilotError):
                error.advice = Remedy(error.advice).replacing(self.in_own_words)
            if not (isinstance(error, EtcdpilotError) and report.given_up):
                self.show_interruption(report)
                raise
            report.error = error
        self.show_summary(report)
        report.note_shown()
        if report.error is not None:
            raise SystemExit(report.error.exit_code) if self.call.wants_json else report.error

    @property
    def selected_by(self) -> str:
        """Name only the members, so that a restore is continued also with other options."""
        assert self.typed is not None
        return repr((self.typed.hosts, self.typed.pods, self.typed.endpoints, self.typed.file))

    def in_own_words(self, command: Command) -> Command:
        """Let advice to name all hosts repeat this command, and not begin a repair."""
        if command != REPAIR_ON_HOSTS:
            return command
        return replace(AS_TYPED[self.verb].plus("--host HOST…"), selects=False)

    def open_backup(self, path: str) -> AbstractAsyncContextManager[BackupInput]:
        """Open the file, kept copy, backup or recorded moment that is restored, as a snapshot."""
        call, places = self.call, (self.data_dir, self.wal_dir, self.tools_image)
        if self.store is None and not is_path(path):
            raise SpecError(
                f"{path} is no file, and without a cluster file no backup store is known.",
                remedy="Name a snapshot file or a kept copy, or pass --store.",
            )
        finder = Finder(call.file, call.state, self.store, call.external, *places)
        return snapshot_or_moment(finder, path, self.moment, ignore_hash=self.ignore_hash)

    def show_copies(self, *comparison: object) -> None:
        """Print nothing: the table of the loss has all copies."""

    def show_loss(self, loss: LossReport) -> None:
        """Keep the loss for the question. The answer covers later writes, so it is shown once."""
        if not self.is_agreed:
            self.held_loss = replace(loss, follows_table=False)

    def print_held_loss(self) -> None:
        """Print the copies and the loss, unless that was done."""
        loss, self.held_loss = self.held_loss, None
        if loss is not None:
            self.print_loss(loss)

    def ask(self, question: Question, given: Collection[Option]) -> Repair:
        """Refuse: what the one question of a restore does not cover needs its option."""
        (answer,) = question.answers
        assert isinstance(answer, Repair)
        again = AS_TYPED[self.verb].plus("{}", list(chain(*answer.options)))
        remedy = Remedy("To restore it all the same:", again)
        refusal = Refused(question.text, remedy=remedy, code=question.code)
        raise refusal.with_facts(topic=question.topic.value)

    def dialog(self) -> Dialog:
        """Return the dialog that shows the plan briefly, and counts its steps."""
        self.sum_up_steps()
        question = confirm_steps(yes=True)
        self.printer = RestorePrinter(question, format_for(self.call), screen=self.screen)
        return self.printer

    def confirm(self, plan: Plan) -> None:
        """Ask the question of a restore. On other machines, the user types which one is meant.

        An answer about an interrupted rebuild does not cover the loss of a restore after it.
        """
        shows_loss = self.held_loss is not None
        with self.context.scope(cleanup=False):  # this thread has none, and advice needs --host
            self.print_held_loss()
        self.screen.close_gap()
        source, asked = label_of(self.source or "the interrupted restore"), self.call.external
        names = (asked.pods.name,) if asked.pods.pods else asked.hosts.hosts
        place = f"the etcd of {listed(names) if names else 'this machine'}"
        if self.is_agreed or (self.call.yes and self.meant is None) or self.meant in names:
            pass
        elif names:
            question = f"This restores {source} into {place}. Members that run there are stopped."
            refusal = Refused(
                "Nothing was restored.",
                why=f"{question}\nThat must be confirmed.",
                remedy=f"To confirm, add this to your command:\n    --yes-i-mean {names[0]}",
                code="REF-001",
            )
            confirm_typed(names[0], f"`{names[0]}`", self.meant, question, refusal)
        elif not self.call.yes:
            confirm(f"Restore {self.data_dir or place} from {source}?")
        self.is_agreed |= shows_loss

    def show_summary(self, report: RepairReport) -> None:
        """Print how the restore has ended, then its way back, and last what is left to do."""
        if self.call.wants_json:
            super().show_summary(report)
            return
        self.sum_up_steps()
        self.print_held_loss()
        if self.dry_run:
            self.screen.print("This dry run has changed nothing.")
            return
        self.screen.print(wrapped("", verdict_of(report)))
        if self.screen.shows_details or not report.ways_back:
            for row in kept_rows(report.kept):
                self.screen.print(f"Old files: {clean(row)}")
        self.screen.print(way_back_text(report.ways_back))
        self.screen.print(tasks_text(tasks_left(report, None)))


def verdict_of(report: RepairReport) -> str:
    """Say how far a restore has got. An error speaks for itself."""
    if report.error is not None:
        return ""
    if not report.changes:
        return "Nothing to do: no restore of these members is interrupted."
    if report.unverified:
        return "The data is replaced, but not verified. It must show {}.".format(
            *report.unverified.values()
        )
    if report.uncompared:
        what = "The cluster is restored, but not all of its data could be checked."
        return f"{what} {report.uncompared}"
    return "The cluster is restored and verified."
