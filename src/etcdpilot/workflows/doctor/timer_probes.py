"""Examines the timer of a cluster: whether it runs, whose it is, and whether it is up to date.

These findings say nothing about the members. So they are added to a finished diagnosis, and keep no
change or repair from succeeding.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from copy import replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot import __version__
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import (
    NO_RECENT_BACKUP,
    TIMER_CANNOT_NOTIFY,
    TIMER_CANNOT_START,
    TIMER_OF_OTHER_CLUSTER,
    TIMER_OUTDATED,
    TIMER_OVERDUE,
)
from etcdpilot.model.errors import EtcdpilotError, SpecError
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.backup_settings import interval_of
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.units import roughly
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import LAST_BACKUP, REHEARSAL, SCHEDULES, TIMER_RUNS, TimerRuns
from etcdpilot.state.schedules import (
    InstalledJob,
    JobKind,
    cron_job,
    is_gone,
    namesake,
    own_job,
    own_timer,
)
from etcdpilot.workflows.context.cluster_file import read_file

if TYPE_CHECKING:
    from etcdpilot.model.reports.diagnosis import Diagnosis

TIMER = "timer"


TIMER_CODES = (
    TIMER_OVERDUE,
    TIMER_CANNOT_START,
    TIMER_OUTDATED,
    TIMER_OF_OTHER_CLUSTER,
    TIMER_CANNOT_NOTIFY,
)
GRACE = timedelta(hours=1)  # for the random delay of a timer, and for the run itself
DAY = timedelta(days=1)
AFTER_FAILED_TEST = (
    "Correct `upkeep.notify`, or what it starts. Each run of the timer repeats the test, and sends "
    "no heartbeat until it works."
)


class WatchedTimer(Struct, frozen=True):
    """Holds what is known about the timer of a cluster, which may run on another machine."""

    wanted: ClusterSpec
    state: StateFolder
    runs: TimerRuns
    job: InstalledJob | None  # on this machine
    cron_line: str  # empty if systemd runs it

    @property
    def kind(self) -> JobKind:
        """Return the timer's kind: it only takes backups, or does all upkeep."""
        return JobKind.BACKUP if self.runs.only_backups else JobKind.UPKEEP

    @property
    def backup_interval(self) -> timedelta:
        """Return the interval of the cluster file's backup schedule, or a day if it has none."""
        return interval_of(self.wanted.backup.schedule) if self.wanted.backup else DAY

    @property
    def deadline(self) -> datetime | None:
        """Return when the timer is overdue: `longest_silence` after its last run or installation.

        Return None if neither is recorded.
        """
        times = [each for each in (self.runs.installed_at, self.runs.last_run) if each]
        return max(times) + self.longest_silence if times else None

    @property
    def longest_silence(self) -> timedelta:
        """Return how long the timer may go without a run: two intervals, and an hour of grace.

        If its schedule cannot be parsed, the interval is that of the backups, but at least a day.
        """
        try:
            every = interval_of(self.runs.schedule)
        except ValueError:  # somebody else has scheduled it
            every = max(DAY, self.backup_interval)
        return 2 * every + GRACE

    @property
    def is_too_slow(self) -> bool:
        """Tell whether the installed timer runs too rarely for the cluster file.

        It must run as often as the backups are scheduled. If it renews certificates, it must also
        run six times in their lifetime, so that each renewal gets two tries.
        """
        if self.job is None or not self.job.schedule:
            return False
        every, wanted = interval_of(self.job.schedule), self.wanted
        renews = self.kind is JobKind.UPKEEP and wanted.has_hosts and wanted.encrypted
        if renews and every > max(wanted.tls.shortest_leaf_lifetime / 6, timedelta(minutes=1)):
            return True
        return wanted.backup is not None and every > self.backup_interval

    @property
    def installation(self) -> Command:
        """Return the command that installs the timer again, with `--cron` if cron ran it.

        It repeats the `--every` that the user chose for upkeep, unless that is too slow. The new
        timer also replaces one for backups alone.
        """
        from etcdpilot.planning.commands.maintenance_tasks import default_schedule

        command = Command.recorded("upkeep install")
        is_chosen = self.runs.schedule not in ("hourly", default_schedule(self.wanted))
        if self.kind is JobKind.UPKEEP and is_chosen and not self.is_too_slow:
            command = command.option("--every", self.runs.schedule)
        return command.plus("--cron") if self.cron_line else command


def watched_timer(wanted: ClusterSpec, root: Path) -> WatchedTimer:
    """Collect what the state directory, systemd and cron know about the timer of this cluster."""
    state = StateFolder(root)
    runs, noted, unit = state.read(TIMER_RUNS), state.read(SCHEDULES), own_timer(state)
    job = unit or (cron_job(noted.cron_line) if noted.cron_runs else None)
    if job is not None:
        runs = replace(runs, only_backups=job.kind is JobKind.BACKUP, schedule=job.schedule)
        if runs.installed_at is None and runs.last_run is None:
            runs = replace(runs, last_run=last_work(job.kind, state))
    elif not (noted.cron_line or runs.state or runs.last_run):  # an unused line was forgotten
        runs = TimerRuns()
    if (runs.machine or state.places.is_shared) and runs.machine != os.uname().nodename:
        job = unit  # the crontab is that of another machine
    return WatchedTimer(wanted, state, runs, job, "" if unit else noted.cron_line)


def last_work(kind: JobKind, state: StateFolder) -> datetime | None:
    """Estimate when the timer last ran, if it is of a release that did not record its runs.

    That is the last run of the upkeep tasks, or for a backup timer, the time of the last backup.
    """
    from etcdpilot.state.upkeep_notes import TASKS

    if kind is JobKind.UPKEEP:
        return state.read(TASKS).last_run
    backup = state.read(LAST_BACKUP)
    return backup.taken_at if backup else None


def timer_findings(
    wanted: ClusterSpec, root: Path, now: datetime, *, by_timer: bool = False
) -> list[Finding]:
    """Report a timer that cannot start, is overdue, another cluster's, outdated or cannot notify.

    The findings come in this order, and the first kind hides all others. With `by_timer`, the timer
    itself asks, so only the last two are checked. A cluster of the operator has no timer.
    """
    if wanted.is_from_resource:
        return []
    timer = watched_timer(wanted, root)
    if not by_timer and (broken := cannot_start(timer)):
        return [broken]
    findings = []
    if not by_timer:
        findings += [overdue(timer, now), of_another_cluster(timer)]
    findings += [outdated(timer), *unheard(timer)]
    return [finding for finding in findings if finding]


def with_timer_findings(
    diagnosis: Diagnosis, wanted: ClusterSpec, root: Path, *, by_timer: bool = False
) -> Diagnosis:
    """Add the findings about the timer to a finished diagnosis.

    They go behind the faults of members, and before the missed backups that they explain.
    """
    try:
        added = timer_findings(wanted, root, diagnosis.evidence.now, by_timer=by_timer)
    except EtcdpilotError, OSError:  # the diagnosis reports a state that cannot be read
        return diagnosis
    findings = list(diagnosis.findings)
    for new in added:
        later = (place for place, each in enumerate(findings) if goes_before(new, each))
        findings.insert(next(later, len(findings)), new)
    return replace(diagnosis, findings=tuple(findings))


def goes_before(new: Finding, other: Finding) -> bool:
    """Tell whether a finding about the timer is shown before this other finding.

    It goes before less severe findings, and before one of equal severity about missed backups.
    """
    if new.severity is other.severity:
        return other.rule == NO_RECENT_BACKUP
    return new.severity.rank < other.severity.rank


def consequence(kind: JobKind) -> str:
    """Say what is left undone while a timer of this kind does not run."""
    if kind is JobKind.BACKUP:
        return "No backups are taken."
    return "No backups are taken, no certificates are renewed, and no messages are sent."


def is_missing(path: str) -> bool:
    """Tell whether a path is given, and is known not to exist."""
    return bool(path) and is_gone(path)


def cannot_start(timer: WatchedTimer) -> Finding | None:
    """Report a timer on this machine that names a missing path, or an invalid cluster file.

    The paths are those of its program, its cluster file and its state directory.
    """
    if (job := timer.job) is None:
        return None
    missing = next(filter(is_missing, (job.program, job.file, job.state)), None)
    if missing is None:
        return invalid_file(job)
    what = f"{job.title} cannot work: it names {missing}, which does not exist."
    remedy = Remedy("Install it again:", timer.installation)
    return Finding.error(TIMER_CANNOT_START, TIMER, what, consequence(timer.kind), remedy)


def invalid_file(job: InstalledJob) -> Finding | None:
    """Report a mistake in the job's cluster file, which fails each of its runs.

    Commands that only read can pass over such a mistake.
    """
    try:
        read_file(Path(job.file))
    except EtcdpilotError as error:
        if isinstance(error, SpecError) and error.problems:
            what = f"{job.title} cannot work: its cluster file is not valid."
            remedy = Remedy("Correct it:", *map(str, error.problems))
            return Finding.error(TIMER_CANNOT_START, TIMER, what, "Every run fails.", remedy)
    return None


def overdue(timer: WatchedTimer, now: datetime) -> Finding | None:
    """Report a timer that has missed two runs, with the steps to start it again.

    It is an error, but only a warning for a cron line that has never started. A timer that starts
    on time, and has only lacked its cluster file, is not reported.
    """
    runs, job = timer.runs, timer.job
    if timer.deadline is None or now <= timer.deadline:
        return None
    if job and waited_for_its_file(timer, now):
        return None
    subject = job.title if job else f"The timer on {runs.machine or 'another machine'}"
    what, why = f"{subject} has never completed a run.", consequence(timer.kind)
    if runs.last_run:
        what = f"{subject} is overdue: its last run was {roughly(now - runs.last_run)} ago."
    if timer.cron_line:
        steps = Remedy(
            "Check that cron runs, and that " + Command.shell("crontab -l") + " has the line from:",
            timer.installation,
        )
    else:
        where = "" if job or runs.machine == os.uname().nodename else ", on that machine"
        steps = Remedy(f"Check it and start it again{where}:", timer.installation)
    if job and job.unit:
        steps += "\nIts log: " + Command.shell("sudo journalctl -u {}.service", job.unit)
    removal = Command.recorded(timer.kind.remover).plus("--remove")
    remedy = Remedy(steps, "If it was stopped on purpose: " + removal)
    was_only_printed = bool(timer.cron_line) and runs.last_run is None and job is None
    severity = Severity.WARNING if was_only_printed else Severity.ERROR
    return Finding(TIMER_OVERDUE, severity, TIMER, what, why, remedy)


def waited_for_its_file(timer: WatchedTimer, now: datetime) -> bool:
    """Tell whether the timer has started within `longest_silence`, but lacked its cluster file.

    Then it is not overdue, although it has completed no run.
    """
    from etcdpilot.state.notify_memory import read_memory

    last_try = read_memory(timer.state.root).lacked_file_at
    return last_try is not None and now <= last_try + timer.longest_silence


def of_another_cluster(timer: WatchedTimer) -> Finding | None:
    """Report a timer that has the name of this cluster, but works for another state directory.

    Nothing is reported if another checkout or scheduler does the work for this cluster. For a
    rehearsal it is only a note.
    """
    state, job = timer.state, timer.job
    if job is not None and job.names(state.root):
        return None
    if timer.deadline and (state.places.is_shared or not timer.runs.state):
        return None  # another checkout or another scheduler does the work
    others = (namesake(kind, timer.wanted.name, state) for kind in (JobKind.UPKEEP, JobKind.BACKUP))
    other = job or next(filter(None, others), None)
    if other is None or not other.state:
        return None
    what = f"{other.title} belongs to another state directory: {other.state}"
    why = "It does nothing for this cluster."
    if state.read(REHEARSAL):
        return Finding(
            TIMER_OF_OTHER_CLUSTER, Severity.INFO, TIMER, what, why, "A rehearsal needs no timer."
        )
    remedy = Remedy("Give this cluster its own timer. The other one stays:", timer.installation)
    return Finding.warning(TIMER_OF_OTHER_CLUSTER, TIMER, what, why, remedy)


def about_namesake(job: InstalledJob) -> Remedy:
    """Say that a timer of the same name belongs to another state directory, and was left alone.

    If that directory does not exist, add the command that disables the timer.
    """
    text = f"{job.title} belongs to {job.state or 'something else'}, and stays as it is."
    if not is_missing(job.state):
        return Remedy(text)
    stop = Command.shell("sudo systemctl disable --now {}", job.title)
    return Remedy(text, "That directory does not exist. If it is gone for good:", stop)


def outdated(timer: WatchedTimer) -> Finding | None:
    """Report an installed timer that no longer fits the cluster file or this release."""
    if timer.job is None:
        return None
    reasons = list(differences(timer, timer.job))
    if not reasons:
        return None
    remedy = Remedy("Install it again:", timer.installation)
    what = f"{timer.job.title} is outdated."
    return Finding.warning(TIMER_OUTDATED, TIMER, what, "\n".join(reasons), remedy)


def renewal_warning(wanted: ClusterSpec, root: Path) -> Remedy:
    """Advise installing the timer again if it may not write to a folder of `pki client`.

    It could not renew the certificates there. The result is empty if it can, or is not installed.
    """
    from etcdpilot.workflows.context.timer_folders import client_folders, closed_folders

    job = own_job(JobKind.UPKEEP, StateFolder(root))
    if job is None:
        return Remedy()
    closed = [each for each in closed_folders(job, wanted, root) if each in client_folders(root)]
    if not closed:
        return Remedy()
    return Remedy(
        f"! The timer cannot renew certificates in {listed(closed)} until you run:",
        watched_timer(wanted, root).installation,
    )


def differences(timer: WatchedTimer, job: InstalledJob) -> Iterator[str]:
    """Yield a sentence for each way in which the installed timer no longer fits.

    It may be too slow, run another release, lack write access to a folder, have an untested notify
    command, or differ from `backup.stream`. Other edits of its units are the user's choice.
    """
    from etcdpilot.rendering.schedule import MESSENGER_CHECKSUM, checksum_of
    from etcdpilot.workflows.context.timer_folders import closed_folders

    wanted = timer.wanted
    if timer.is_too_slow:
        yield f"Its schedule ({job.schedule}) is too slow for the backups or certificates of the cluster file."
    if timer.runs.release not in ("", __version__) and not is_this_program(job.program):
        yield f"It runs {job.program}, which is release {timer.runs.release}. This is {__version__}."
    for folder in closed_folders(job, wanted, timer.state.root):
        yield f"It cannot write to {folder}."
    if job.kind is not JobKind.UPKEEP or not job.unit:
        return
    command = wanted.upkeep.notify.command if wanted.upkeep and wanted.upkeep.notify else ""
    if command and f"{MESSENGER_CHECKSUM}={checksum_of(command)}" not in job.environment:
        yield "`upkeep.notify.command` was not tested, and runs in a sandbox in which local mail fails."
    yield from recorder_differences(timer)
    if exporter := own_job(JobKind.EXPORT, timer.state):
        yield from missing_paths(exporter)


def missing_paths(job: InstalledJob) -> Iterator[str]:
    for path in filter(is_missing, (job.program, job.file, job.state)):
        yield f"{job.title} names {path}, which does not exist."


def recorder_differences(timer: WatchedTimer) -> Iterator[str]:
    """Say how the installed service that records changes differs from `backup.stream`."""
    from etcdpilot.workflows.context.timer_folders import closed_folders

    wanted, recorder = timer.wanted, own_job(JobKind.STREAM, timer.state)
    is_wanted = wanted.backup is not None and wanted.backup.stream is not None
    if recorder is None:
        if is_wanted:
            yield "The cluster file has `backup.stream`, but its service is not installed."
    elif not is_wanted:
        yield f"The cluster file has no `backup.stream`, but {recorder.title} is installed."
    else:
        yield from missing_paths(recorder)
        for folder in closed_folders(recorder, wanted, timer.state.root):
            yield f"{recorder.title} cannot write to {folder}."


def is_this_program(program: str) -> bool:
    """Tell whether this path is the etcdpilot, or the Python, that is running now."""
    own = (sys.executable, sys.argv[0], str(Path(sys.executable).with_name("etcdpilot")))
    return os.path.realpath(program) in {os.path.realpath(each) for each in own}


def unheard(timer: WatchedTimer) -> Iterator[Finding]:
    """Warn if the timer has failed to send its test message or its last heartbeat."""
    policy, runs = timer.wanted.upkeep, timer.runs
    if policy and policy.notify and runs.test_failure:
        what = "The timer could not send its test message."
        yield Finding.warning(
            TIMER_CANNOT_NOTIFY, "notify", what, runs.test_failure, AFTER_FAILED_TEST
        )
    if policy and policy.heartbeat_file and runs.heartbeat_failure:
        what = "The timer could not send its last heartbeat."
        remedy = "Check the URL in `upkeep.heartbeat-file`, and that this machine reaches it."
        yield Finding.warning(
            TIMER_CANNOT_NOTIFY, "heartbeat", what, runs.heartbeat_failure, remedy
        )
