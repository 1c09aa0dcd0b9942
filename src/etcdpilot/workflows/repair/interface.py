"""Defines what the loop of `repair` needs from a platform, and from the one who runs it."""

from __future__ import annotations

import secrets
from collections.abc import Collection, Iterable
from contextlib import AbstractAsyncContextManager, AbstractContextManager, ExitStack
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.etcd.cluster_connection import ClientConfig, ClusterConnection
from etcdpilot.model.advice import Advice
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.findings import Finding
from etcdpilot.model.losses import LossReport
from etcdpilot.model.next_step import ACCEPT_LOSS, Means, NextStep, Option, Question, Repair, Topic
from etcdpilot.model.repair_picture import Cure, Move, Picture
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.survivors import Survivor
from etcdpilot.workflows.change.interface import Change, Dialog
from etcdpilot.workflows.context.selected_cluster import SelectedCluster
from etcdpilot.workflows.repair.dialog import RepairDialog
from etcdpilot.workflows.repair.report import RepairReport

if TYPE_CHECKING:
    from etcdpilot.workflows.backup.survivors import SurvivorCollector
    from etcdpilot.workflows.context.over_pods import FoundPods
    from etcdpilot.workflows.members.adoption_options import AdoptionOptions

MOST_COMPACTIONS = 3  # of one kind, if crashes of a member interrupt them


class RepairPlatform(Protocol):
    """Stands for one look at a cluster. It says how a move is made there, never which."""

    diagnosis: Diagnosis
    machine: str  # "host" or "node"

    @property
    def picture(self) -> Picture:
        """Return what the classifier makes of its symptoms."""

    def candidates_for(self, move: Move, picture: Picture) -> Iterable[NextStep]:
        """Yield the ways to make a move, the gentlest first. `picture` includes the answers."""

    async def would_help(self, repair: Repair) -> bool:
        """Plan it, and change nothing. Raises its refusal."""

    async def carry_out(self, repair: Repair, run: RepairRun) -> None:
        """Plan it again under the lock, and take its steps. A dry run only shows the plan."""


@dataclass(frozen=True)
class ForeignCluster:
    """Stands for a cluster whose members somebody else runs."""

    config: ClientConfig
    name: str = ""
    state: Path | None = None
    pods: FoundPods | None = None
    ca_key: str = ""  # a file on this machine
    selected_by: str = ""  # the same for each call with the same options


class RepairUser(Protocol):
    """Prints and answers. It decides nothing."""

    def select(self, file: str | None) -> AbstractContextManager[SelectedCluster | ForeignCluster]:
        """Find the cluster again. `file` is that of an adoption."""

    def add_hosts(self, hosts: tuple[str, ...]) -> None:
        """Select the cluster as if --host had these too."""

    def log_in(self, connection: ClusterConnection) -> None: ...

    def open_backup(self, path: str) -> AbstractAsyncContextManager[BackupInput]: ...

    def tell(self, advice: Advice, mark: str = "! ") -> None: ...

    def show_finding(self, finding: Finding) -> None: ...

    def show_copies(self, copies: SurvivorCollector, best: Survivor | None) -> None: ...

    def show_loss(self, loss: LossReport) -> None:
        """Show it, unless it was the last one shown."""

    def show_restored(self, cluster: SelectedCluster) -> None: ...

    def ask(self, question: Question, given: Collection[Option]) -> Repair:
        """Return a person's answer. Raises Refused, with the options that would give one."""

    def dialog(self) -> Dialog: ...


@dataclass
class Attempts:
    """Remembers within one run what has not helped."""

    made: list[tuple[Picture, frozenset[str], Repair]] = field(default_factory=list)
    beside_quorum: list[Move] = field(default_factory=list)
    was_refused_with_quorum: bool = False  # of the last attempt

    def note(self, platform: RepairPlatform, repair: Repair, *, has_run: bool = True) -> None:
        if self.was_refused_with_quorum and not platform.picture.has_quorum:
            self.made.pop()  # the quorum was lost meanwhile: try it again once that is back
        self.was_refused_with_quorum = platform.picture.has_quorum and not has_run
        self.made.append((platform.picture, faults_of(platform), repair))
        if has_run and platform.picture.has_quorum and repair.means is Means.PLAN:
            self.beside_quorum.append(repair.move)

    def has_tried(self, platform: RepairPlatform, repair: Repair) -> bool:
        """Tell whether this repair was tried in the same state. That keeps the loop finite."""
        if repair.move.cure is Cure.FREE_SPACE:  # a crash loop gives each look another state
            attempts = sum(repair.is_same(each) for *_, each in self.made)
            if attempts >= MOST_COMPACTIONS:
                return True
        now = (platform.picture, faults_of(platform))
        return any(tuple(then) == now and repair.is_same(each) for *then, each in self.made)

    def has_made(self, cure: Cure) -> bool:
        return any(each.move.cure is cure for *_, each in self.made)

    def treated(self, cure: Cure) -> set[str]:
        """Name the members that have had this cure beside a quorum."""
        return {name for move in self.beside_quorum if move.cure is cure for name in move.members}


def faults_of(platform: RepairPlatform) -> frozenset[str]:
    findings = platform.diagnosis.findings
    return frozenset(f"{each.rule} {each.where}" for each in findings if each.severity.is_bad)


@dataclass
class RepairRun:
    """Holds what one `repair` was given, and what it has done."""

    user: RepairUser
    options: list[Option]
    adoption: AdoptionOptions
    backup: str | None = None
    dry_run: bool = False
    scratch: Path | None = None  # for the adoption of a dry run
    tools_image: str = ""
    id: str = field(default_factory=lambda: secrets.token_hex(4))  # in the journal
    attempts: Attempts = field(default_factory=Attempts)
    report: RepairReport = field(default_factory=RepairReport)
    has_allowed_lossy_start: bool = False  # by an answer, which covers no other question
    has_chosen_history: bool = False  # by an answer
    full_at: int = 0  # the revision at which it has first measured a full database
    has_tried_other_hosts: bool = False  # than those that the user has named
    helper_pods: dict[str, str] = field(default_factory=dict)  # by the pod whose volume they have
    cleanup: ExitStack = field(default_factory=ExitStack)  # whoever starts the run closes it

    @property
    def selection(self) -> object:
        """Changes if the next look selects the cluster in another way."""
        return self.report.cluster_file, self.has_tried_other_hosts

    @property
    def lost(self) -> list[str]:
        """Name the members whose hosts an option declares lost."""
        return [str(each[1]) for each in self.options if each[0] == "--lost"]

    @property
    def named(self) -> tuple[str, ...]:
        return tuple(str(each[1]) for each in self.options if each[0] == "--member")

    @property
    def may_start_with_loss(self) -> bool:
        """Tell whether members may start behind their backup, or without room for a copy."""
        return self.has_allowed_lossy_start or ACCEPT_LOSS in self.options

    def answer(self, question: Question) -> Repair:
        return question.answered_by(self.options) or self.ask(question)

    def ask(self, question: Question) -> Repair:
        """Ask a person. Their first choice of a history covers only the writes that were shown.

        If clients keep writing, no such answer ever holds. So the second question says that it
        covers later writes too.
        """
        if question.topic is Topic.HISTORY:
            if self.has_chosen_history and question.loss and question.loss.open_ended:
                question = question.covering_later_writes()
            self.has_chosen_history = True
        self.report.loss = question.loss or self.report.loss
        return self.user.ask(question, self.options)

    def show_loss(self, loss: LossReport | None) -> None:
        if loss is not None:
            self.report.loss = loss
            self.user.show_loss(loss)

    def dialog(self, *, saves: bool) -> RepairDialog:
        return RepairDialog(self.user.dialog(), self.user.tell, self.report, saves)

    def as_repair(self, change: Change, repair: Repair) -> Change:
        """Give a change the consent of this run, and its place in the journal."""
        consent = replace(repair.consent, accepts_loss=self.may_start_with_loss)
        change = replace(change, rejoining=repair.rejoining)
        return replace(change, consent=consent, effort=Effort.COMPLETE, repair_id=self.id)
