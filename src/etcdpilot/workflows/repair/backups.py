"""Makes the last resorts of a repair name the stored copy that they would use."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.member_refs import retired
from etcdpilot.model.next_step import ManualTask, NextStep, Question, Repair, Topic
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.sentences import listed
from etcdpilot.workflows.change.planning_input import listed_member_ids
from etcdpilot.workflows.context.cluster_context import ClusterContext

if TYPE_CHECKING:
    from etcdpilot.workflows.context.stored_copies import StoredCopies

LATEST = ("restore", "latest")


async def with_best_backup(
    question: NextStep, context: ClusterContext, inputs: PlanningInput, *, names_kept: bool
) -> NextStep:
    """Offer no backup that does not exist, and not `latest` if another copy goes further.

    `names_kept`: for advice. `repair` shows the kept copies with its question.
    """
    if not isinstance(question, Question):
        return question
    *others, answer = question.answers
    if not (isinstance(answer, Repair) and answer.command and answer.command.words[:2] == LATEST):
        return question
    from etcdpilot.workflows.context.stored_copies import stored_copies

    stored = await stored_copies(context, inputs.observed.reachable)
    best = next(iter(stored.ranked(inputs.recorded.cluster_id)), None)
    repair = Command("repair --accept-data-loss").option(
        "--lost", *answer.command.values_of("--lost")
    )
    unread = Remedy(*(f"Not examined: {name}. {why}" for name, why in stored.unexamined.items()))
    kept = await newer_kept_copies(context, inputs, stored) if names_kept else Remedy()
    if not (stored.copies or stored.unexamined):
        what = f"A backup is needed, but there is no backup in {listed(tuple(stored.places))}."
        way = Remedy(what, kept, "If you have a snapshot elsewhere:", repair.plus("--backup FILE"))
        task = ManualTask(answer.cause, way)
        return replace(question, answers=(*others, task), wording="") if others else task
    if best is not None and best.name not in stored.in_stores:
        what = f"Restore {best.name}, at revision {best.revision}. Later writes are lost:"
        answer = replace(
            answer, remedy=Remedy("Yes: " * (question.topic is Topic.LOST_HOST) + what, repair)
        )
    elif not (unread or kept):
        return question
    answer = replace(answer, remedy=Remedy(unread, kept, answer.remedy))
    return replace(question, answers=(*others, answer), wording="")


async def newer_kept_copies(
    context: ClusterContext, inputs: PlanningInput, stored: StoredCopies
) -> Remedy:
    from etcdpilot.workflows.backup.losses import survey_of

    survey = await survey_of(context, inputs)
    survey.add_stored(stored, inputs.recorded.cluster_id)
    await survey.add_kept(context.state)
    lines = []
    for name in survey.worth_offering(""):
        revision = survey.copies[name].revision
        state = (
            f"goes further than any backup, to revision {revision}" if revision else "was not read"
        )
        lines.append(f"The kept copy {name} {state}. {mention('repair')} offers it.")
    return Remedy(*lines)


async def recovery_on_old_host(context: ClusterContext, inputs: PlanningInput) -> Remedy | None:
    """Go back to a host that an unfinished move has left, with the best copy of the data."""
    from etcdpilot.workflows.context.stored_copies import stored_copies

    for member in inputs.wanted.members:
        old = retired(member.name)
        if not ((host := inputs.observed.reachable.get(old)) and host.data.has_member):
            continue
        stored = await stored_copies(context, inputs.observed.reachable)
        what = f"The old host of {member.name} has the data up to its move."
        command = Command("recover quorum")
        if host.data.cluster_id in inputs.recorded.former_ids:
            what = f"The old host of {member.name} has only data from before a restore."
            command = (
                Command(words=LATEST)
                if stored.in_stores
                else command.option("--member", member.name)
            )
        elif best := next(iter(stored.ranked(inputs.recorded.cluster_id)), None):
            what += f" If {best.name} is newer, at revision {best.revision}, that is used."
        new_id = dict(listed_member_ids(inputs)).get(member.name)
        return Remedy(
            what,
            SpecEdit("host", inputs.wanted.machine(old).host, member.name),
            SpecEdit("retire", new_id, member.name),
            command.option("--lost", *sorted(inputs.wanted.names - {member.name})),
        )
    return None
