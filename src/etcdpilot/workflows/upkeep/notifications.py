"""Sends the messages of the automatic maintenance, through a command or apprise."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.reports.maintenance import NOTHING_CHECKED, Outcome, Task, TaskResult
from etcdpilot.planning.commands.notices import new_notices, still_known
from etcdpilot.state.upkeep import NOTICES, read_problems, read_proposals
from etcdpilot.workflows.upkeep.sender import Sender

if TYPE_CHECKING:
    from etcdpilot.model.spec.notices import Notice, NotifySpec
    from etcdpilot.workflows.upkeep.unattended import MaintainedCluster

TEST_AGAIN = Remedy("Then show that both ways work:", Command("upkeep run --test-message"))


async def notify(cluster: MaintainedCluster) -> TaskResult:
    """Each message is noted once it was sent in at least one way. Otherwise the next run sends it
    again."""
    state, count, failure = cluster.state, 0, None
    if cluster.policy.notify is None:
        text = "no messages are sent, because the cluster file has no upkeep.notify"
        return TaskResult(Task.NOTIFY, Outcome.DONE, text)
    problems, now, recorded = read_problems(state), datetime.now(UTC), state.read(NOTICES)
    sent = still_known(recorded, problems, now)
    if sent != recorded:
        state.note(NOTICES, sent)
    due = list(new_notices(problems, read_proposals(state), sent, now))
    # Any message shows whether sending works again. Without one, its own failure is the message.
    others = [each for each in due if each.task != Task.NOTIFY.value]
    for notice in others or due:
        try:
            if partial_failure := await send(notice, cluster.policy.notify, cluster):
                failure = partial_failure
                failure.advice = Remedy(failure.advice, TEST_AGAIN)
        except EtcdpilotError as error:
            failure = error
            continue  # the next message may be accepted
        sent, count = sent.after(notice), count + 1
        state.note(NOTICES, sent)
    if failure is not None:
        raise failure
    if not count:
        return TaskResult(Task.NOTIFY, Outcome.DONE, "no news", unchecked=(NOTHING_CHECKED,))
    return TaskResult(Task.NOTIFY, Outcome.DONE, f"messages sent: {count}")


async def send(
    notice: Notice, way: NotifySpec, cluster: MaintainedCluster
) -> EtcdpilotError | None:
    """Send it in every configured way. Returns the error if only one of them failed."""
    sender = Sender(cluster.wanted.name, cluster.state.root, cluster.selection)
    return await sender.send(notice, way)
