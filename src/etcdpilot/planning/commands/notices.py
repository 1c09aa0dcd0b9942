"""Decides which messages the automatic maintenance sends: one for each cause, and one when it is
gone."""

from collections.abc import Iterator, Sequence

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.reports.maintenance import Outcome, Task, UpkeepRecord
from etcdpilot.model.spec.notices import Event, Notice, SentNotices
from etcdpilot.model.spec.upkeep_policy import Proposal


def new_notices(
    record: UpkeepRecord, proposals: Sequence[Proposal], sent: SentNotices
) -> Iterator[Notice]:
    present = [*problems(record), *map(proposal_notice, proposals)]
    keys = {each.key for each in present}
    known = {each.key for each in sent.notices}
    yield from (each for each in present if each.key not in known)
    # A task that has to wait has found nothing, neither good nor bad.
    waiting = {
        each.result.task.value for each in record.tasks if each.result.outcome is Outcome.WAITING
    }
    for each in sent.notices:
        if each.key not in keys and each.task not in waiting:
            yield Notice(Event.RECOVERY, each.key, f"Solved: {each.what}")


def problems(record: UpkeepRecord) -> Iterator[Notice]:
    for task in record.tasks:
        for each in task.result.troubles:
            if each in record.troubles and task.result.task is not Task.NOTIFY:
                name = task.result.task.value
                yield Notice(Event.PROBLEM, each.key, each.what, each.why, each.remedy, name)


def proposal_notice(proposal: Proposal) -> Notice:
    return Notice(
        Event.PROPOSAL,
        f"proposal {proposal.change.key}",
        f"{proposal.title}. A change waits for your consent.",
        "\n".join(proposal.steps),
        Remedy("To apply it:", Command("apply {}", proposal.file)),
    )
