"""Runs the rounds of `repair`: a diagnosis, the next step, its question, and its change.

Nothing is remembered between runs. After an interruption, the first diagnosis finds what is left.
Clients wait while modules load, so those of other platforms and of losses load on demand.
"""

import asyncio
import time
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.etcd.call_errors import Denied
from etcdpilot.libs.countdown import waiting_up_to
from etcdpilot.libs.memory import ABOVE_LEAVES, return_large_blocks
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import (
    CHANGE_DECLINED,
    CONFIRMATION_MISSING,
    DATABASE_FULL,
    DATABASE_NEARLY_FULL,
    FAILING_HEALTH_CHECK,
    KEYS_UNREAD,
    WOULD_LOSE_WRITES,
)
from etcdpilot.model.errors import (
    Busy,
    ClusterFailed,
    EtcdpilotError,
    HostFailed,
    LeftUnhealthy,
    LockLost,
    Refused,
    SpecError,
    StalePlanError,
)
from etcdpilot.model.etcd.capabilities import remembering_voters
from etcdpilot.model.etcd.comparison import TOO_LARGE, Effort
from etcdpilot.model.losses import LossReport
from etcdpilot.model.next_step import (
    ACCEPT_LOSS,
    NEW_HOST,
    ManualTask,
    Means,
    NextStep,
    Question,
    Repair,
    Topic,
    moves_in,
    notes_in,
    unless_circular,
)
from etcdpilot.model.repair_picture import Cure
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.salvaged_copies import RECOVERIES
from etcdpilot.planning.repair.faults import INTERRUPTED
from etcdpilot.state.store_patience import store_patience
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.doctor.password_recovery import password_refusal
from etcdpilot.workflows.repair.causes import show_causes, show_doubts, why_uncompared
from etcdpilot.workflows.repair.failed_probes import failed_probes
from etcdpilot.workflows.repair.guesses import question_about_guess, wording_of
from etcdpilot.workflows.repair.loss_questions import (
    losses_to_settle,
    offer_kept_copies,
    settle_losses,
    with_loss_report,
)
from etcdpilot.workflows.repair.repair_interface import RepairPlatform, RepairRun
from etcdpilot.workflows.repair.report import MadeMove
from etcdpilot.workflows.repair.round_diagnosis import find_step
from etcdpilot.workflows.repair.space_measuring import COMPACTIONS
from etcdpilot.workflows.repair.step_finder import (
    ABOUT_HISTORIES,
    REBUILDS,
    late_question,
    require_choice_honoured,
    task_for,
)
from etcdpilot.workflows.repair.unused_options import (
    has_rebuilt,
    require_hosts_placed,
    unhonoured_options,
    use_restore,
)

MOST_ROUNDS = 40
SETTLING_SECONDS = 8.0  # for members that have just started
LOADING_SECONDS = 45.0  # for those with a new database
LOCK_SECONDS = 40.0  # the lock of a killed command lasts for 30
CHECK_SECONDS = 35.0  # until the next health check, which Docker runs every 30 by default
PAUSE_SECONDS = 3.0
RESET_PASSWORD = ("--reset-password",)
COMPARING = (Cure.REJOIN, Cure.PROMOTE, *REBUILDS)  # these compare all keys themselves
DECLINED = (CONFIRMATION_MISSING, CHANGE_DECLINED)
# Refusals that come only after the data was read, and the question that each raises.
LATE_TOPICS = {WOULD_LOSE_WRITES: Topic.DATA_LOSS} | dict.fromkeys(ABOUT_HISTORIES, Topic.HISTORY)


@dataclass
class RepairLoop:
    """Repairs one fault per round, until a diagnosis finds none or a person is needed."""

    run: RepairRun
    began_at: float = field(default_factory=lambda: time.monotonic())
    settled_at: float = 0.0  # until then, a member that does not answer may only be starting
    pause: float = 0.2
    has_reset_password: bool = False
    told_failures: set[str] = field(default_factory=set)  # of probes
    starts_before: int = 0  # the last attempt
    answered: Repair | None = None  # by a person, in the last round
    accepted: LossReport | None = None  # what they were shown
    made: MadeMove | None = None  # the last attempt, if it has succeeded
    failure: EtcdpilotError | None = None  # of the last attempt
    effort: Effort | None = None  # for the diagnoses, once the gate has seen more than they did

    def repair(self) -> None:
        """Run rounds until nothing needs a repair. Otherwise raise what is left to do."""
        return_large_blocks(ABOVE_LEAVES)
        with remembering_voters():
            for _ in range(MOST_ROUNDS):
                patience = store_patience(waits=self.run.backup is not None)
                with patience, self.run.user.select(self.run.report.cluster_file) as cluster:
                    if self.is_done_after_round(cluster):
                        return
        raise LeftUnhealthy("The faults keep changing.", remedy=Remedy(Command("doctor --watch")))

    def is_done_after_round(self, cluster: Cluster) -> bool:
        """Diagnose once, then act or wait. Return True if nothing is left to repair.

        A member that is still starting is not taken for failed.
        """
        run, is_settled = self.run, self.is_settled
        platform, step = asyncio.run(self.look(cluster))
        diagnosis = platform.diagnosis
        self.note_result(platform, is_last=step is None)
        is_manual = isinstance(step, ManualTask)
        if step and is_manual and step.cause.rule == FAILING_HEALTH_CHECK and run.report.moves:
            is_settled = time.monotonic() > self.settled_at + CHECK_SECONDS
        if step is None or (is_settled and is_manual):
            self.explain_unused_reset(diagnosis, step)
        if file := adopted_file(cluster, diagnosis):
            run.user.tell(f"An earlier repair has adopted this cluster. Using {file}")
            run.report.cluster_file = str(file)
        elif run.restores and not cluster.owns_configuration and not is_correction(step):
            self.restore(platform)
        elif losses := losses_to_settle(diagnosis, step, run):
            show_doubts(diagnosis, run, without=losses)
            settle_losses(losses, diagnosis.evidence, cluster, run)
        elif step is None and self.must_compare_all_keys(diagnosis):
            self.effort = Effort.COMPLETE
        elif step is None:
            self.finish(diagnosis)
            return True
        elif is_manual and step.cause == INTERRUPTED and not self.settled_at:
            # No other fault shows, so the member that it has started last may still be loading.
            self.settled_at = time.monotonic() + LOADING_SECONDS
        elif diagnosis.quorum.may_be_electing and not (self.settled_at or isinstance(step, Repair)):
            self.settled_at = time.monotonic() + PAUSE_SECONDS
        elif is_settled or not may_pass_by_itself(step):
            self.take(step, platform)
        else:
            self.wait_for_members()
        return False

    def restore(self, platform: RepairPlatform) -> None:
        """Take the next step of `--rebuild --backup KEPT-COPY`, which is a restore."""
        from etcdpilot.workflows.repair.foreign.foreign_members import ForeignMembers
        from etcdpilot.workflows.repair.restore_in_place import step_of_restore

        assert isinstance(platform, ForeignMembers)
        if self.is_settled:
            self.attempt(step_of_restore(platform, self.run), platform)
        else:
            self.wait_for_members()

    @property
    def is_settled(self) -> bool:
        """Tell whether the members have had enough time to start since the last change."""
        return time.monotonic() > self.settled_at

    def must_compare_all_keys(self, diagnosis: Diagnosis) -> bool:
        """Tell whether to diagnose again, because the databases were too large for a quick look.

        A repair must not miss different keys if it has found nothing else, or has --member.
        """
        run = self.run
        is_in_doubt = bool(run.named) or not run.report.changes
        return was_too_large(diagnosis) and is_in_doubt and self.effort is not Effort.COMPLETE

    def note_result(self, platform: RepairPlatform, *, is_last: bool) -> None:
        """Record the cluster's state after the last attempt, and verify rebuilt members."""
        report = self.run.report
        if self.made is not None:
            self.made.after = platform.picture
        report.has_quorum = platform.picture.has_quorum
        report.verify(platform.diagnosis.evidence, is_last=is_last)

    def finish(self, diagnosis: Diagnosis) -> None:
        """End on a healthy cluster. Raise if --backup asks for a restore that was not made."""
        run = self.run
        if run.backup and run.restores and not run.report.changes:
            raise use_restore(run.backup)
        if run.backup and not has_rebuilt(run):
            run.user.tell("--backup was not used: the members have their data.")
        if diagnosis.evidence.installed and not diagnosis.evidence.managed:
            from etcdpilot.workflows.repair.rebuild.rebuild_files import remove_abandoned_files

            asyncio.run(remove_abandoned_files(diagnosis, run))
        show_doubts(diagnosis, run)
        run.report.uncompared = why_uncompared(diagnosis)
        has_compared = any(made.move.cure in COMPARING for made in run.report.moves)
        if was_too_large(diagnosis) and not has_compared:
            gap = "Not checked: whether the members have the same keys. To compare them:"
            run.user.tell(Remedy(gap, Command("doctor --compare-data")))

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
        """Pause before the next round: briefly at first, because most members are up soon."""
        self.pause = min(2 * self.pause, PAUSE_SECONDS)
        with waiting_up_to(self.settled_at - time.monotonic()):
            time.sleep(self.pause)

    async def look(self, cluster: Cluster) -> tuple[RepairPlatform, NextStep | None]:
        """Diagnose the cluster. Return its platform, and the next step or None if it is healthy."""
        run = self.run
        if not run.dry_run and run.report.unshown is None:
            continue_killed_repair(cluster, run)
        cluster = replace(cluster, ca_key=run.adoption.ca_key)
        return await find_step(cluster, run, self.effort, is_settled=self.is_settled)

    def take(self, step: NextStep, platform: RepairPlatform) -> None:
        """Make a repair, ask its question, or leave it to a person.

        A person takes time, so their answer counts only if the next round asks the same.
        """
        answered, self.answered = self.answered, None
        if isinstance(step, ManualTask):
            error = self.leaving_to_person(step, platform.diagnosis)
            if not self.run.backup:
                asyncio.run(offer_kept_copies(error, platform, self.run))
            raise error
        show_causes(step, platform.diagnosis, self.run)
        self.tell_failed_probes(platform.diagnosis)
        if isinstance(step, Repair):
            self.attempt(step, platform)
        elif answered and self.still_holds(answered, step, platform):
            self.attempt(answered, platform)
        else:
            self.ask(step, platform)

    def tell_failed_probes(self, diagnosis: Diagnosis) -> None:
        """Say once what could not be read of the members that do not work."""
        for failure in failed_probes(diagnosis):
            if failure not in self.told_failures:
                self.told_failures.add(failure)
                self.run.user.tell(failure)

    def ask(self, question: Question, platform: RepairPlatform) -> None:
        """Get the answer to a question from an option or a person, and show its loss.

        An option's repair is made at once, and a person's in the next round. If an option allows a
        rebuild, the loss is shown with its plan.
        """
        run = self.run
        if question.caution:
            run.user.tell(question.caution)
        repair = question.answered_by(run.options)
        if repair is None or repair.move.cure is not Cure.REBUILD or run.dry_run:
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
        """Tell whether a person's answer holds: the same is asked, and no more copies are gone."""
        if not any(answer.is_same(each) for each in question.answers):
            return False
        if self.accepted is None or question.topic is Topic.HISTORY:  # the gate checks that
            return True
        now = asyncio.run(with_loss_report(question, platform, self.run, compares_keys=False)).loss
        if now is None or self.accepted.covers(now):
            return True
        self.run.user.tell("More data was lost since the question, so your answer does not count.")
        return False

    def leaving_to_person(self, task: ManualTask, diagnosis: Diagnosis) -> EtcdpilotError:
        """Show the cause of a manual task, and return the error that ends the repair with it."""
        cause, manager = task.cause, diagnosis.evidence.manager
        self.run.report.causes.setdefault((cause.rule, cause.where), cause)
        self.run.user.show_finding(replace(cause, remedy="") if diagnosis.inputs else cause)
        has_one_way = manager.owns_members and not (manager.allows_repair or diagnosis.inputs)
        if isinstance(self.failure, SpecError | Refused):  # no trial shows that
            task = task_for(cause, self.failure)
            self.tell_failed_probes(diagnosis)
        elif self.failure and has_one_way:
            self.failure.advice = Remedy(self.failure.advice, task.remedy)
            return self.failure  # with its own exit code
        what = "etcdpilot cannot repair this by itself."
        if refusal := unhonoured_options(self.run, task, diagnosis):
            return refusal
        if "topic" in task.facts:
            return Refused(what, remedy=task.remedy, code=CONFIRMATION_MISSING).with_facts(
                **task.facts
            )
        error = LeftUnhealthy(what, remedy=task.remedy).with_facts(**task.facts)
        error.promise = cause.facts.promise or task.refusal_code
        return error

    def attempt(self, repair: Repair, platform: RepairPlatform) -> None:
        """Carry out a repair. Whether it has helped is for the next diagnosis to say."""
        run, selection = self.run, self.run.selection
        if run.attempts.has_tried(platform, repair):
            raise LeftUnhealthy("The last round has made no progress.", remedy=repair.cause.remedy)
        require_choice_honoured(repair, platform, run)
        require_hosts_placed(repair, platform, run)
        if wording := wording_of(repair.edits):
            run.user.tell(wording, "")
        self.failure = self.made = None
        self.starts_before = run.report.starts
        try:
            asyncio.run(platform.carry_out(repair, run))
        except Busy as busy:
            if time.monotonic() > self.began_at + LOCK_SECONDS:
                raise
            run.user.tell(f"{busy.what} Waiting for its lock.")
            time.sleep(PAUSE_SECONDS)
        except EtcdpilotError as error:
            if isinstance(error, Refused) and error.code in LATE_TOPICS:
                self.ask_late(error, repair, platform)
            else:
                self.go_on_after(error, repair, platform)
        else:
            if run.selection == selection:  # selecting the cluster in another way changes nothing
                self.note_success(repair, platform)

    def note_success(self, repair: Repair, platform: RepairPlatform) -> None:
        """Record a repair that has run, and give its members time to start. End a dry run."""
        run = self.run
        if run.dry_run:
            raise LeftUnhealthy("A repair is needed. This dry run has changed nothing.")
        run.attempts.note(platform, repair)
        self.has_reset_password |= RESET_PASSWORD in repair.options
        self.made = MadeMove(repair.move, platform.picture)
        run.report.moves.append(self.made)
        run.report.afterwards += prevention_after(repair)
        pause = LOADING_SECONDS if run.report.unverified else SETTLING_SECONDS
        self.settled_at = time.monotonic() + pause

    def go_on_after(self, error: EtcdpilotError, repair: Repair, platform: RepairPlatform) -> None:
        """Note a failure, so that the next round takes another move. Raise it if none may."""
        if self.run.dry_run or rules_out_other_moves(error):
            raise error
        if repair.move.cure in REBUILDS and not self.may_rebuild_again(error, repair, platform):
            raise error
        has_run = not isinstance(error, Refused | StalePlanError)
        if repair.move.cure is Cure.START:  # only etcd's own failure may lead to a rejoin
            has_started = self.run.report.starts > self.starts_before
            has_run = has_started and isinstance(error, ClusterFailed)
        self.run.attempts.note(platform, repair, has_run=has_run)
        self.run.attempts.spoiled.update(error.facts.get("damaged", ()))
        self.failure = error
        self.run.user.tell(unless_circular(error.whole, error.summary))
        if edits := error.edits:
            question = question_about_guess(repair.cause, edits)
            self.attempt(self.run.answer(question), platform)

    def may_rebuild_again(
        self, error: EtcdpilotError, repair: Repair, before: RepairPlatform
    ) -> bool:
        """Tell whether another rebuild may follow this failed one.

        A passing failure must not lead to an older backup, which would lose more.
        """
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
            answer = repair
            if refusal.recovery and refusal.recovery.verb in RECOVERIES and repair.request:
                answer = self.run.answer(late_question(refusal, repair, topic))
            if answer == repair:
                self.run.show_loss(refusal.loss)
                raise refusal
            self.attempt(answer, platform)
        elif topic is Topic.DATA_LOSS and not self.run.may_start_with_loss:
            without_command = Remedy(*refusal.advice.lines()[:-1])
            answer = Repair(repair.cause, without_command, options=(ACCEPT_LOSS,))
            question = Question(repair.cause, topic, text, (answer,))
            self.run.answer(asyncio.run(with_loss_report(question, platform, self.run)))
            self.run.has_allowed_lossy_start = True
        elif self.effort is not None and repair.consent.shown is None:
            raise refusal
        else:
            self.run.user.tell(refusal.what)
            self.effort = Effort.COMPLETE


def is_correction(step: NextStep | None) -> bool:
    """Tell whether this step corrects the members' files, or asks whether it may."""
    return any(move.cure is Cure.CORRECT for move in moves_in(step))


def was_too_large(diagnosis: Diagnosis) -> bool:
    """Tell whether a diagnosis has not compared the members' keys because there are too many."""
    return any(member.hash == TOO_LARGE for member in diagnosis.evidence.members)


def prevention_after(repair: Repair) -> list[Remedy]:
    """Return the diagnosis's advice on keeping a database small, if this repair has compacted."""
    if repair.cause.rule != DATABASE_FULL or repair.deed not in COMPACTIONS.values():
        return []
    notes = notes_in(repair.cause.remedy)
    return [notes] if notes else []


def rules_out_other_moves(error: EtcdpilotError) -> bool:
    """Tell whether a failed attempt must end the repair, because no other move could do better."""
    is_declined = isinstance(error, Refused) and error.code in DECLINED
    lacks_room = "disks" in error.facts  # any other move would fill the same disk
    is_cut_off = "peer_urls" in error.facts  # or would need the same connection
    lacks_login = isinstance(error, Denied) and error.lacks_user
    is_uncompared = isinstance(error, Refused) and error.code == KEYS_UNREAD
    is_blocked = lacks_room or is_cut_off or lacks_login or is_uncompared
    return is_declined or is_blocked or isinstance(error, LockLost)


def continue_killed_repair(cluster: Cluster, run: RepairRun) -> None:
    """Add to this repair's summary what an earlier one did not live to print.

    That is the way back, and the losses and tasks of its restore, unless another one has followed.
    """
    key = str(cluster.state.absolute()) if cluster.owns_configuration else run.user.selected_by
    run.report.continue_earlier(key)
    if run.report.restored_id and cluster.owns_configuration:
        from etcdpilot.workflows.backup.snapshot_restore import completed_restore

        last = completed_restore(cluster.state)
        if last is not None and last.cluster_id == run.report.restored_id:
            run.user.show_restored(cluster)


def adopted_file(cluster: Cluster, diagnosis: Diagnosis) -> Path | None:
    """Return the cluster file that an earlier repair has written for these members."""
    if not diagnosis.evidence.installed:
        return None
    from etcdpilot.workflows.repair.earlier_adoptions import earlier_adoption
    from etcdpilot.workflows.repair.foreign.foreign_members import is_ours

    are_ours = cluster.access is not None and is_ours(cluster.config)
    return earlier_adoption(diagnosis.evidence, are_ours=are_ours)


def may_pass_by_itself(step: NextStep) -> bool:
    """Tell whether members that are only starting could be the reason for this step."""
    if isinstance(step, Repair):
        return step.needs_settled_members
    return not (isinstance(step, Question) and step.cause.rule == DATABASE_NEARLY_FULL)
