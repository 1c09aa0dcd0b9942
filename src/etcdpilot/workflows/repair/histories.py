"""Asks which of several histories a cluster with a cluster file keeps."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from etcdpilot.diagnosing.data import comparing_sides
from etcdpilot.diagnosing.histories import sides_of, way_to_keep
from etcdpilot.model.advice import Command
from etcdpilot.model.consent import Consent
from etcdpilot.model.next_step import ManualTask, Question, Repair, Topic
from etcdpilot.model.reports.copies import CopyKind, DataCopy, as_shown
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.histories import History, summary_of, worth_offering
from etcdpilot.workflows.repair.candidates import Situation

ABOUT_HISTORIES = ("CLU-001", "CLU-002", "DATA-002")
LOSS = "Keys that only the others have are lost."


def question_about_histories(
    diagnosis: Diagnosis, tried: Collection[Command]
) -> Question | Repair | None:
    """Return a repair instead if no history has a write."""
    histories, inputs = sides_of(diagnosis.evidence), diagnosis.inputs
    if not histories or inputs is None:
        return None
    cause = min(diagnosis.findings, key=lambda each: each.rule not in ABOUT_HISTORIES)
    situation = Situation(diagnosis, inputs, ())
    is_empty = all(each.has_no_write for history in histories for each in history)
    answers: list[Repair | ManualTask] = []
    if stops := situation.stops_of_returned():  # they must not run on while a person decides
        answers.append(ManualTask(cause, stops))
    if cause.rule == "DATA-002":
        answers.append(ManualTask(cause, comparing_sides([[x[0].name] for x in histories])))
    for kept in histories:
        others = [each for history in histories if history is not kept for each in history]
        command = way_to_drop(others, kept, situation)
        if command is None or command in tried:
            command = Command("recover quorum --member {}", kept[0].name)
            command = command.option("--lost", *situation.gone)
        shown = tuple(map(as_shown, others))
        consent = Consent(tuple(each.name for each in kept), shown)
        if is_empty and not situation.gone:
            return Repair(cause, way_to_keep(kept, histories), command, consent=consent)
        is_offered = kept in worth_offering(histories)
        answers.append(
            Repair(cause, way_to_keep(kept, histories), command, LOSS, consent, is_offered)
        )
    text = "\n".join(("Which data is the right one?", *map(summary_of, histories)))
    return Question(cause, Topic.HISTORY, text, tuple(answers), cause.remedy)


def way_to_drop(others: Sequence[DataCopy], kept: History, situation: Situation) -> Command | None:
    """Return a command that gives up the `others` without stopping the cluster, if there is one."""
    serves = situation.members.quorum.holds and kept[0].leader
    if kept[0].kind is CopyKind.RETURNED or any(each.leader for each in others):
        return None
    voters = [each.name for each in others if each.name in situation.members.voters]
    if voters and serves:
        return Command("member replace {}", voters[0])
    are_returned = all(each.kind is CopyKind.RETURNED for each in others)
    can_start = situation.can_have_quorum and not voters
    return Command("apply") if are_returned and can_start else None
