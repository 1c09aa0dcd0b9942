"""Installs and removes the timers of this machine, under the lock of the state directory."""

import hashlib
import os
import shlex
from collections.abc import Callable
from contextlib import suppress
from copy import replace
from pathlib import Path
from subprocess import TimeoutExpired

from msgspec import Struct

from etcdpilot.files.sudo import caller_in, give_to
from etcdpilot.files.user_files import digest_of
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.spec.upkeep_policy import NotifySpec
from etcdpilot.observing.clock import SystemClock
from etcdpilot.rendering.schedule import Job
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.lock import locked
from etcdpilot.state.notify_memory import amend_memory, read_memory, remember_notify
from etcdpilot.state.records import SCHEDULES, TIMER_RUNS, TimerRuns
from etcdpilot.state.schedules import (
    InstalledJob,
    JobKind,
    cron_job,
    namesake,
    note_cron_line,
    note_installation,
    own_job,
)
from etcdpilot.workflows.backup.backup_schedule import end_schedule_in
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.dry_run import end_if_dry
from etcdpilot.workflows.timers import systemd_timer
from etcdpilot.workflows.timers.exporter_service import export_job, wait_until_listening
from etcdpilot.workflows.timers.jobs import cron_text, require_files_of_root, stream_job
from etcdpilot.workflows.timers.store_access import require_store_credentials, store_variables
from etcdpilot.workflows.timers.systemd_timer import Installed


class MessageTest(Struct, frozen=True):
    sent: bool
    why: str = ""


def try_new_notify(chosen: Cluster, job: Job, *, cron: bool) -> MessageTest | None:
    """Send a test message, unless one was sent with the same settings."""
    remember_notify(chosen.state, chosen.file, chosen.wanted)
    memory = read_memory(chosen.state)
    if memory.configured is None:
        return None
    digest = settings_digest(memory.configured, "cron" if cron else f"systemd as {job.user}")
    if memory.tested == digest:
        return None
    failure = send_as_timer(chosen, job, cron=cron)
    amend_memory(chosen.state, lambda known: replace(known, tested="" if failure else digest))
    StateFolder(chosen.state).amend(TIMER_RUNS, lambda runs: replace(runs, test_failure=failure))
    return MessageTest(not failure, failure)


def settings_digest(way: NotifySpec, scheduler: str) -> str:
    parts = [scheduler, way.command, way.apprise]
    if way.apprise:
        with suppress(OSError):  # the test reports it
            parts.append(digest_of(Path(way.apprise)))
    return hashlib.sha256("\n".join(parts).encode()).hexdigest()


def send_as_timer(chosen: Cluster, job: Job, *, cron: bool) -> str:
    """Return why it failed, or nothing."""
    if owner := caller_in(chosen.state):  # the timer must read what root has just written
        give_to(owner, chosen.state)
    try:
        if cron:
            variables = store_variables(chosen.wanted, os.environ)
            systemd_timer.try_as_cron(job, variables, "--test-message")
        else:
            job, variables = systemd_timer.with_environment(job, os.environ, chosen.wanted)
            systemd_timer.try_in_unit(job, variables, "--test-message")
    except HostFailed as error:
        return error.why[-1000:] or error.what
    except TimeoutExpired as error:
        return f"It did not finish within {error.timeout:.0f} s."
    return ""


class TimerChange(Struct, frozen=True):
    """What was done on this machine."""

    edited: bool = False  # the cluster file
    cron_line: str = ""  # only the user can add it to the crontab, or delete it there
    installed: Installed | None = None
    removed: tuple[str, ...] = ()  # files
    covered_by: str = ""  # the unit of `upkeep install`, if it takes the backups
    recorder: Installed | None = None  # the service for `backup stream`
    recorder_removed: tuple[str, ...] = ()  # its files
    lacks_recorder: bool = False  # cron cannot keep it running
    exporter: Installed | None = None  # the service for `monitor export`
    exporter_address: str = ""  # with cron, where it should listen
    earlier_line: str = ""  # for cron
    namesake: InstalledJob | None = None  # of another state directory; it was left alone
    message_test: MessageTest | None = None  # None: none was due


async def try_out(chosen: Cluster, job: Job) -> str:
    """Run the checks of `upkeep run` as the timer would, and return what they print. Raises
    HostFailed if one fails. Call it without the lock: it creates directories for that user."""
    if job.user == "root":
        require_files_of_root(chosen, job.writer)
    await require_store_credentials(chosen.wanted, chosen.state)
    systemd_timer.make_writable(job)
    job, variables = systemd_timer.with_environment(job, os.environ, chosen.wanted)
    return systemd_timer.try_in_unit(job, variables, "--check")


async def install_timer(
    chosen: Cluster, job: Job, *, cron: bool, exporter: str = ""
) -> TimerChange:
    """Install the timer of `upkeep install`. It replaces a timer for backups alone.

    With `cron`, the line is only recorded: `status` repeats it until it has started a run.
    `exporter`: the address of the service for `monitor export`; empty for none."""
    line = cron_text(chosen, job) if cron else ""
    end_if_dry(dry_run_text(chosen, job, line, exporter))
    await require_store_credentials(chosen.wanted, chosen.state)
    with locked(StateFolder(chosen.state), job.writer, SystemClock().now()) as state:
        if cron:
            return replace(record_cron_line(chosen, state, line), exporter_address=exporter)
        job, variables = systemd_timer.with_environment(job, os.environ, chosen.wanted)
        done = TimerChange(
            installed=systemd_timer.install(job, variables),
            namesake=namesake(JobKind.UPKEEP, job.cluster, state),
            removed=remove_own(JobKind.BACKUP, state),
        )
        done = with_recorder(done, chosen, job)
        done = with_exporter(done, chosen, job, exporter) if exporter else done
        # Last, because the units of a state directory that was moved are found by its former place.
        note_installation(state, job.schedule, cron=False)
    if done.exporter is not None:
        wait_until_listening(done.exporter.timer, exporter)
    return done


def dry_run_text(chosen: Cluster, job: Job, cron_line: str, exporter: str) -> str:
    if cron_line:
        return cron_line
    lines = [f"Would install {job.unit}.timer ({job.schedule}): {shlex.join(job.command)}"]
    services = [stream_job(chosen, job), export_job(chosen, job, exporter) if exporter else None]
    for service in filter(None, services):
        lines.append(f"Would install {service.unit}.service: {shlex.join(service.command)}")
    return "\n".join(lines)


def with_exporter(done: TimerChange, chosen: Cluster, upkeep: Job, address: str) -> TimerChange:
    """Install the service for `monitor export`, and start it."""
    job = export_job(chosen, upkeep, address)
    job, variables = systemd_timer.with_environment(job, os.environ, chosen.wanted)
    if owner := caller_in(chosen.state):  # the service must read what root has just written
        give_to(owner, chosen.state)
    installed = systemd_timer.install(job, variables)
    return replace(done, exporter=installed, exporter_address=address)


def record_cron_line(chosen: Cluster, state: StateFolder, line: str) -> TimerChange:
    """Record the one line of this cluster, in place of an earlier one."""
    earlier = state.read(SCHEDULES).cron_line
    note_cron_line(state, line)
    if job := cron_job(line):
        note_installation(state, job.schedule, cron=True)
    streams = chosen.wanted.backup is not None and chosen.wanted.backup.stream is not None
    return TimerChange(cron_line=line, lacks_recorder=streams, earlier_line=earlier)


def remove_own(kind: JobKind, state: StateFolder) -> tuple[str, ...]:
    job = own_job(kind, state)
    return systemd_timer.remove(job.unit) if job else ()


def with_recorder(done: TimerChange, chosen: Cluster, upkeep: Job) -> TimerChange:
    """Install or remove the service for `backup stream`, as the cluster file says."""
    if (job := stream_job(chosen, upkeep)) is None:
        return replace(done, recorder_removed=remove_own(JobKind.STREAM, StateFolder(chosen.state)))
    job, variables = systemd_timer.with_environment(job, os.environ, chosen.wanted)
    return replace(done, recorder=systemd_timer.install(job, variables))


async def remove_timer(
    chosen: Cluster, become_root: Callable[[], None], *, of_backups: bool
) -> TimerChange:
    """Remove the timer for backups alone, or that of `upkeep install`, and expect no more runs."""
    kind = JobKind.BACKUP if of_backups else JobKind.UPKEEP
    kinds = (kind,) if of_backups else (JobKind.EXPORT, JobKind.STREAM, kind)
    records = StateFolder(chosen.state)
    titles = [job.title for each in kinds if (job := own_job(each, records))]
    end_if_dry(f"Would remove {' and '.join(titles) or 'no unit'}, and forget any crontab entry.")
    if titles:
        become_root()
    with locked(records, kind.remover, SystemClock().now()) as state:
        line = state.read(SCHEDULES).cron_line
        if line:
            note_cron_line(state, "")
        removed = tuple(file for each in kinds for file in remove_own(each, state))
        upkeep = own_job(JobKind.UPKEEP, state)
        if upkeep is None and (line or state.read(TIMER_RUNS).only_backups == of_backups):
            state.note(TIMER_RUNS, TimerRuns())
        edited = of_backups and await end_schedule_in(chosen.file, state, on_members=False)
        other = namesake(kind, chosen.wanted.name, state)
    covered_by = upkeep.unit if upkeep and not removed else ""
    return TimerChange(edited, line, removed=removed, covered_by=covered_by, namesake=other)
