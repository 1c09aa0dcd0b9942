"""Makes sure that a silent timer is a working one.

A run that fails as a whole says so with the `notify` that it remembers. If it cannot even do that,
its heartbeat is missing: that is sent last, and only if people know all that the run has found.
"""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.summary.upkeep_result import doctor_result
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Busy, EtcdpilotError, NotInCharge, SpecError
from etcdpilot.model.findings import Severity
from etcdpilot.model.reports.upkeep_tasks import Outcome, Task, Trouble
from etcdpilot.model.selection import Selection
from etcdpilot.model.spec.upkeep_policy import Event, Notice
from etcdpilot.model.units import time_text
from etcdpilot.state.directory import StateFolder, state_root
from etcdpilot.state.notify_memory import SentAlarm, amend_memory, read_memory, remember_notify
from etcdpilot.state.records import REHEARSAL, TIMER_RUNS
from etcdpilot.state.upkeep_notes import TASKS, end_problems, other_run
from etcdpilot.workflows.upkeep.dead_mans_switch import send_heartbeat
from etcdpilot.workflows.upkeep.sender import Sender, send

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster import Cluster
    from etcdpilot.workflows.upkeep.unattended import MaintainedCluster

KEY = "timer"
REPEAT_AFTER = timedelta(weeks=1)
LONGEST_RUN = timedelta(hours=6)  # then systemd would end it
DIAGNOSIS_SECONDS = 300


def before_run(chosen: Cluster) -> None:
    remember_notify(chosen.state, chosen.file, chosen.wanted)


def require_no_hung_run(root: Path) -> None:
    """Raise Busy if the run that keeps this one from starting should have ended long ago."""
    if (other := other_run(StateFolder(root))) is None:
        return
    pid, began = other
    if datetime.now(UTC) - began > LONGEST_RUN:
        raise Busy(
            f"The run that began on {time_text(began)} has not ended, and blocks all others.",
            why=f"It is process {pid} on {os.uname().nodename}. It may be suspended, or wait for a backup store that hangs.",
            remedy=Remedy(
                "End it there. The next run continues its work:",
                Command.shell("kill -9 {}", pid).doing(),  # to no member: it ends etcdpilot
            ),
        )


async def send_test_message(cluster: MaintainedCluster) -> EtcdpilotError | None:
    """Send it, or raise why not. Returns the error if only one of two ways failed."""
    if cluster.policy.notify is None:
        raise SpecError(
            "No message can be sent.", remedy="Write `upkeep.notify` into the cluster file."
        )
    what = f"Test: messages about the etcd cluster {cluster.wanted.name} arrive here."
    why = f"They come from {os.uname().nodename}. You do not need to do anything."
    failure = await send(Notice(Event.TEST, "test", what, why), cluster.policy.notify, cluster)
    if failure is None:
        with suppress(EtcdpilotError, OSError):
            end_problems(cluster.state, [Task.NOTIFY.value])
    return failure


async def report_failed_run(
    error: EtcdpilotError,
    file: Path | None,
    state: str | None,
    cluster: MaintainedCluster | None = None,
) -> None:
    """Tell people that the timer could not do its work, as with a mistake in the cluster file.

    `cluster`: if its file is valid. It is still diagnosed, so that this failure hides no outage.
    """
    root: Path | None
    if cluster is not None:
        root = cluster.root
    else:
        root = Path(state).absolute() if state else remembered_state(file)
    if root is None:
        return
    problems = error.problems if isinstance(error, SpecError) else ()
    is_missing = file is not None and not os.path.lexists(file)
    if (problems or is_missing) and root.is_dir():
        with suppress(OSError):
            amend_memory(root, lambda memory: replace(memory, lacked_file_at=datetime.now(UTC)))
    again = Remedy("Correct this. Then check that the maintenance works:", Command("upkeep run"))
    notice = Notice(
        Event.PROBLEM,
        KEY,
        "The maintenance cannot run: no backups are taken, and no certificates are renewed.",
        Remedy(error.what, error.why, *map(str, problems)),
        Remedy(error.advice, again),
        severity=Severity.ERROR,
    )
    causes = [error.what, *(each.path for each in problems)]
    if isinstance(error, NotInCharge):
        what = f"The timer on {os.uname().nodename} no longer maintains this cluster."
        notice = replace(notice, what=what, remedy=error.advice)
    elif is_missing:
        moved = Command("upkeep install -f FILE --state {}", root)
        notice = replace(notice, remedy=Remedy("Put it back. If you have moved it, run:", moved))
    elif cluster is not None and not root.is_dir():
        removal = Remedy("If the cluster was destroyed:", Command("upkeep install --remove"))
        notice = replace(notice, remedy=Remedy(notice.remedy, removal))
    elif cluster is not None:
        troubles = await errors_of(cluster)
        causes += sorted(each.key for each in troubles)
        notice = with_errors(notice, troubles)
    await raise_alarm(root, notice, " ".join(causes)[:1000], cluster)


async def errors_of(cluster: MaintainedCluster) -> list[Trouble]:
    """Diagnose the cluster without recording the result."""
    try:
        diagnosis = await asyncio.wait_for(cluster.diagnose(), DIAGNOSIS_SECONDS)
    except Exception:  # the alarm must be sent in any case
        return [Trouble(Task.DOCTOR.value, "The cluster could not be checked.")]
    return [each for each in doctor_result(diagnosis).troubles if each.severity.is_bad]


def with_errors(notice: Notice, troubles: list[Trouble]) -> Notice:
    if not troubles:
        return notice
    worst = min(troubles, key=lambda each: each.severity.rank)
    why = Remedy(notice.why, "Meanwhile:", *(f"    {each.what}" for each in troubles))
    remedy = Remedy(notice.remedy, "To see what the cluster needs:", Command("doctor"))
    return replace(notice, why=why, remedy=remedy, severity=worst.severity)


def remembered_state(file: Path | None) -> Path | None:
    """Find the default state directory of a file that does not tell the name of its cluster."""
    if file is None:
        return None
    for root in (*state_root(file.parent, "").glob("*"), file.absolute().parent):
        with suppress(EtcdpilotError):
            if read_memory(root).file == str(file.absolute()):
                return root
    return None


async def raise_alarm(
    root: Path, notice: Notice, cause: str, cluster: MaintainedCluster | None = None
) -> None:
    """Send it with the last valid `notify`, or else with the last one that has worked."""
    memory, now = read_memory(root), datetime.now(UTC)
    earlier = memory.alarm
    if earlier and earlier.cause == cause and abs(now - earlier.sent_at) < REPEAT_AFTER:
        return
    sender = Sender(memory.cluster, root, Selection(memory.file, str(root.absolute())))
    if cluster is not None:  # the memory may be lost with the state
        sender = Sender(cluster.wanted.name, root, cluster.selection, remembers=root.is_dir())
        memory = replace(memory, configured=cluster.policy.notify)
    failures = []
    for way in dict.fromkeys(filter(None, (memory.configured, memory.working))):
        try:
            await sender.send(notice, way)
        except EtcdpilotError as error:
            failures.append(error)
            continue
        with suppress(OSError):
            if sender.remembers:
                amend_memory(root, lambda x: replace(x, alarm=SentAlarm(notice.what, cause, now)))
        return
    if failures:
        raise failures[0]


async def after_run(cluster: MaintainedCluster, *, scheduled: bool, needs_person: bool) -> str:
    """End a complete run. Return a warning if a message or the heartbeat was not sent."""
    failure = await failure_of_messages(cluster, scheduled=scheduled)
    file = cluster.policy.heartbeat_file
    # A run by hand, or a rehearsal with the same file, would hide that the timer is dead.
    if not scheduled or not file or cluster.state.read(REHEARSAL):
        return failure
    if needs_person and cluster.policy.notify is None:
        failure = "Something needs a person, and the cluster file has no upkeep.notify."
    if not failure:
        try:
            await send_heartbeat(file)
        except EtcdpilotError as error:
            failure = error.summary
        cluster.state.amend(TIMER_RUNS, lambda runs: replace(runs, heartbeat_failure=failure))
    return f"No heartbeat was sent. {failure}" if failure else ""


async def failure_of_messages(cluster: MaintainedCluster, *, scheduled: bool) -> str:
    """Send what is left to say about the timer. Return why messages fail, or nothing."""
    way, state = cluster.policy.notify, cluster.state
    if way is None:
        return ""
    task = state.read(TASKS).of(Task.NOTIFY)
    if task is not None and task.result.outcome is not Outcome.DONE:
        await warn_in_former_way(cluster)
        return "Not all messages were sent."
    try:
        if scheduled and state.read(TIMER_RUNS).test_failure:
            await repeat_test(cluster)
        if alarm := read_memory(cluster.root).alarm:
            await send(Notice(Event.RECOVERY, KEY, f"Solved: {alarm.what}"), way, cluster)
            amend_memory(cluster.root, lambda memory: replace(memory, alarm=None))
    except EtcdpilotError as error:
        return error.summary
    return ""


async def repeat_test(cluster: MaintainedCluster) -> None:
    """Repeat a test that has failed. It passes once any way accepts it: otherwise that way would
    get a test message in every run."""
    await send_test_message(cluster)
    cluster.state.amend(TIMER_RUNS, lambda runs: replace(runs, test_failure=""))


async def warn_in_former_way(cluster: MaintainedCluster) -> None:
    """Use the former `notify` to say that the new one fails."""
    if read_memory(cluster.root).working in (None, cluster.policy.notify):
        return
    what = "`upkeep.notify` was changed, and messages cannot be sent with it."
    remedy = Remedy("To see why, and what you have missed:", Command("upkeep status"))
    notice = Notice(Event.PROBLEM, KEY, what, remedy=remedy, severity=Severity.ERROR)
    with suppress(EtcdpilotError):  # the run has failed for this reason already
        await raise_alarm(cluster.root, notice, what)
