"""Turns the first move of the table that a platform can make into the next step."""

from collections.abc import Sequence
from copy import replace
from dataclasses import dataclass
from itertools import chain

from etcdpilot.applying.ca_signer import SET_SIGNER_BACK, SignerChanged
from etcdpilot.diagnosing.database.data_rules import comparing_sides
from etcdpilot.diagnosing.database.history_rules import title_for_keeping, way_to_keep
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import DIFFERENT_CLUSTERS, DIFFERENT_DATA, DISK_FAULT, SPLIT_BRAIN
from etcdpilot.model.consent import Consent, ShownCopy
from etcdpilot.model.errors import EtcdpilotError, Refused
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import (
    ACCEPT_LOSS,
    REBUILD,
    ManualTask,
    NextStep,
    Option,
    Question,
    Repair,
    Topic,
)
from etcdpilot.model.repair_picture import Cure, Move, Picture
from etcdpilot.model.reports.copies import as_shown
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.histories import differences_in, sides_of, summary_of, worth_offering
from etcdpilot.model.sentences import listed
from etcdpilot.observing.members.silent_members import without_waiting_again
from etcdpilot.planning.repair.faults import cause_of
from etcdpilot.planning.repair.table import moves
from etcdpilot.workflows.repair.failed_probes import with_failed_probes
from etcdpilot.workflows.repair.moves import steps_for
from etcdpilot.workflows.repair.repair_interface import RepairPlatform, RepairRun

ABOUT_HISTORIES = (DIFFERENT_CLUSTERS, SPLIT_BRAIN, DIFFERENT_DATA)
REBUILDS = (Cure.REBUILD, Cure.FINISH_REBUILD)
LOSS = "Keys that only the others have are lost."


async def next_step_of(platform: RepairPlatform, run: RepairRun | None) -> NextStep | None:
    """Return the next repair, question or task, or None if the cluster needs nothing.

    That is the step of the rule table, unless a person must act first. Without a `run`, it is for
    advice.
    """
    diagnosis = platform.diagnosis
    step: NextStep | None = None
    if fault := blocking_disk_fault(diagnosis):
        remedy = fault.remedy if diagnosis.inputs else f"Follow the finding {fault.rule}."
        step = ManualTask(fault, Remedy(remedy))
    elif platform.has_faults and not (step := platform.step_before_table()):
        with without_waiting_again(diagnosis.evidence.members):
            step = await StepFinder(platform).step_in(platform.picture)
        step = await platform.checked(with_failed_probes(step, diagnosis), run)
    return platform.last_word(step, run)


@dataclass(frozen=True)
class StepFinder:
    """Walks through the moves of the rule table until the platform can make one."""

    platform: RepairPlatform

    async def step_in(self, picture: Picture) -> NextStep | None:
        """Return the first repair, question or task that the table and the platform offer.

        A candidate is skipped if it was tried, would not help, or its plan is refused. If only a
        person is left to help, the first refusal becomes the task. Return None if no move gives a
        step.
        """
        obstacles: list[ManualTask] = []
        for move in moves(picture):
            match move.cure:
                case Cure.ASK_HOST:
                    return await self.question_about_hosts(move, picture)
                case Cure.ASK_HISTORY:
                    return await self.question_about_histories(picture)
                case Cure.ASK_LOSS:
                    return await self.question_about_loss(move, picture)
                case Cure.CALL_PERSON if obstacles:
                    return obstacles[0]
            for candidate in steps_for(move, picture, self.platform):
                try:
                    if step := await self.if_helpful(candidate, move, picture):
                        return after_obstacles(step, obstacles)
                except EtcdpilotError as error:
                    obstacles.append(task_for(candidate.cause, error))
        return None

    async def if_helpful(
        self, candidate: NextStep, move: Move, picture: Picture
    ) -> NextStep | None:
        """Return the candidate, or None if it was tried before or its trial plan would not help.

        A question keeps the answers that pass this test, and needs one repair among them.
        """
        if isinstance(candidate, ManualTask):
            return candidate
        if isinstance(candidate, Question):
            helpful = [await self.if_helpful(answer, move, picture) for answer in candidate.answers]
            answers = answers_in(*helpful)
            has_repair = any(isinstance(answer, Repair) for answer in answers)
            return replace(candidate, answers=tuple(answers)) if has_repair else None
        repair = replace(candidate, move=move, rejoining=rejoining_after(move, picture))
        if self.platform.attempts.has_tried(self.platform, repair):
            return None
        return repair if await self.platform.would_help(repair) else None

    async def question_about_hosts(self, move: Move, picture: Picture) -> Question:
        """Ask whether the silent hosts are gone for good. "Yes" leads to a repair without them."""
        cause, names = cause_of(self.platform.diagnosis, move), move.members
        wait = ManualTask(cause, Remedy("No: Start what is down. That loses nothing."))
        answers: list[Repair | ManualTask] = [wait]
        for answer in answers_in(await self.step_in(picture.with_lost(names))):
            answer = replace(answer, remedy="Yes: " + answer.remedy)
            answers.append(needing(answer, *(("--lost", name) for name in names)))
        machine = self.platform.machine
        subject = f"Is the {machine}" if len(names) == 1 else f"Are the {machine}s"
        text = f"{subject} of {listed(names)} gone for good?"
        return Question(cause, Topic.LOST_HOST, text, tuple(answers))

    async def question_about_loss(self, move: Move, picture: Picture) -> Question:
        """Ask whether members may rejoin although they may have writes that the others lack."""
        cause = cause_of(self.platform.diagnosis, move)
        steps = answers_in(await self.step_in(picture.giving_up(move.members)))
        text = f"{listed(move.members)} may have writes that the others lack. Do you accept their loss?"
        return Question(
            cause, Topic.DATA_LOSS, text, tuple(needing(each, ACCEPT_LOSS) for each in steps)
        )

    async def question_about_histories(self, picture: Picture) -> NextStep:
        """Return the question whose data to keep, with one answer for each diverged history.

        If no history has a write, return the repair without asking, unless it needs other options
        than --rebuild.
        """
        diagnosis = self.platform.diagnosis
        histories = sides_of(diagnosis.evidence)
        cause = min(diagnosis.findings, key=lambda each: each.rule not in ABOUT_HISTORIES)
        is_empty = all(copy.has_no_write for copy in chain.from_iterable(histories))
        outliers: set[str] = set()
        for difference in differences_in(diagnosis.evidence):
            outliers.update(difference.outliers)
        answers: list[Repair | ManualTask] = []
        if cause.rule == DIFFERENT_DATA:
            sides = [[history[0].name] for history in histories]
            answers.append(ManualTask(cause, comparing_sides(sides)))
        for names, kept in zip(picture.histories, histories, strict=True):
            given_up = chain.from_iterable(history for history in histories if history is not kept)
            shown = tuple(map(as_shown, given_up))
            consent = Consent(tuple(each.name for each in kept), shown)
            step = answers_in(await self.step_in(picture.keeping(names)))[-1]
            if isinstance(step, ManualTask):
                answers.append(
                    replace(step, remedy=Remedy(title_for_keeping(kept, histories), step.remedy))
                )
                continue
            remedy = Remedy(way_to_keep(kept, histories), edits=step.edits)
            step = replace(step, cause=cause, remedy=remedy, consent=consent)
            if is_empty and set(step.options) <= {REBUILD}:
                return replace(step, loses="", options=())
            step = replace(step, loses=LOSS, is_offered=kept in worth_offering(histories))
            options: list[Option] = [("--member", kept[0].name)]
            if step.move.cure is Cure.REBUILD and outliers and kept[0].name not in outliers:
                options.append(REBUILD)  # who names the majority expects no outage
                step = replace(step, remedy=Remedy("All members must stop for this.", step.remedy))
            answers.append(needing(step, *options))
        text = "\n".join(("Whose data do you want to keep?", *map(summary_of, histories)))
        return Question(cause, Topic.HISTORY, text, tuple(answers))


def rejoining_after(move: Move, picture: Picture) -> tuple[str, ...]:
    """Name the members that must be able to rejoin before the first of them is removed.

    These are the members that stay in the cluster and must rejoin, if the move removes one of them.
    Name none for any other move, and during an alarm: clients can write again only after the
    removal.
    """
    if move.cure is not Cure.REMOVE or picture.is_full or picture.is_corrupt:
        return ()
    names = picture.names(lambda member: member.is_spent and member.stays)
    return names if move.members[0] in names else ()


def after_obstacles(step: NextStep, obstacles: Sequence[ManualTask]) -> NextStep:
    """Add to each answer of a question about a loss why the first gentler repair was refused.

    Any other step is returned unchanged.
    """
    if not (obstacles and isinstance(step, Question) and step.topic is Topic.DATA_LOSS):
        return step
    why = Remedy(*obstacles[0].remedy.lines()[:1])
    return replace(
        step,
        answers=tuple(
            replace(answer, remedy=Remedy(why, answer.remedy)) for answer in step.answers
        ),
    )


def answers_in(*steps: NextStep | None) -> list[Repair | ManualTask]:
    """Return the repairs and tasks of these steps as one list. A question gives its answers."""
    answers: list[Repair | ManualTask] = []
    for step in steps:
        if isinstance(step, Question):
            answers += step.answers
        elif step is not None:
            answers.append(step)
    return answers


def needing(answer: Repair | ManualTask, *options: Option) -> Repair | ManualTask:
    """Return the answer with the command-line options that give it without a prompt.

    They come before its own, and include the consent to a rebuild, so its own `--rebuild` is
    dropped. A task is returned unchanged.
    """
    if isinstance(answer, ManualTask):
        return answer
    own = (option for option in answer.options if option != REBUILD)
    return replace(answer, options=tuple(dict.fromkeys((*options, *own))))


def require_choice_honoured(repair: Repair, platform: RepairPlatform, run: RepairRun) -> None:
    """Raise Refused if this repair would discard the data of a member that --member names.

    A removal and a rejoin do that. So does clearing CORRUPT, for members that do not work. A member
    without any write is exempt, but not one with an equal log, which does not prove equal values.
    """
    cure, names = repair.move
    if cure is Cure.DISARM:
        names = platform.picture.names(lambda member: not member.works)
    elif cure not in (Cure.REMOVE, Cure.REJOIN):
        return
    elif repair.consent.keeps:  # a later move would do it, when the other history is gone already
        names += platform.picture.names(lambda member: member.must_rejoin)
    for copy in platform.diagnosis.evidence.copies:
        if copy.name in names and ("--member", copy.name) in run.options and not copy.has_no_write:
            folder = copy.place.data if copy.place else "DIR"
            remedy = Remedy(
                "To keep the data of the others, leave --member out.",
                "Otherwise save this member's data on its host, and restore that:",
                Command("recover data {} --out kept.db", folder, selects=False),
            )
            what = f"{copy.name} is named by --member, but could only rejoin without its data."
            raise Refused(what, remedy=remedy, code="REF-001").with_facts(topic=Topic.HISTORY.value)


def late_question(refusal: Refused, repair: Repair, topic: Topic) -> Question:
    """Turn the refusal of a rebuild that has read the data into a question.

    The answers are that rebuild again: with each choice of a member, or with the consent.
    """

    def again_with(option: Option, label: str) -> Repair:
        """Return the refused repair, with this option added to its recovery command."""
        assert refusal.recovery is not None
        command = refusal.recovery.plus("{}", option)
        remedy = Remedy(label, command)
        return replace(repair, remedy=remedy, command=command, is_offered=True, options=(option,))

    answers = []
    if topic is Topic.HISTORY:
        shown = tuple(ShownCopy(**each) for each in refusal.facts["copies"])
        for name, *_ in shown:
            answer = again_with(("--member", name), f"Keep the data of {name}:")
            request = repair.request and replace(repair.request, member=name)
            answers.append(replace(answer, request=request, consent=Consent((name,), shown)))
    else:
        answer = again_with(ACCEPT_LOSS, "Rebuild the cluster all the same:")
        answers.append(replace(answer, shown_loss=refusal.lost))
    text = f"{refusal.what}\n{refusal.why}"
    return Question(repair.cause, topic, text, tuple(answers), loss=refusal.loss)


def repairs_in(step: NextStep | None) -> list[Repair]:
    """Return what `repair` carries out of a step or of its answers, without the manual tasks."""
    return [answer for answer in answers_in(step) if isinstance(answer, Repair)]


def is_about_loss(question: Question) -> bool:
    """Tell whether a question is about a loss or histories, or one of its answers rebuilds.

    To call a host lost can allow a rebuild without its writes.
    """
    rebuilds = any(repair.move.cure in REBUILDS for repair in repairs_in(question))
    return rebuilds or question.topic in (Topic.DATA_LOSS, Topic.HISTORY)


def blocking_disk_fault(diagnosis: Diagnosis) -> Finding | None:
    """Return the finding about a running member whose data no repair can judge, if there is one.

    Either it runs on the directory below an unmounted disk, and serves the wrong data. Or only its
    process has its data, and it refuses us.
    """
    faults = [finding for finding in diagnosis.findings if finding.rule == DISK_FAULT]
    for member in failed_members(diagnosis.evidence):
        if faults and (member.hides_only_copy or (member.works and member.examination.unmounted)):
            return next((each for each in faults if each.where == member.name), faults[0])
    return None


def task_for(cause: Finding, error: EtcdpilotError) -> ManualTask:
    """Turn the error that has stopped a repair into a task for a person, with its advice."""
    # The other way out of a changed signer is a rotation, which needs a healthy cluster.
    advice = SET_SIGNER_BACK if isinstance(error, SignerChanged) else error.advice
    code = error.code if isinstance(error, Refused) else ""
    return ManualTask(cause, Remedy(error.what, error.why, advice), dict(error.facts), code)
