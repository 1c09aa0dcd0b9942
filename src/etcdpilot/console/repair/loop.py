"""Runs the rounds of `repair`: a look, the next step, its question, and its change.

Nothing is remembered between runs. After an interruption, the first look finds what is left.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections import defaultdict
from contextlib import AsyncExitStack
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

import click

from etcdpilot.console import endpoints
from etcdpilot.console.advice import say, select, selection
from etcdpilot.console.backup_stores import Finder
from etcdpilot.console.changes import confirm_removals, format_for
from etcdpilot.console.diagnosis import finding_text
from etcdpilot.console.dialog import confirm_steps
from etcdpilot.console.invocation import Invocation
from etcdpilot.console.recoveries import recover_cluster
from etcdpilot.console.repair.dialog import RepairDialog
from etcdpilot.console.repair.questions import ACCEPT_LOSS, Option, answer_to
from etcdpilot.console.repair.rebuild import RebuildDialog
from etcdpilot.console.repair.report import RepairReport
from etcdpilot.console.restores import after_text
from etcdpilot.console.text import indented, wrapped
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.consent import Consent, ShownCopy
from etcdpilot.model.edits import BinaryEdit, member_edits, spec_edits
from etcdpilot.model.errors import (
    Busy,
    ClusterFailed,
    EtcdpilotError,
    HostFailed,
    LeftUnhealthy,
    LockLost,
    Refused,
    SpecError,
)
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.next_step import RESTORES, ManualTask, NextStep, Question, Repair, Topic
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.survivors import RECOVERIES
from etcdpilot.state.directory import state_home
from etcdpilot.state.restores import unfinished
from etcdpilot.workflows.backup import restore
from etcdpilot.workflows.backup.restore_plans import RestoreOptions
from etcdpilot.workflows.change.interface import Change
from etcdpilot.workflows.commands.table import open_change
from etcdpilot.workflows.context.cluster_file import read_file
from etcdpilot.workflows.doctor.diagnose import diagnose_cluster, diagnose_external_cluster
from etcdpilot.workflows.doctor.unopened import diagnose_unopened
from etcdpilot.workflows.members.adopt import AdoptionOptions
from etcdpilot.workflows.members.in_place import correct_in_place
from etcdpilot.workflows.repair import external
from etcdpilot.workflows.repair.adoption import adopt, discard_if_unused, earlier_adoption
from etcdpilot.workflows.repair.containers import rebuild_of, regained_quorum
from etcdpilot.workflows.repair.external import REPAIR, next_external_step, question_about_guess
from etcdpilot.workflows.repair.histories import ABOUT_HISTORIES
from etcdpilot.workflows.repair.next_step import next_step
from etcdpilot.workflows.repair.only_cure import OnlyCure
from etcdpilot.workflows.repair.rebuild import Rebuild
from etcdpilot.workflows.repair.trials import after_edits

MOST_ROUNDS = 40
SETTLING_SECONDS = 8.0  # for members that have just started
LOADING_SECONDS = 45.0  # for those with a new database
LOCK_SECONDS = 40.0  # the lock of a killed command lasts for 30
PAUSE_SECONDS = 3.0
DECLINED = ("REF-001", "REF-002")
LATE_TOPICS = {"REF-043": Topic.DATA_LOSS} | dict.fromkeys(ABOUT_HISTORIES, Topic.HISTORY)
ADOPTION = (
    "This repair needs an adoption. Under systemd, members that get new files run etcdpilot's unit "
    "and binaries from then on, with the same options. Replaced files are kept as "
    "*.before-etcdpilot. Manifests of kubeadm are not edited. It may stop, change and start "
    "the members on all these hosts, also on those that you have not named: {}."
)


def show_suspicions(diagnosis: Diagnosis) -> None:
    """Show warnings such as data beside an empty cluster, which only a person can judge."""
    for finding in diagnosis.findings:
        if any(each.is_guess for each in member_edits(finding.remedy)):
            say(finding_text(finding) + "\n")


@dataclass
class RepairLoop:
    call: Invocation
    answers: list[Option]
    adoption: AdoptionOptions
    scratch: Path | None  # for the adoption of a dry run
    backup: str | None
    dry_run: bool
    tools_image: str = ""
    report: RepairReport = field(default_factory=RepairReport)
    # A repair is tried once for each set of faults.
    tried: dict[frozenset[str], list[Repair]] = field(default_factory=lambda: defaultdict(list))
    began_at: float = field(default_factory=lambda: time.monotonic())
    settled_at: float = 0.0
    obstacle: Remedy | None = None  # an input that the last attempt lacked; no trial shows that
    unconfirmed: Refused | None = None  # the removal that the last attempt would have included
    effort: Effort | None = None  # for its looks, once the gate has seen more than they did

    def run(self) -> None:
        """Return when nothing needs a repair. Otherwise raise what is left to do."""
        try:
            self.run_rounds()
        except Refused as refusal:
            file = self.report.cluster_file
            is_advised = any(each.selects for each in refusal.advice.commands)
            is_needless = refusal.code in DECLINED and not is_advised
            if file and is_needless and discard_if_unused(Path(file)):
                self.report.cluster_file = None
            raise

    def run_rounds(self) -> None:
        ctx = click.get_current_context()
        for _ in range(MOST_ROUNDS):
            # The files that were read over SSH last as long as their context.
            ctx.meta.pop(endpoints.ON_HOSTS, None)
            ctx.meta.pop(endpoints.IN_PODS, None)
            with click.Context(ctx.command, ctx.parent, ctx.info_name):
                is_settled = time.monotonic() > self.settled_at
                self.choose_cluster()
                diagnosis, step = asyncio.run(self.look_or_advise())
                self.report.verify(diagnosis.evidence, is_last=step is None)
                if self.continue_adoption(diagnosis):
                    continue
                if step is None:
                    show_suspicions(diagnosis)
                    return
                if is_settled or (isinstance(step, Repair) and step.command != REPAIR):
                    self.take(step, diagnosis)
                else:
                    time.sleep(PAUSE_SECONDS)
        raise LeftUnhealthy("The faults keep changing.", remedy=Remedy(Command("doctor --watch")))

    def choose_cluster(self) -> None:
        self.cluster = self.call.choose_cluster()
        if self.report.cluster_file is None:
            self.typed = selection()
        elif self.dry_run:
            select(self.typed)

    async def look_or_advise(self) -> tuple[Diagnosis, NextStep | None]:
        """If the cluster cannot be opened, give the advice of `doctor`: its site may be lost."""
        try:
            return await self.look()
        except EtcdpilotError as error:
            if not isinstance(self.cluster, endpoints.ExternalCluster):
                diagnosis = await diagnose_unopened(self.cluster.wanted, self.cluster.state, error)
                error.advice = Remedy(diagnosis.findings[0].remedy)
            raise

    async def look(self) -> tuple[Diagnosis, NextStep | None]:
        if isinstance(self.cluster, endpoints.ExternalCluster):
            self.config = self.cluster.config()
            diagnosis = await diagnose_external_cluster(
                self.config, self.cluster.name, effort=self.effort, probes_ports=True
            )
            return diagnosis, await next_external_step(
                self.config, diagnosis, self.tried_for(diagnosis)
            )
        async with endpoints.opened(self.cluster, self.call.external) as context:
            diagnosis = await diagnose_cluster(
                context, effort=self.effort, reads_volumes=self.effort is not None
            )
            if not diagnosis.is_bad and (rest := unfinished(context.state)) and rest.started:
                # A restore was interrupted in its last checks.
                command = Command.recorded(rest.verb).option("--lost", *rest.lost)
                return diagnosis, Repair(external.INTERRUPTED, Remedy(command), command)
            tried = [each.command for each in self.tried_for(diagnosis) if each.command]
            return diagnosis, await next_step(
                self.cluster, context, diagnosis, tried, has_backup=bool(self.backup)
            )

    def tried_for(self, diagnosis: Diagnosis) -> list[Repair]:
        faults = (f"{x.rule} {x.where}" for x in diagnosis.findings if x.severity.is_bad)
        return self.tried[frozenset(faults)]

    def continue_adoption(self, diagnosis: Diagnosis) -> bool:
        file = earlier_adoption(diagnosis.evidence) if diagnosis.evidence.installed else None
        if file is not None:
            endpoints.print_note(f"An earlier repair has adopted this cluster. Using {file}")
            self.use(file)
        return file is not None

    def use(self, file: Path) -> None:
        login = endpoints.ExternalCluster(user=self.call.external.user)
        self.call = replace(self.call, file=str(file), state=None, external=login)
        self.report.cluster_file = str(file)

    def take(self, step: NextStep, diagnosis: Diagnosis) -> None:
        cause = step.cause
        if isinstance(step, ManualTask):
            self.report.causes.setdefault((cause.rule, cause.where), cause)
            say("\n" + finding_text(replace(cause, remedy="") if diagnosis.inputs else cause))
            remedy = self.obstacle or step.remedy
            error = LeftUnhealthy("etcdpilot cannot repair this by itself.", remedy=remedy)
            raise error.with_facts(**step.facts)
        self.show_causes(step, diagnosis)
        if isinstance(step, Question) and step.caution:
            say(wrapped("! ", step.caution))
        repair = self.answer(step) if isinstance(step, Question) else step
        if repair in self.tried_for(diagnosis):
            if self.unconfirmed:
                raise self.unconfirmed.with_facts(topic=Topic.CONSENT.value)
            raise LeftUnhealthy("The last round has made no progress.", remedy=cause.remedy)
        if wording := external.wording_of(repair.remedy.edits):
            say(Remedy(*indented("", wording)))
        if self.dry_run and repair.command != REPAIR:
            asyncio.run(self.preview(repair))
            raise LeftUnhealthy("A repair is needed. This dry run has changed nothing.")
        rebuild = rebuild_of(diagnosis.evidence.installed)
        if repair.command == REPAIR and (rebuild or not diagnosis.evidence.manager.allows_repair):
            if rebuild or cause is not external.INTERRUPTED:
                self.tried_for(diagnosis).append(repair)
            if rebuild:
                self.rebuild(rebuild, diagnosis)
            else:
                self.repair_chart(diagnosis)
            self.settled_at = time.monotonic() + LOADING_SECONDS
        else:
            self.attempt(repair, diagnosis)

    def repair_chart(self, diagnosis: Diagnosis) -> None:
        from etcdpilot.console.repair.pods import ChartDialog
        from etcdpilot.workflows.repair.pods import ChartRepair

        repair = ChartRepair(click.get_current_context().meta[endpoints.IN_PODS], self.tools_image)
        options = (self.call, self.answers, self.backup, self.dry_run)
        dialog = RebuildDialog(*options, self.report, repair.rebuild)
        dialog.has_recovered = partial(regained_quorum, self.config, diagnosis)
        asyncio.run(ChartDialog(repair, dialog, self.config, diagnosis).run())

    def rebuild(self, rebuild: Rebuild, diagnosis: Diagnosis | None = None) -> RebuildDialog:
        """Only a data directory that the user has named has no diagnosis."""
        options = (self.call, self.answers, self.backup, self.dry_run)
        dialog = RebuildDialog(*options, self.report, rebuild, is_directory=diagnosis is None)
        if diagnosis is not None:
            dialog.has_recovered = partial(regained_quorum, self.config, diagnosis)
        asyncio.run(dialog.run())
        return dialog

    def show_causes(self, step: Repair | Question, diagnosis: Diagnosis) -> None:
        """Show each cause once. One step may make the edits of several findings."""
        edits = set(step.remedy.edits)
        cured = (x for x in diagnosis.findings if edits.intersection(member_edits(x.remedy)))
        for cause in (step.cause, *cured):
            if (cause.rule, cause.where) not in self.report.causes:
                self.report.causes[cause.rule, cause.where] = cause
                say("\n" + finding_text(replace(cause, remedy="")) + "\n")

    def attempt(self, repair: Repair, diagnosis: Diagnosis) -> None:
        """A failure leads to the next repair, but a failed recovery not to an older backup."""
        self.tried_for(diagnosis).append(repair)
        self.obstacle = self.unconfirmed = None
        try:
            self.carry_out(repair, diagnosis)
        except Busy as busy:
            if time.monotonic() > self.began_at + LOCK_SECONDS:
                raise
            endpoints.print_note(f"{busy.what} Waiting for its lock.")
            time.sleep(PAUSE_SECONDS)
            self.tried_for(diagnosis).pop()
        except EtcdpilotError as error:
            if self.asks_again(error, repair, diagnosis):
                return
            if repair.command == REPAIR:
                by_hand = None if Remedy(repair.cause.remedy).commands else repair.cause.remedy
                access = None if self.typed.hosts else external.MORE_ACCESS
                error.advice = Remedy(error.advice, by_hand, access)
                raise
            is_restore = repair.command is not None and repair.command.verb in RESTORES
            is_declined = isinstance(error, Refused) and error.code in DECLINED
            has_failed = isinstance(error, HostFailed | ClusterFailed)
            has_fallback = self.backup is not None and isinstance(error, Refused)
            has_fallback |= bool(error.facts.get("no_data"))
            if is_restore and has_failed and self.has_lost_host(diagnosis):
                self.tried_for(diagnosis).pop()  # it comes before a backup if the host returns
                has_fallback = True
            if (is_restore and not has_fallback) or is_declined or isinstance(error, LockLost):
                raise
            say(wrapped("! ", error.summary if REPAIR in error.advice.commands else error.whole))
            self.obstacle = error.whole if isinstance(error, SpecError) else None
            if isinstance(error, Refused) and error.code == "REF-003":
                self.unconfirmed = error
            if error.advice.edits:
                cause = replace(repair.cause, remedy=error.advice)
                self.take(question_about_guess(cause), diagnosis)

    def asks_again(self, error: EtcdpilotError, repair: Repair, diagnosis: Diagnosis) -> bool:
        """Handle a question of the gate. Return False for any other error."""
        is_restore = repair.command is not None and repair.command.verb in RESTORES
        if is_restore or not isinstance(error, Refused) or error.code not in LATE_TOPICS:
            return False
        if LATE_TOPICS[error.code] is Topic.DATA_LOSS:
            remedy = Remedy(*error.advice.lines()[:-1])
            answer = Repair(repair.cause, remedy, Command(words=("repair", ACCEPT_LOSS)))
            self.answer(
                Question(repair.cause, Topic.DATA_LOSS, f"{error.what} {error.why}", (answer,))
            )
            self.answers.append((ACCEPT_LOSS,))
        elif self.effort is not None and repair.consent.shown is None:
            raise error
        else:
            say(wrapped("! ", error.what))
            self.effort = Effort.COMPLETE
        self.tried_for(diagnosis).pop()
        return True

    def has_lost_host(self, earlier: Diagnosis) -> bool:
        before = earlier.inputs
        now = asyncio.run(self.look())[0].inputs
        if before is None or now is None:
            return False
        placed = {name for name, host in before.observed.reachable.items() if not host.is_stranded}
        stranded = (name for name, host in now.observed.reachable.items() if host.is_stranded)
        return not placed.isdisjoint((*now.observed.unreachable, *stranded))

    def answer(self, question: Question) -> Repair:
        if sys.stdin.isatty() and not self.dry_run:
            return answer_to(question, self.answers, None)
        _, *words = replace(REPAIR, again=True).selected(self.typed)
        again = Command(words=tuple(words), selects=False)
        return answer_to(question, self.answers, again.plus("--yes") if self.call.yes else again)

    def dialog(self, command: Command | None, *, saves: bool) -> RepairDialog:
        question = confirm_steps(yes=self.call.yes)
        if command and endpoints.if_managed(self.cluster):
            question = confirm_removals(tuple(map(str, command.arguments)), yes=self.call.yes)
        return RepairDialog(question, format_for(self.call), report=self.report, saves=saves)

    async def preview(self, repair: Repair) -> None:
        """Show the plan, except that of a restore, which would copy the data."""
        dialog = self.dialog(None, saves=False)
        if isinstance(self.cluster, endpoints.ExternalCluster):
            dialog.show_plan(await external.plan_of_repair(self.config, repair))
        elif repair.command and repair.command.verb not in RESTORES:
            async with open_change(repair.command, self.cluster) as change:
                edited = after_edits(change, spec_edits(repair.remedy))
                edited = self.as_repair(edited, repair, repair.command)
                dialog.show_plan(await endpoints.preview_on(self.cluster, edited))
        else:
            say(wrapped("", repair.remedy))

    def carry_out(self, repair: Repair, diagnosis: Diagnosis) -> None:
        command = repair.command
        if command == REPAIR:
            home = self.scratch or state_home()
            file = asyncio.run(adopt(diagnosis.evidence, self.adoption, home))
            self.use(file)
            hosts = (f"{each.host} ({each.name})" for each in read_file(file)[0].members)
            say(wrapped("! ", ADOPTION.format(", ".join(hosts))))
            return
        dialog = self.dialog(command, saves=not (command and command.verb in RESTORES))
        if command is None:
            edits = [
                replace(x, folder=self.adoption.etcd_dir) if isinstance(x, BinaryEdit) else x
                for x in member_edits(repair.remedy)
            ]
            asyncio.run(correct_in_place(self.config, edits, dialog, self.consent_for(repair)))
        elif command.verb in RECOVERIES:
            self.recover(repair, command, dialog)
        else:
            asyncio.run(self.execute(repair, command, dialog))
        self.settled_at = time.monotonic() + SETTLING_SECONDS

    async def execute(self, repair: Repair, command: Command, dialog: RepairDialog) -> None:
        managed = endpoints.if_managed(self.cluster)
        async with AsyncExitStack() as stack:
            if managed and self.backup and command.words[:2] == ("restore", "latest"):
                finder = Finder(self.call.file, self.call.state, None)
                source = await stack.enter_async_context(finder.snapshot(self.backup))
                terms = restore.terms_for(managed.state, source.manifest)
                file = restore.SnapshotFile(source.path, source.name, terms, source.is_temporary)
                options = RestoreOptions(lost=command.values_of("--lost"))
                change = restore.restoring(managed.state, file, options)
            elif managed and command.words[:2] == ("restore", "latest"):
                options = RestoreOptions(lost=command.values_of("--lost"))
                change = restore.BestBackupRestore(None, options, files=stack).change
            else:
                change = await stack.enter_async_context(open_change(command, managed))
            change = after_edits(change, spec_edits(repair.remedy))
            change = self.as_repair(change, repair, command)
            await endpoints.execute_on(self.cluster, change, dialog)
        if dialog.unhealthy and dialog.unhealthy.advice.edits:
            raise dialog.unhealthy
        if managed and command.verb == "restore":
            say(after_text(managed.wanted, restore.completed_restore(managed.state)))

    def as_repair(self, change: Change, repair: Repair, command: Command) -> Change:
        """Give a user's command the limits of a repair, and the consent of this run."""
        limit, consent = self.only_cure(repair, command), self.consent_for(repair)
        return replace(change, limit=limit, consent=consent, effort=Effort.COMPLETE)

    def consent_for(self, repair: Repair) -> Consent:
        return replace(repair.consent, accepts_loss=(ACCEPT_LOSS,) in self.answers)

    def only_cure(self, repair: Repair, command: Command) -> OnlyCure:
        if self.backup and command.words[:2] == ("restore", "latest"):
            command = Command(words=("restore", self.backup, *command.words[2:]))
        return OnlyCure(Remedy(*spec_edits(repair.remedy), command))

    def recover(
        self,
        repair: Repair,
        command: Command,
        dialog: RepairDialog,
        shown_loss: tuple[str, ...] | None = None,
    ) -> None:
        """Only the copies of the data show a loss, or separate histories. Then ask again.

        An answer on a terminal covers only what its question has shown.
        """
        if (ACCEPT_LOSS,) in self.answers:
            shown_loss = None
        accepts = ACCEPT_LOSS in command.words or (ACCEPT_LOSS,) in self.answers
        lost, limit = command.values_of("--lost"), self.only_cure(repair, command)
        options = RestoreOptions(command.verb, lost, False, accepts, shown_loss)
        member = next(iter(command.values_of("--member")), None)
        try:
            recover_cluster(
                self.call, options, member, None, self.backup, dialog, limit, repair.consent
            )
        except Refused as refusal:
            ways = [x for x in refusal.advice.commands if x.verb in RECOVERIES]
            topic = LATE_TOPICS.get(refusal.code)
            if topic is None or not ways:
                raise
            consent = repair.consent
            if topic is Topic.HISTORY:
                shown = (ShownCopy(**each) for each in refusal.facts.get("copies", ()))
                consent = Consent(shown=tuple(shown))
            else:
                shown_loss = tuple(refusal.why.splitlines())
            answers = (Repair(repair.cause, Remedy(x), x, consent=consent) for x in ways)
            text = f"{refusal.what}\n{refusal.why}"
            chosen = self.answer(Question(repair.cause, topic, text, tuple(answers)))
            consent = chosen.consent if topic is Topic.HISTORY else repair.consent
            is_same = (shown_loss, consent) == (options.shown_loss, repair.consent)
            if chosen.command is None or (chosen.command.words == command.words and is_same):
                raise
            self.recover(replace(repair, consent=consent), chosen.command, dialog, shown_loss)
