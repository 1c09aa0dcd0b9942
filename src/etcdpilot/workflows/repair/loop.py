"""Runs the rounds of `repair`: a look, the next step, its question, and its change.

Nothing is remembered between runs. After an interruption, the first look finds what is left.
Clients wait while modules load, so those of other platforms and of losses load on demand.
"""

import asyncio
import time
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from etcdpilot.libs.countdown import waiting_up_to
from etcdpilot.libs.memory import ABOVE_LEAVES, return_large_blocks
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.codes.names import FAILING_HEALTH_CHECK
from etcdpilot.model.consent import Consent, ShownCopy
from etcdpilot.model.errors import (
    Busy,
    EtcdpilotError,
    HostFailed,
    LeftUnhealthy,
    LockLost,
    Refused,
    SpecError,
    StalePlanError,
)
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.findings import Finding, HealthQuestion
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
from etcdpilot.model.repair_picture import Cure, HostState, MemberPicture, Seat
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.survivors import RECOVERIES
from etcdpilot.model.reports.way_back import by_restore
from etcdpilot.state.records import GIVEN_UP
from etcdpilot.state.store_patience import store_patience
from etcdpilot.workflows.context.selected_cluster import SelectedCluster
from etcdpilot.workflows.doctor.diagnose import diagnose_cluster
from etcdpilot.workflows.doctor.past_data import note_losses
from etcdpilot.workflows.doctor.root_password import password_refusal
from etcdpilot.workflows.repair.advice_in_run import (
    advises_with_cluster,
    after_lost_lock,
    while_repairing,
)
from etcdpilot.workflows.repair.going_back import must_go_back, use_restore
from etcdpilot.workflows.repair.guesses import question_about_guess, wording_of
from etcdpilot.workflows.repair.interface import ForeignCluster, RepairPlatform, RepairRun
from etcdpilot.workflows.repair.lost_writes import losses_to_settle, settle_losses
from etcdpilot.workflows.repair.next_step import (
    ABOUT_HISTORIES,
    REBUILDS,
    answers_in,
    is_about_loss,
    require_choice_honoured,
)
from etcdpilot.workflows.repair.own_next_step import own_next_step, own_platform, without_ca_key
from etcdpilot.workflows.repair.report import MadeMove
from etcdpilot.workflows.repair.space import can_be_measured, with_space_forecast
from etcdpilot.workflows.repair.symptoms import task_for

MOST_ROUNDS = 40
SETTLING_SECONDS = 8.0  # for members that have just started
LOADING_SECONDS = 45.0  # for those with a new database
LOCK_SECONDS = 40.0  # the lock of a killed command lasts for 30
CHECK_SECONDS = 35.0  # until the next health check, which Docker runs every 30 by default
PAUSE_SECONDS = 3.0
RESET_PASSWORD = ("--reset-password",)
ALARMS = ("DATA-004", "DATA-005")
NO_QUORUM = "CLU-003"
NEARLY_FULL = "DATA-006"
UNREACHABLE_FROM_HERE = "CLU-018"
DECLINED = ("REF-001", "REF-002")
LATE_TOPICS = {"REF-043": Topic.DATA_LOSS} | dict.fromkeys(ABOUT_HISTORIES, Topic.HISTORY)


@dataclass
class RepairLoop:
    run: RepairRun
    began_at: float = field(default_factory=lambda: time.monotonic())
    settled_at: float = 0.0
    pause: float = 0.2
    has_reset_password: bool = False
    answered: Repair | None = None  # by a person, at the last look
    accepted: LossReport | None = None  # what they were shown
    made: MadeMove | None = None  # the last attempt, if it has succeeded
    failure: EtcdpilotError | None = None  # of the last attempt
    effort: Effort | None = None  # for its looks, once the gate has seen more than they did

    def repair(self) -> None:
        """Return when nothing needs a repair. Otherwise raise what is left to do."""
        return_large_blocks(ABOVE_LEAVES)
        report = self.run.report
        try:
            for _ in range(MOST_ROUNDS):
                patience = store_patience(waits=self.run.backup is not None)
                with patience, self.run.user.select(report.cluster_file) as cluster:
                    if self.is_done_after_round(cluster):
                        return
        except Refused as refusal:
            from etcdpilot.workflows.repair.adoption import discard_if_unused

            is_needless = refusal.code in DECLINED and not advises_with_cluster(refusal)
            if report.cluster_file and is_needless and discard_if_unused(Path(report.cluster_file)):
                report.cluster_file = None
            raise
        raise LeftUnhealthy("The faults keep changing.", remedy=Remedy(Command("doctor --watch")))

    def describe_if_rebuilt(self, diagnosis: Diagnosis) -> None:
        """Only the last look may call this: a further one would use that cluster file."""
        report = self.run.report
        if report.is_rebuilt_in_place and not report.cluster_file:
            from etcdpilot.workflows.repair.adoption import describe_rebuilt

            asyncio.run(describe_rebuilt(diagnosis.evidence.installed, self.run))

    def is_done_after_round(self, cluster: SelectedCluster | ForeignCluster) -> bool:
        """Look once, then act or wait. A member that is still starting is not taken for failed."""
        run, is_settled = self.run, time.monotonic() > self.settled_at
        platform, step = asyncio.run(self.look(cluster))
        diagnosis = platform.diagnosis
        if self.made is not None:
            self.made.after = platform.picture
        run.report.verify(diagnosis.evidence, is_last=step is None)
        if (
            isinstance(step, ManualTask)
            and step.cause.rule == FAILING_HEALTH_CHECK
            and run.report.moves
        ):
            is_settled = time.monotonic() > self.settled_at + CHECK_SECONDS
        if step is None or (is_settled and isinstance(step, ManualTask)):
            self.explain_unused_reset(diagnosis, step)
        evidence = diagnosis.evidence
        if file := adopted_file(cluster, diagnosis):
            run.user.tell(f"An earlier repair has adopted this cluster. Using {file}")
            run.report.cluster_file = str(file)
        elif losses := losses_to_settle(diagnosis, step, run):
            self.show_doubts(diagnosis, losses)
            settle_losses(losses, evidence, cluster, run)
        elif step is None:
            if run.backup and must_go_back(run) and not run.report.changes:
                raise use_restore(run.backup)
            self.show_doubts(diagnosis)
            self.describe_if_rebuilt(diagnosis)
            return True
        elif diagnosis.quorum.may_be_electing and not (self.settled_at or isinstance(step, Repair)):
            self.settled_at = time.monotonic() + PAUSE_SECONDS
        elif is_settled or not may_pass_by_itself(step):
            self.take(step, platform)
        else:
            self.wait_for_members()
        return False

    def explain_unused_reset(self, diagnosis: Diagnosis, task: NextStep | None) -> None:
        """Say why --reset-password has set no password. Raise it if the user still needs one."""
        if RESET_PASSWORD not in self.run.options or self.has_reset_password:
            return
        evidence = diagnosis.evidence
        if evidence.managed or not evidence.auth_enabled:
            self.run.user.tell(
                "--reset-password was not used: no member has refused the password of root."
            )
            return
        refusal = password_refusal(evidence)
        if task is None:
            raise refusal
        self.run.user.tell(f"--reset-password was not used. {refusal.what}")

    def wait_for_members(self) -> None:
        """Pause before the next look: briefly at first, because most members are up soon."""
        self.pause = min(2 * self.pause, PAUSE_SECONDS)
        with waiting_up_to(self.settled_at - time.monotonic()):
            time.sleep(self.pause)

    def show_doubts(self, diagnosis: Diagnosis, others: Collection[Finding] = ()) -> None:
        """Show what speaks against a success, such as data beside an empty cluster."""
        for finding in (each for each in diagnosis.findings if each not in others):
            if (
                finding.denies is HealthQuestion.DATA
                or finding.rule == UNREACHABLE_FROM_HERE
                or finding.facts.is_guess
            ):
                self.run.user.show_finding(finding)
        for gap in diagnosis.evidence.unseen_certificates:
            self.run.user.tell(f"Not checked: {gap}")

    async def look(
        self, cluster: SelectedCluster | ForeignCluster
    ) -> tuple[RepairPlatform, NextStep | None]:
        run, effort = self.run, self.effort
        if not run.dry_run:
            run.report.continue_earlier(selection_of(cluster))
        if isinstance(cluster, ForeignCluster):
            from etcdpilot.workflows.doctor.external import diagnose_external_cluster
            from etcdpilot.workflows.repair.foreign_next_step import foreign_next_step

            cluster = replace(cluster, ca_key=run.adoption.ca_key)
            diagnosis = await diagnose_external_cluster(
                cluster.config, cluster.name, effort=effort, probes_ports=True, is_for_repair=True
            )
            if can_be_measured(diagnosis):
                from etcdpilot.workflows.context.external import open_endpoints

                async with open_endpoints(cluster.config) as connection:
                    diagnosis = await with_space_forecast(diagnosis, connection, run)
            is_settled = time.monotonic() > self.settled_at
            return await foreign_next_step(
                cluster, diagnosis, run.attempts, run, is_settled=is_settled
            )
        try:
            async with cluster.open() as context:
                run.user.log_in(context.connection)
                await context.hosts.watch_lost(run.lost)
                diagnosis = await diagnose_cluster(
                    context, effort=effort, reads_volumes=bool(effort), is_for_repair=True
                )
                note_losses(diagnosis.evidence, context.state)
                async with own_platform(cluster, context, diagnosis, run, effort) as platform:
                    run.report.edits = (*platform.goal.left, *platform.goal.inseparable)
                    run.report.unfinished = list(platform.own_moves.unfinished())
                    gone = platform.picture.names(is_gone)
                    run.report.way_to = partial(by_restore, lost=gone)
                    step = await own_next_step(platform, run)
                    if step is None:  # a change was killed in its last step
                        run.report.given_up += (x for x in context.state.read(GIVEN_UP) if x.name)
                    return platform, step
        except EtcdpilotError as error:  # give the advice of `doctor`: the site may be lost
            from etcdpilot.workflows.doctor.unopened import diagnose_unopened

            diagnosis = await diagnose_unopened(cluster.wanted, cluster.state, error)
            if error.facts.get("setting") == "adopted.ca-key" and error.edits:
                return await self.look(without_ca_key(cluster, diagnosis.findings[0], error, run))
            error.advice = Remedy(diagnosis.findings[0].remedy)
            raise

    def take(self, step: NextStep, platform: RepairPlatform) -> None:
        """Make a repair, ask its question, or leave it to a person.

        A person takes time, so their answer counts only if the next look asks the same.
        """
        answered, self.answered = self.answered, None
        if isinstance(step, ManualTask):
            from etcdpilot.workflows.repair.losses import report_of_kept_copies

            self.describe_if_rebuilt(platform.diagnosis)
            error = self.leaving_to_person(step, platform.diagnosis)
            if not self.run.backup and (
                loss := asyncio.run(report_of_kept_copies(platform, self.run))
            ):
                self.run.show_loss(loss)
                offers = map(loss.offer_of, loss.offers)
                error.advice, error.loss = Remedy(error.advice, *offers), loss
            raise error
        self.show_causes(step, platform.diagnosis)
        if isinstance(step, Repair):
            self.attempt(step, platform)
        elif answered and self.still_holds(answered, step, platform):
            self.attempt(answered, platform)
        else:
            self.ask(step, platform)

    def ask(self, question: Question, platform: RepairPlatform) -> None:
        """Show the loss also if an option gives the answer. A rebuild shows it with its plan."""
        run = self.run
        if question.caution:
            run.user.tell(question.caution)
        repair = question.answered_by(run.options)
        shows_loss_now = repair is None or repair.move.cure is not Cure.REBUILD or run.dry_run
        if shows_loss_now and is_about_loss(question):
            from etcdpilot.workflows.repair.losses import with_loss_report

            question = asyncio.run(with_loss_report(question, platform, run))
        if repair is not None:
            run.show_loss(question.loss)
            self.attempt(repair, platform)
            return
        self.answered, self.accepted = run.ask(question), question.loss
        for option in self.answered.options:
            if option[0] == NEW_HOST[0]:
                run.options += self.answered.options
            elif option[0] == "--backup":
                run.backup = str(option[1])

    def still_holds(self, answer: Repair, question: Question, platform: RepairPlatform) -> bool:
        """Tell whether the same is asked again, and no further copy has gone meanwhile."""
        if not any(answer.is_same(each) for each in question.answers):
            return False
        if self.accepted is None or question.topic is Topic.HISTORY:  # the gate checks that
            return True
        from etcdpilot.workflows.repair.losses import with_loss_report

        now = asyncio.run(with_loss_report(question, platform, self.run, seconds=0.0)).loss
        if now is None or self.accepted.covers(now):
            return True
        self.run.user.tell("More data was lost since the question, so your answer does not count.")
        return False

    def leaving_to_person(self, task: ManualTask, diagnosis: Diagnosis) -> EtcdpilotError:
        cause, manager = task.cause, diagnosis.evidence.manager
        self.run.report.causes.setdefault((cause.rule, cause.where), cause)
        self.run.user.show_finding(replace(cause, remedy="") if diagnosis.inputs else cause)
        has_one_way = manager.owns_members and not (manager.allows_repair or diagnosis.inputs)
        if isinstance(self.failure, SpecError | Refused):  # no trial shows that
            task = task_for(cause, self.failure)
        elif self.failure and has_one_way:
            self.failure.advice = Remedy(self.failure.advice, task.remedy)
            return self.failure  # with its own exit code
        what = "etcdpilot cannot repair this by itself."
        if "topic" in task.facts:
            return Refused(what, remedy=task.remedy, code="REF-001").with_facts(**task.facts)
        error = LeftUnhealthy(what, remedy=task.remedy).with_facts(**task.facts)
        error.promise = cause.facts.promise
        return error

    def show_causes(self, step: Repair | Question, diagnosis: Diagnosis) -> None:
        """Show each cause once. One step may make the edits of several findings."""
        repairs = (each for each in answers_in(step) if isinstance(each, Repair))
        edits, shown = {edit for each in repairs for edit in each.edits}, self.run.report.causes
        cured = (x for x in diagnosis.findings if edits.intersection(x.facts.edits))
        alarms = (x for x in diagnosis.findings if x.rule in ALARMS)  # writes are refused
        rebuilds = isinstance(step, Repair) and step.move.cure is Cure.REBUILD
        outage = (x for x in diagnosis.findings if rebuilds and x.rule == NO_QUORUM)
        for cause in (*alarms, step.cause, *cured, *outage):
            if (cause.rule, cause.where) not in shown:
                shown[cause.rule, cause.where] = cause
                self.run.user.show_finding(replace(cause, remedy=""))

    def attempt(self, repair: Repair, platform: RepairPlatform) -> None:
        """Carry out a repair. Whether it has helped is for the next look to say."""
        run, selection = self.run, self.run.selection
        if run.attempts.has_tried(platform, repair):
            raise LeftUnhealthy("The last round has made no progress.", remedy=repair.cause.remedy)
        require_choice_honoured(repair, platform, run)
        if wording := wording_of(repair.edits):
            run.user.tell(wording, "")
        self.failure = self.made = None
        try:
            asyncio.run(platform.carry_out(repair, run))
        except Busy as busy:
            if time.monotonic() > self.began_at + LOCK_SECONDS:
                raise
            run.user.tell(f"{busy.what} Waiting for its lock.", "… ")
            time.sleep(PAUSE_SECONDS)
        except EtcdpilotError as error:
            if isinstance(error, Refused) and error.code in LATE_TOPICS:
                self.ask_late(error, repair, platform)
            else:
                self.go_on_after(error, repair, platform)
        else:
            if run.selection != selection:  # that changes nothing
                return
            if run.dry_run:
                raise LeftUnhealthy("A repair is needed. This dry run has changed nothing.")
            run.attempts.note(platform, repair)
            self.has_reset_password |= RESET_PASSWORD in repair.options
            self.made = MadeMove(repair.move, platform.picture)
            run.report.moves.append(self.made)
            pause = LOADING_SECONDS if run.report.unverified else SETTLING_SECONDS
            self.settled_at = time.monotonic() + pause

    def go_on_after(self, error: EtcdpilotError, repair: Repair, platform: RepairPlatform) -> None:
        """Note a failure, so that the next round takes another move. Raise it if none may."""
        if isinstance(error, LockLost):
            error.advice = after_lost_lock(error.advice)
        is_declined = isinstance(error, Refused) and error.code in DECLINED
        lacks_room = "disks" in error.facts  # any other way would fill the same disk
        is_cut_off = "peer_urls" in error.facts  # or would need the same connection
        if (
            is_declined
            or lacks_room
            or is_cut_off
            or isinstance(error, LockLost)
            or self.run.dry_run
        ):
            raise error
        if repair.move.cure in REBUILDS and not self.may_rebuild_again(error, repair, platform):
            raise error
        has_run = not isinstance(error, Refused | StalePlanError)
        self.run.attempts.note(platform, repair, has_run=has_run)
        self.failure = error
        self.run.user.tell(while_repairing(error))
        if edits := error.edits:
            question = question_about_guess(repair.cause, edits)
            self.attempt(self.run.answer(question), platform)

    def may_rebuild_again(
        self, error: EtcdpilotError, repair: Repair, before: RepairPlatform
    ) -> bool:
        """Keep a failed rebuild from leading to an older backup, which would lose more."""
        has_unused_backup = self.run.backup is not None and repair.means is Means.PLAN
        if error.facts.get("no_data") or (has_unused_backup and isinstance(error, Refused)):
            return True
        if not (isinstance(error, HostFailed) or "not_started" in error.facts):
            return False
        with self.run.user.select(self.run.report.cluster_file) as cluster:
            now, _ = asyncio.run(self.look(cluster))
        return now.picture != before.picture  # another fault has come, and needs its own move

    def ask_late(self, refusal: Refused, repair: Repair, platform: RepairPlatform) -> None:
        """Ask what only the copies of the data have shown: a loss, or separate histories."""
        topic, text = LATE_TOPICS[refusal.code], f"{refusal.what}\n{refusal.why}"
        if repair.move.cure in REBUILDS:
            answers = tuple(late_answers(refusal, repair, topic))
            question = Question(repair.cause, topic, text, answers, loss=refusal.loss)
            chosen = self.run.answer(question) if answers else repair
            if chosen == repair:
                self.run.show_loss(refusal.loss)
                raise refusal
            self.attempt(chosen, platform)
        elif topic is Topic.DATA_LOSS and not self.run.may_start_with_loss:
            from etcdpilot.workflows.repair.losses import with_loss_report

            answer = Repair(
                repair.cause, Remedy(*refusal.advice.lines()[:-1]), options=(ACCEPT_LOSS,)
            )
            question = Question(repair.cause, topic, text, (answer,))
            self.run.answer(asyncio.run(with_loss_report(question, platform, self.run)))
            self.run.has_allowed_lossy_start = True
        elif self.effort is not None and repair.consent.shown is None:
            raise refusal
        else:
            self.run.user.tell(refusal.what)
            self.effort = Effort.COMPLETE


def selection_of(cluster: SelectedCluster | ForeignCluster) -> str:
    if isinstance(cluster, ForeignCluster):
        return cluster.selected_by
    return str(cluster.state.absolute())


def adopted_file(cluster: SelectedCluster | ForeignCluster, diagnosis: Diagnosis) -> Path | None:
    """Return the cluster file that an earlier repair has written for these members."""
    if not diagnosis.evidence.installed:
        return None
    from etcdpilot.workflows.repair.adoption import earlier_adoption
    from etcdpilot.workflows.repair.foreign_members import is_ours

    are_ours = isinstance(cluster, ForeignCluster) and is_ours(cluster.config)
    return earlier_adoption(diagnosis.evidence, are_ours=are_ours)


def is_gone(member: MemberPicture) -> bool:
    """Tell whether it was left out with its host, so that a restore must leave it out too."""
    return member.host is not HostState.UP and member.seat is Seat.OUT


def may_pass_by_itself(step: NextStep) -> bool:
    """Tell whether members that are only starting could be the reason for this step."""
    if isinstance(step, Repair):
        return step.needs_settled_members
    return not (isinstance(step, Question) and step.cause.rule == NEARLY_FULL)


def late_answers(refusal: Refused, repair: Repair, topic: Topic) -> Iterator[Repair]:
    """Yield the refused recovery again: with each choice of a member, or with the consent."""
    recovery = refusal.recovery
    if recovery is None or recovery.verb not in RECOVERIES:
        return

    def again_with(option: Option) -> Repair:
        command = recovery.plus("{}", option)
        return replace(
            repair, remedy=Remedy(command), command=command, is_offered=True, options=(option,)
        )

    if topic is not Topic.HISTORY:
        yield replace(again_with(ACCEPT_LOSS), shown_loss=tuple(refusal.why.splitlines()))
        return
    shown = tuple(ShownCopy(**each) for each in refusal.facts["copies"])
    for copy in shown:
        yield replace(again_with(("--member", copy.name)), consent=Consent(shown=shown))
