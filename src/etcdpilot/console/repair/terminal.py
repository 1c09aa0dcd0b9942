"""Prints what a repair finds and does, and passes its questions to the user."""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterator
from contextlib import AbstractAsyncContextManager, contextmanager
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

import click

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.console import endpoints
from etcdpilot.console.advice import say, select, selection
from etcdpilot.console.backup_stores import Finder
from etcdpilot.console.changes import format_for
from etcdpilot.console.diagnosis import finding_text
from etcdpilot.console.dialog import Terminal, confirm_steps, ignoring_closed_output, prompting
from etcdpilot.console.invocation import Format, Invocation
from etcdpilot.console.losses import loss_text
from etcdpilot.console.repair.heartbeat import CHECKING, Heartbeat
from etcdpilot.console.repair.questions import ask_on_terminal, unanswered
from etcdpilot.console.restores import after_text
from etcdpilot.console.text import indented, wrapped
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.findings import Finding
from etcdpilot.model.losses import LossReport
from etcdpilot.model.next_step import REPAIR, Option, Question, Repair
from etcdpilot.model.plans.events import Done, Event, Started, Waiting
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.survivors import Survivor
from etcdpilot.model.selection import Selection
from etcdpilot.workflows.change.interface import Dialog
from etcdpilot.workflows.context.selected_cluster import SelectedCluster
from etcdpilot.workflows.repair.interface import ForeignCluster

if TYPE_CHECKING:
    from etcdpilot.workflows.backup.survivors import SurvivorCollector


@dataclass
class PlanPrinter(Terminal):
    """Shows plans as text also with `-o json`, whose document comes at the end."""

    heartbeat: Heartbeat = field(default_factory=Heartbeat)

    def show_plan(self, plan: Plan) -> None:
        with ignoring_closed_output():
            say(self.text_of(plan))
        self.heartbeat.note_output()

    def show_event(self, event: Event) -> None:
        super().show_event(event)
        if isinstance(event, Started):
            self.heartbeat.doing = event.step.title
        elif isinstance(event, Waiting):
            self.heartbeat.doing = event.on
            if self.format is Format.TEXT and self.progress.terminal:
                self.heartbeat.note_output(event.on)
        elif isinstance(event, Done) and self.format is Format.TEXT:
            self.heartbeat.note_output()


@dataclass
class RepairTerminal:
    call: Invocation
    dry_run: bool
    typed: Selection | None = None  # before an adoption
    shown_loss: LossReport | None = None
    heartbeat: Heartbeat = field(default_factory=Heartbeat)
    data_dir: str | None = None
    wal_dir: str | None = None
    tools_image: str = ""

    @contextmanager
    def select(self, file: str | None) -> Iterator[SelectedCluster | ForeignCluster]:
        if file is not None:
            login = endpoints.ExternalCluster(user=self.call.external.user)
            self.call = replace(self.call, file=file, state=None, external=login)
        # The files that were read over SSH last as long as their context.
        ctx = click.get_current_context()
        ctx.meta.pop(endpoints.ON_HOSTS, None)
        ctx.meta.pop(endpoints.IN_PODS, None)
        with click.Context(ctx.command, ctx.parent, ctx.info_name):
            cluster = self.call.choose_cluster()
            if file is None:
                self.typed = selection()
            elif self.dry_run and self.typed:
                select(self.typed)
            if isinstance(cluster, endpoints.ExternalCluster):
                yield ForeignCluster(
                    cluster.config(),
                    cluster.name,
                    cluster.state,
                    cluster.in_pods,
                    selected_by=repr(self.typed),
                )
            else:
                yield cluster

    def add_hosts(self, hosts: tuple[str, ...]) -> None:
        external = self.call.external
        asked = replace(external.hosts, hosts=(*external.hosts.hosts, *hosts))
        self.call = replace(self.call, external=replace(external, hosts=asked))

    def log_in(self, connection: ClusterConnection) -> None:
        self.call.external.log_in(connection)

    def open_backup(self, path: str) -> AbstractAsyncContextManager[BackupInput]:
        call, places = self.call, (self.data_dir, self.wal_dir, self.tools_image)
        return Finder(call.file, call.state, None, call.external, *places).snapshot(path)

    def tell(self, advice: Advice, mark: str = "! ") -> None:
        say(wrapped(mark, advice) if mark else Remedy(*indented("", Remedy(advice))))
        self.heartbeat.note_output(str(advice) if mark == "… " else CHECKING)

    def show_finding(self, finding: Finding) -> None:
        say("\n" + finding_text(finding) + "\n")
        self.heartbeat.note_output()

    def show_copies(self, copies: SurvivorCollector, best: Survivor | None) -> None:
        from etcdpilot.console.recoveries import survivors_text

        say(survivors_text(copies, best))

    def show_loss(self, loss: LossReport) -> None:
        if loss != self.shown_loss:
            self.shown_loss = loss
            self.print_loss(loss)

    def print_loss(self, loss: LossReport) -> None:
        if text := loss_text(loss):
            say(text)
            self.heartbeat.note_output()

    def introduce(self, question: Question) -> None:
        """Show the loss to a person who answers now, and not with an option."""
        if question.loss is not None:
            self.show_loss(replace(question.loss, asks_again=not question.covers_later_writes))

    def show_restored(self, cluster: SelectedCluster) -> None:
        from etcdpilot.workflows.backup.restore import completed_restore

        say(after_text(cluster.wanted, completed_restore(cluster.state)))

    def ask(self, question: Question, given: Collection[Option]) -> Repair:
        if sys.stdin.isatty() and not self.dry_run:
            self.introduce(question)
            with prompting():
                return ask_on_terminal(question)
        if question.loss is not None:
            self.show_loss(question.loss)
        _, *words = replace(REPAIR, again=True).selected(self.typed or selection())
        again = Command(words=tuple(words), selects=False)
        raise unanswered(question, given, again.plus("--yes") if self.call.yes else again)

    def dialog(self) -> Dialog:
        return PlanPrinter(
            confirm_steps(yes=self.call.yes), format_for(self.call), heartbeat=self.heartbeat
        )
