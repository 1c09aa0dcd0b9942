"""Makes the last resorts of a repair name the stored copy that they would use."""

from __future__ import annotations

from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.member_refs import retired
from etcdpilot.model.next_step import Deed, ManualTask, NextStep, Question, Repair, Topic
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.sentences import listed
from etcdpilot.workflows.change.planning_input import listed_member_ids
from etcdpilot.workflows.context.cluster_context import ClusterContext

if TYPE_CHECKING:
    from etcdpilot.workflows.context.inventory import Inventory

LATEST = ("restore", "latest")


async def with_best_backup(
    question: NextStep, context: ClusterContext, inputs: PlanningInput, *, names_kept: bool
) -> NextStep:
    """Fit a question whose last answer is `restore latest` to the stored copies that exist.

    That answer names the best copy if it lies outside the backup stores, and the places that were
    not examined. Without any backup, it becomes a task. Any other step is returned as it is.
    `names_kept` also mentions newer kept copies, for advice: `repair` shows those with its
    question.
    """
    if not isinstance(question, Question):
        return question
    *others, answer = question.answers
    if not (isinstance(answer, Repair) and answer.request and answer.deed is Deed.RESTORE_LATEST):
        return question
    from etcdpilot.workflows.context.stored_copies import stored_copies

    stored = await stored_copies(context, inputs.observed.reachable)
    best = next(iter(stored.ranked(inputs.recorded.cluster_id)), None)
    lost = answer.request.lost
    repair = Command("repair --accept-data-loss").option("--lost", *lost)
    unread = Remedy(*(f"Not examined: {name}. {why}" for name, why in stored.unexamined.items()))
    kept = await newer_kept_copies(context, inputs, stored) if names_kept else Remedy()
    if not (stored.copies or stored.unexamined):
        what = f"A backup is needed, but there is no backup in {listed(tuple(stored.places))}."
        remedy = Remedy(
            what, kept, "If you have a snapshot elsewhere:", repair.plus("--backup FILE")
        )
        task = ManualTask(answer.cause, remedy)
        return replace(question, answers=(*others, task), wording="") if others else task
    if best is not None and best.name not in stored.in_stores:
        yes = "Yes: " if question.topic is Topic.LOST_HOST else ""
        what = f"{yes}Restore {best.name}, at revision {best.revision}. Later writes are lost:"
        answer = replace(answer, remedy=Remedy(what, repair))
    elif not (unread or kept):
        return question
    answer = replace(answer, remedy=Remedy(unread, kept, answer.remedy))
    return replace(question, answers=(*others, answer), wording="")


async def newer_kept_copies(
    context: ClusterContext, inputs: PlanningInput, stored: Inventory
) -> Remedy:
    """Return a line for each set-aside copy of the data that may be newer than every backup."""
    from etcdpilot.workflows.backup.restore_losses import start_survey

    survey = await start_survey(context, inputs)
    survey.add_stored(stored, inputs.recorded.cluster_id)
    await survey.add_kept()
    lines = []
    for name in survey.worth_offering(""):
        revision = survey.copies[name].revision
        state = "was not read"
        if revision:
            state = f"goes further than any backup, to revision {revision}"
        lines.append(f"The kept copy {name} {state}. {mention('repair')} offers it.")
    return Remedy(*lines)


async def recovery_on_old_host(context: ClusterContext, inputs: PlanningInput) -> Remedy | None:
    """Return the steps that recover the cluster on the host that a moved member has left.

    They use the best copy of the data. Return None unless such a host answers, and has data.
    """
    from etcdpilot.workflows.context.stored_copies import stored_copies

    for member in inputs.wanted.members:
        old = retired(member.name)
        host = inputs.observed.reachable.get(old)
        if not (host and host.data.has_member):
            continue
        stored = await stored_copies(context, inputs.observed.reachable)
        what = f"The old host of {member.name} has the data up to its move."
        command = Command("recover quorum")
        if host.data.cluster_id in inputs.recorded.former_ids:
            what = f"The old host of {member.name} has only data from before a restore."
            if stored.in_stores:
                command = Command(words=LATEST)
            else:
                command = command.option("--member", member.name)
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
