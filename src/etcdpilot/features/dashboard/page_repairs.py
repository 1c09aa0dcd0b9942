"""Runs the loop of `repair` for a page, which shows its plans and answers its questions.

The loop blocks, so it has its own thread. It gets no option, so every plan and every loss needs an
answer. If the dashboard ends meanwhile, that is an interruption like any other.
"""

from __future__ import annotations

import asyncio
import contextvars
import secrets
import threading
from collections.abc import Collection, Iterator, Sequence
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from copy import replace
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import click

from etcdpilot.console.error_output import unforeseen
from etcdpilot.console.recovery.copy_table import copy_table
from etcdpilot.console.recovery.restore_dialog import tasks_after_restore
from etcdpilot.console.repair.terminal import RepairTerminal
from etcdpilot.console.selecting.endpoint_selection import ClusterOptions, choose_cluster
from etcdpilot.console.selecting.invocation import Invocation
from etcdpilot.features.dashboard.repair_log import Entry, Message, RepairLog, Restored, StepResult
from etcdpilot.libs.prompts import ask_in_own_thread
from etcdpilot.model.advice import Advice, rendered
from etcdpilot.model.errors import ClusterFailed, Refused
from etcdpilot.model.findings import Finding
from etcdpilot.model.losses import LossReport
from etcdpilot.model.next_step import Option, Question, Repair
from etcdpilot.model.plans.events import Done, Event, Failed, Started, Waiting
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.way_back import WayBack
from etcdpilot.workflows.backup.snapshot_restore import completed_restore
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.members.adoption_options import AdoptionOptions
from etcdpilot.workflows.repair.loop import RepairLoop
from etcdpilot.workflows.repair.repair_interface import RepairRun

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.workflows.backup.source_choice import ChosenSource

ANSWER_SECONDS = 180.0  # a waiting plan holds the lock, and its tab may have been closed
LOOKING = "Checking the cluster…"


@dataclass(frozen=True)
class RepairPrompt:
    """An answer names the `id`, so that an old page cannot agree to a later question."""

    subject: Question | Plan
    id: str = field(default_factory=lambda: secrets.token_hex(8))
    answer: Future[Repair | None] = field(default_factory=Future)


class PageRepair(RepairTerminal):
    """Is the user of one repair. Pages read its attributes."""

    def __init__(self, cluster: WatchedCluster) -> None:
        super().__init__(Invocation(cluster.file, external=cluster.external), dry_run=False)
        self.cluster, self.server = cluster, asyncio.get_running_loop()
        self.log = RepairLog()
        self.doing = LOOKING  # empty when it has ended
        self.prompt: RepairPrompt | None = None
        self.run = RepairRun(self, [], AdoptionOptions(()))

    def start(self) -> None:
        variables = contextvars.copy_context()  # such as the keys of --decrypt-with
        threading.Thread(target=variables.run, args=(self.work,), daemon=True).start()

    def work(self) -> None:
        with click.Context(click.Command("repair"), obj={"selection": self.cluster.selection}):
            try:
                RepairLoop(self.run).repair()
            except Exception as error:
                self.run.report.error = unforeseen(error)
            self.run.report.note_shown()
        self.doing = ""
        self.publish()

    def publish(self, *entries: Entry) -> None:
        """Add facts to the log, and let open pages update themselves."""
        self.log.entries += entries
        with suppress(RuntimeError):  # the dashboard has ended
            self.server.call_soon_threadsafe(self.cluster.news.tell)

    def answer_to(self, subject: Question | Plan) -> Repair | None:
        prompt = self.prompt = RepairPrompt(subject)
        self.publish()
        try:
            return prompt.answer.result(ANSWER_SECONDS)
        except TimeoutError:
            what = f"Stopped, because nobody answered within {ANSWER_SECONDS / 60:g} minutes."
            raise Refused(what, code="REF-001") from None
        finally:
            self.prompt = None
            self.publish()

    @contextmanager
    def select(self, file: str | None) -> Iterator[Cluster]:
        login = ClusterOptions(user=self.call.external.user)
        cluster = choose_cluster(file, None, login) if file else self.cluster.choose()
        yield cluster.as_found_now()

    @property
    def selected_by(self) -> str:
        return repr(self.cluster.selection)

    def tell(self, advice: Advice, mark: str = "! ") -> None:
        if mark == "… ":
            self.doing = rendered(advice, self.cluster.selection)
            self.publish()
        else:
            self.publish(Message(advice, is_warning=bool(mark)))

    def show_finding(self, finding: Finding) -> None:
        self.publish(finding)

    def show_copies(self, copies: ChosenSource, best: DataCopy | None) -> None:
        self.publish(copy_table(copies, best))

    def show_loss(self, loss: LossReport) -> None:
        self.publish(loss)

    def show_restored(self, cluster: Cluster) -> None:
        restore = completed_restore(cluster.state)
        self.publish(Restored(restore, tuple(tasks_after_restore(cluster, restore))))

    def ask(self, question: Question, given: Collection[Option]) -> Repair:
        self.introduce(question)
        answer = self.answer_to(question)
        assert answer is not None
        if question.loss is not None and answer.consent.keeps:
            self.show_loss(loss_of_choice(question.loss, answer.consent.keeps))
        return answer

    def confirm(self, plan: Plan) -> None:
        self.answer_to(plan)

    def dialog(self) -> PageDialog:
        return PageDialog(self)


def loss_of_choice(loss: LossReport, kept: Collection[str]) -> LossReport:
    """Narrow the comparison of several histories to the loss of keeping these members' data."""
    keys = tuple(comparison for comparison in loss.keys if comparison.used.name in kept)
    return replace(loss, used=keys[0].used.name, keys=keys) if keys else loss


@dataclass
class PageDialog:
    repair: PageRepair

    def show_plan(self, plan: Plan) -> None:
        """Note its loss. The prompt shows the steps."""
        if plan.loss is not None:
            self.repair.show_loss(plan.loss)

    async def ask(self, context: ClusterContext, plan: Plan) -> None:
        await ask_in_own_thread(lambda: self.repair.answer_to(plan))

    def show_event(self, event: Event) -> None:
        match event:
            case Started():
                self.repair.doing = event.step.title
            case Waiting():
                self.repair.doing = f"{event.step.title}: waiting for {event.on}"
            case Done() | Failed():
                has_succeeded = isinstance(event, Done) and not event.problem
                self.repair.log.entries.append(StepResult(event.step.title, has_succeeded))
                self.repair.doing = LOOKING
        self.repair.publish()

    def show_way_back(self, ways: Sequence[WayBack]) -> None:
        """The report of the repair has it."""

    def conclude(self, unhealthy: ClusterFailed | None) -> None:
        """The next look of the loop judges the cluster."""
