"""Installs and removes the timers of this machine, under the lock of the state directory."""

import os
from collections.abc import Callable
from dataclasses import dataclass, replace

from etcdpilot.observing.clock import SystemClock
from etcdpilot.rendering.schedule import Job
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.lock import locked
from etcdpilot.state.records import SCHEDULES
from etcdpilot.state.schedules import (
    is_installed,
    note_cron_line,
    stream_service,
    timer_name,
    upkeep_timer,
)
from etcdpilot.workflows.backup.backup_schedule import edit_file, end_schedule_in
from etcdpilot.workflows.change.interface import Edit
from etcdpilot.workflows.context.cluster_file import read_file
from etcdpilot.workflows.context.dry_run import end_if_dry
from etcdpilot.workflows.context.selected_cluster import SelectedCluster
from etcdpilot.workflows.timers import systemd_timer
from etcdpilot.workflows.timers.jobs import cron_text, require_files_of_root, stream_job, upkeep_job
from etcdpilot.workflows.timers.store_access import require_store_credentials
from etcdpilot.workflows.timers.systemd_timer import Installed


@dataclass(frozen=True, slots=True)
class TimerChange:
    """What was done on this machine."""

    edited: bool = False  # the cluster file
    cron_line: str = ""  # only the user can add it to the crontab, or delete it there
    installed: Installed | None = None
    removed: tuple[str, ...] = ()  # files
    covered_by: str = ""  # the unit of `upkeep install`, if it takes the backups
    recorder: Installed | None = None  # the service for `backup stream`
    recorder_removed: tuple[str, ...] = ()  # its files
    lacks_recorder: bool = False  # cron cannot keep it running
    earlier_line: str = ""  # for cron


async def try_out(chosen: SelectedCluster, job: Job) -> str:
    """Run the checks of `upkeep run` as the timer would, and return what they print. Raises
    HostFailed if one fails. Call it without the lock: it creates directories for that user."""
    if job.user == "root":
        require_files_of_root(chosen, job.writer)
    await require_store_credentials(chosen.wanted, chosen.state)
    systemd_timer.make_writable(job)
    job, variables = systemd_timer.with_environment(job, os.environ, chosen.wanted)
    return systemd_timer.try_in_unit(job, variables, "--check")


async def install_timer(
    chosen: SelectedCluster, job: Job, edit: Edit | None = None, *, cron: bool
) -> TimerChange:
    """With `cron`, the line is only recorded: `status` repeats it until it has started a run. The
    timer of `upkeep install` takes backups too, so it replaces that of `backup schedule`."""
    backups, upkeep = timer_name(job.cluster), upkeep_timer(job.cluster)
    line = cron_text(chosen, job) if cron else ""
    end_if_dry(line or f"Would install {job.unit}.timer ({job.schedule}): {' '.join(job.command)}")
    await require_store_credentials(chosen.wanted, chosen.state)
    with locked(StateFolder(chosen.state), job.writer, SystemClock().now()) as state:
        edited = edit is not None and await edit_file(chosen.file, state, edit)
        if cron:
            earlier = state.read(SCHEDULES).cron_line
            if job.unit == backups and " upkeep run " in earlier:
                current = replace(chosen, wanted=read_file(chosen.file)[0])
                line = cron_text(current, upkeep_job(current, None))
            note_cron_line(state, line)
            lacks_recorder = job.unit == upkeep and stream_job(chosen, job) is not None
            return TimerChange(edited, line, lacks_recorder=lacks_recorder, earlier_line=earlier)
        if job.unit == backups and is_installed(upkeep):
            return TimerChange(edited, covered_by=upkeep)
        if not job.user:
            require_files_of_root(chosen, job.writer)
        job, variables = systemd_timer.with_environment(job, os.environ, chosen.wanted)
        installed = systemd_timer.install(job, variables)
        replaces = job.unit == upkeep and is_installed(backups)
        removed = systemd_timer.remove(backups) if replaces else ()
        done = TimerChange(edited, installed=installed, removed=removed)
        return with_recorder(done, chosen, job) if job.unit == upkeep else done


def with_recorder(done: TimerChange, chosen: SelectedCluster, upkeep: Job) -> TimerChange:
    """Install or remove the service for `backup stream`, as the cluster file says."""
    if (job := stream_job(chosen, upkeep)) is None:
        files = systemd_timer.remove(stream_service(upkeep.cluster))
        return replace(done, recorder_removed=files)
    job, variables = systemd_timer.with_environment(job, os.environ, chosen.wanted)
    return replace(done, recorder=systemd_timer.install(job, variables))


async def remove_timer(
    chosen: SelectedCluster, become_root: Callable[[], None], *, of_backups: bool
) -> TimerChange:
    """That of `backup schedule`, or else that of `upkeep install`."""
    name = chosen.wanted.name
    unit = timer_name(name) if of_backups else upkeep_timer(name)
    end_if_dry(f"Would remove {unit}.timer, or forget its crontab entry.")
    if is_installed(unit):
        become_root()
    command = "backup schedule" if of_backups else "upkeep install"
    with locked(StateFolder(chosen.state), command, SystemClock().now()) as state:
        line = state.read(SCHEDULES).cron_line
        if line:
            note_cron_line(state, "")
        units = (unit,) if of_backups else (stream_service(name), unit)
        there = units if is_installed(unit) else ()
        removed = tuple(file for each in there for file in systemd_timer.remove(each))
        edited = of_backups and await end_schedule_in(
            chosen.file, chosen.wanted, state, on_members=False
        )
    covered_by = upkeep_timer(name) if not removed and is_installed(upkeep_timer(name)) else ""
    return TimerChange(edited, line, removed=removed, covered_by=covered_by)
