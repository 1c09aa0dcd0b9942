"""Defines what the loop of `repair` needs from a platform, and from the one who runs it."""

from __future__ import annotations

import secrets
from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable
from contextlib import AbstractAsyncContextManager, AbstractContextManager, ExitStack
from copy import replace
from dataclasses import dataclass, field
from itertools import chain
from typing import TYPE_CHECKING, Protocol

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.model.advice import Advice, Command, Remedy, Word
from etcdpilot.model.findings import Finding
from etcdpilot.model.losses import LossReport
from etcdpilot.model.next_step import (
    ACCEPT_LOSS,
    NEW_HOST,
    ManualTask,
    Means,
    NextStep,
    Option,
    Question,
    Repair,
    Topic,
)
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.repair_picture import Cure, Move, Picture
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.restore_record import Restore
from etcdpilot.planning.repair.classifier import Wishes, classify
from etcdpilot.planning.repair.member_verdicts import PlatformFacts
from etcdpilot.workflows.change.change_interface import Change, Dialog
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.repair.repair_dialog import RepairDialog
from etcdpilot.workflows.repair.report import RepairReport

if TYPE_CHECKING:
    from etcdpilot.workflows.backup.source_choice import ChosenSource
    from etcdpilot.workflows.members.adoption_options import AdoptionOptions

MOST_COMPACTIONS = 3  # of one kind, if crashes of a member interrupt them
AS_TYPED = {
    "repair": Command("repair", again=True),
    "restore": Command("restore", again=True),
    "undo": Command("undo", again=True),
}


@dataclass(eq=False)
class RepairPlatform(ABC):
    """Holds one observation of a cluster, and knows how to make a move on its kind of members.

    There is one for a cluster file, services, containers, charts and k3s. The rule table says which
    move is made, and the platform only how. `next_step.next_step_of` asks it in the same order for
    all of them.
    """

    cluster: Cluster  # that the repair aims at
    diagnosis: Diagnosis
    attempts: Attempts

    def __post_init__(self) -> None:
        self.before_diagnosis = self.attempts.so_far()  # a later one must not change the picture
        self.wishes, self.facts = Wishes(), PlatformFacts()
        self.restore: Restore | None = None  # an interrupted one, if there is a record of it

    @property
    def machine(self) -> str:
        """Return what a member runs on: "host" or "node"."""
        return self.cluster.wanted.abilities.machine

    @property
    def picture(self) -> Picture:
        """Return the state of the cluster, as the classifier sums it up for the rule table."""
        return classify(self.diagnosis, self.before_diagnosis, self.wishes, self.facts)

    @property
    @abstractmethod
    def has_faults(self) -> bool:
        """Tell whether anything calls for a repair."""

    def step_before_table(self) -> NextStep | None:
        """Return what must be done before the picture can be trusted, if anything."""
        return None

    @abstractmethod
    async def checked(self, step: NextStep | None, run: RepairRun | None) -> NextStep | None:
        """Fit the step of the rule table to what its picture lacks, such as probes of hosts."""

    def last_word(self, step: NextStep | None, run: RepairRun | None) -> NextStep | None:
        """Add what only this platform has to any next step, or put something else in its place."""
        return step

    def task(self, fault: Finding) -> ManualTask:
        """Return the task for a fault that `repair` cannot cure."""
        return ManualTask(fault, Remedy(fault.remedy))

    def places_new_hosts(self, move: Move) -> bool:
        """Tell whether the members that this move gives up can then get the hosts of --new-host."""
        return self.cluster.owns_configuration

    @abstractmethod
    async def would_help(self, repair: Repair) -> bool:
        """Tell whether the repair has anything to do, by planning it without any change.

        Raises the refusal of that plan.
        """

    @abstractmethod
    async def carry_out(self, repair: Repair, run: RepairRun) -> None:
        """Plan the repair under the lock, and take its steps. A dry run only shows the plan."""

    # Each of these yields the repairs, questions or tasks that could make a move, the gentlest
    # first. `moves.steps_for` has the table that selects one. By default, a platform has no way.

    def corrections(self, names: tuple[str, ...]) -> Iterable[NextStep]:
        """Correct the files or the peer URLs of these members."""
        return ()

    def starts(self, cause: Finding, names: tuple[str, ...]) -> Iterable[NextStep]:
        """Start these members, or restart them if they hang."""
        return ()

    def endings(self, cause: Finding, names: tuple[str, ...]) -> Iterable[NextStep]:
        """Stop the members that are back with the data from before a rebuild, and rename it."""
        return ()

    def rejoins(self, cause: Finding, move: Move, picture: Picture) -> Iterable[NextStep]:
        """Let the move's member rejoin, or for the cure REMOVE only remove it."""
        return ()

    def promotions(self, cause: Finding, move: Move, picture: Picture) -> Iterable[NextStep]:
        """Make the move's learner a voter."""
        return ()

    def host_replacements(self, cause: Finding, name: str, picture: Picture) -> Iterable[NextStep]:
        """Install this member on another host."""
        return ()

    def renewals(self, cause: Finding, *, is_after_start: bool = False) -> Iterable[NextStep]:
        """Give the members valid certificates."""
        return ()

    def larger_quotas(self, cause: Finding) -> Iterable[NextStep]:
        """Give a full database more room."""
        return ()

    def completions(self) -> Iterable[NextStep]:
        """Finish an interrupted repair, although all members work."""
        return ()

    def rebuilds(
        self, cause: Finding, lost: tuple[str, ...], picture: Picture
    ) -> Iterable[NextStep]:
        """Replace the data of all members but the `lost`."""
        return ()

    def rebuild_completions(self, cause: Finding, lost: tuple[str, ...]) -> Iterable[NextStep]:
        """Finish an interrupted rebuild or restore."""
        return ()

    def tasks(self, cause: Finding, idle: tuple[str, ...], picture: Picture) -> Iterable[NextStep]:
        """Say what a person must do, because no repair is left."""
        return ()


class RepairUser(Protocol):
    """Is the terminal or the dashboard to `repair`: it prints and asks, and decides nothing."""

    def select(self, file: str | None) -> AbstractContextManager[Cluster]:
        """Find the cluster that the user has selected, again for each round (`as_found_now`).

        `file` is the cluster file of an earlier adoption, once a round has found one.
        """

    @property
    def selected_by(self) -> str:
        """Return a text that is the same for each command that selects the cluster in this way."""

    def add_hosts(self, hosts: tuple[str, ...]) -> None:
        """Select the cluster from now on as if --host had named these hosts too."""

    def open_backup(self, path: str) -> AbstractAsyncContextManager[BackupInput]:
        """Fetch the snapshot that --backup names, as a local file for the time of the context."""

    def tell(self, advice: Advice, mark: str = "! ") -> None:
        """Print a notice, with `mark` before it."""

    def show_finding(self, finding: Finding) -> None:
        """Print a finding of the diagnosis, such as the cause of the next repair."""

    def show_copies(self, copies: ChosenSource, best: DataCopy | None) -> None:
        """Show the copies of the data that were read, and the `best` one for a rebuild."""

    def show_loss(self, loss: LossReport) -> None:
        """Show which writes would be lost, unless the same report was the last one shown."""

    def show_restored(self, cluster: Cluster) -> None:
        """Show the result of the restore that has just rebuilt this cluster."""

    def ask(self, question: Question, given: Collection[Option]) -> Repair:
        """Ask a person, and return the repair that they choose.

        If nobody answers, raise Refused with the options that would give an answer.
        """

    def confirm(self, plan: Plan) -> None:
        """Ask whether to carry out a plan that changes only files. Raise Refused if not."""

    def dialog(self) -> Dialog:
        """Return the dialog that shows a plan, asks for confirmation, and shows progress."""


@dataclass
class Attempts:
    """Remembers which repairs one run has tried, and in which state, so that it repeats none."""

    made: list[tuple[Picture, frozenset[str], Repair]] = field(default_factory=list)
    beside_quorum: list[Move] = field(default_factory=list)
    spoiled: set[str] = field(default_factory=set)  # a failed start has shown damaged data
    may_forget_last: bool = False
    has_forgotten_cure: bool = False

    def so_far(self) -> Attempts:
        """Return a copy that later attempts do not change."""
        return Attempts(list(self.made), list(self.beside_quorum), set(self.spoiled))

    def note(self, platform: RepairPlatform, repair: Repair, *, has_run: bool = True) -> None:
        """Record that a repair was tried in the platform's present state.

        `has_run` is False if it was refused. An attempt beside a quorum is forgotten if the next
        one finds that quorum gone, so that it can be tried again once the quorum is back. Only one
        that has run is forgotten, because it may have cost the quorum itself.
        """
        has_quorum = platform.picture.has_quorum
        if self.may_forget_last and not has_quorum:
            *_, last = self.made.pop()
            if self.beside_quorum[-1:] == [last.move]:
                self.beside_quorum.pop()
                self.has_forgotten_cure = True
        is_cure = has_run and has_quorum and repair.means is Means.PLAN
        was_refused = has_quorum and not has_run
        self.may_forget_last = was_refused or (is_cure and not self.has_forgotten_cure)
        self.made.append((platform.picture, faults_of(platform), repair))
        if is_cure:
            self.beside_quorum.append(repair.move)
        if has_run and repair.move.cure in (Cure.REBUILD, Cure.FINISH_REBUILD):
            self.spoiled.clear()
        elif has_run:
            self.spoiled.difference_update(repair.move.members)

    def has_tried(self, platform: RepairPlatform, repair: Repair) -> bool:
        """Tell whether this repair was tried with the same picture and errors.

        That keeps the loop finite. A repair that frees space also counts as tried after
        `MOST_COMPACTIONS` attempts in any state.
        """
        if repair.move.cure is Cure.FREE_SPACE:  # a crash loop gives each look another state
            attempts = sum(repair.is_same(each) for *_, each in self.made)
            if attempts >= MOST_COMPACTIONS:
                return True
        now = (platform.picture, faults_of(platform))
        return any(
            (picture, faults) == now and repair.is_same(earlier)
            for picture, faults, earlier in self.made
        )

    def has_made(self, cure: Cure) -> bool:
        """Tell whether this run has tried any repair with this cure."""
        return any(each.move.cure is cure for *_, each in self.made)

    def has_edited(self, member: InstalledMember | None) -> bool:
        """Tell whether a repair of this run has made an edit for this member, such as a start."""
        edits = chain.from_iterable(repair.member_edits for *_, repair in self.made)
        return member is not None and any(edit.target.is_for(member) for edit in edits)

    def treated(self, cure: Cure) -> set[str]:
        """Name the members that this run has given this cure, such as a start, beside a quorum."""
        names: set[str] = set()
        for move in self.beside_quorum:
            if move.cure is cure:
                names.update(move.members)
        return names


def faults_of(platform: RepairPlatform) -> frozenset[str]:
    """Return the code and the place of each error in the diagnosis, for comparing two rounds."""
    findings = platform.diagnosis.findings
    return frozenset(
        f"{finding.rule} {finding.where}" for finding in findings if finding.severity.is_bad
    )


@dataclass
class RepairRun:
    """Holds the options of one `etcdpilot repair`, and what it has asked and done so far."""

    user: RepairUser
    options: list[Option]
    adoption: AdoptionOptions
    backup: str | None = None
    dry_run: bool = False
    tools_image: str = ""
    verb: str = "repair"  # or `restore` or `undo`, which repair nothing else
    restores: bool = False  # until the members have the data of `backup`, however good theirs is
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
    def again(self) -> Command:
        """Return the command that the user has typed."""
        return AS_TYPED[self.verb]

    @property
    def selection(self) -> object:
        """Return a value that changes when the next round will select the cluster differently.

        That happens after an earlier adoption was found, or further hosts were tried.
        """
        return self.report.cluster_file, self.has_tried_other_hosts

    @property
    def lost(self) -> list[str]:
        """Name the members whose hosts the user has declared lost with --lost."""
        return self.values_of("--lost")

    @property
    def named(self) -> tuple[str, ...]:
        """Name the members whose data the user wants to keep, as given with --member."""
        return tuple(self.values_of("--member"))

    @property
    def new_hosts(self) -> list[str]:
        """Return the hosts that the user offers for lost members with --new-host."""
        return self.values_of(NEW_HOST[0])

    def values_of(self, name: Word) -> list[str]:
        """Return each value that this option of the command line was given."""
        return [str(option[1]) for option in self.options if option[0] == name]

    @property
    def may_start_with_loss(self) -> bool:
        """Tell whether members may start behind their backup, or without room for a copy.

        An answer in this run allows that, or --accept-data-loss.
        """
        return self.has_allowed_lossy_start or ACCEPT_LOSS in self.options

    def answer(self, question: Question) -> Repair:
        """Return the repair that the command line's options choose, and ask a person if none."""
        return question.answered_by(self.options) or self.ask(question)

    def ask(self, question: Question) -> Repair:
        """Ask a person, and return the repair that they choose.

        Their first choice of a history covers only the writes that were shown. If clients keep
        writing, no such answer ever holds. So the second question says that it covers later writes
        too.
        """
        if question.topic is Topic.HISTORY:
            if self.has_chosen_history and question.loss and question.loss.open_ended:
                question = question.covering_later_writes()
            self.has_chosen_history = True
        self.report.loss = question.loss or self.report.loss
        return self.user.ask(question, self.options)

    def show_loss(self, loss: LossReport | None) -> None:
        """Show the user which writes would be lost, if any, and keep that for the final report."""
        if loss is not None:
            self.report.loss = loss
            self.user.show_loss(loss)

    def dialog(self, *, saves: bool) -> RepairDialog:
        """Return the dialog for one change, which also notes its steps in the report.

        `saves`: a snapshot is saved before the change.
        """
        return RepairDialog(self.user.dialog(), self.user.tell, self.report, saves)

    async def execute(self, cluster: Cluster, change: Change, *, saves: bool) -> RepairDialog:
        """Plan a change under the lock, ask, and take its steps. A dry run only shows the plan."""
        from etcdpilot.workflows.change.execute import execute, preview

        dialog = self.dialog(saves=saves)
        if self.dry_run:
            dialog.show_plan(await preview(cluster, change))
        else:
            await execute(cluster, replace(change, save_snapshot=dialog.save_snapshot), dialog)
        return dialog

    def as_repair(self, change: Change, repair: Repair) -> Change:
        """Return the change with the user's consent, marked as part of this run."""
        consent = replace(repair.consent, accepts_loss=self.may_start_with_loss)
        change = replace(change, rejoining=repair.rejoining)
        return replace(change, consent=consent, repair_id=self.id)
