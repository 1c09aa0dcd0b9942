"""Records which backup schedules of the cluster file `backup schedule` has installed."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from etcdpilot.model.advice import Command
from etcdpilot.model.reports.backups import MissingSchedule
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import SCHEDULES, NotedSchedules

UNITS = Path("/etc/systemd/system")
BOOTED = Path("/run/systemd/system")  # sd_booted(3)


def timer_name(cluster: str) -> str:
    """The systemd unit on this machine that takes backups of a cluster, without its ending."""
    return f"etcdpilot-backup-{cluster}"


def upkeep_timer(cluster: str) -> str:
    """The unit that runs `upkeep run`, which takes backups, too."""
    return f"etcdpilot-upkeep-{cluster}"


def stream_service(cluster: str) -> str:
    """The unit that runs `backup stream`."""
    return f"etcdpilot-stream-{cluster}"


def is_installed(unit: str) -> bool:
    return (UNITS / f"{unit}.timer").exists()


def note_members(state: StateFolder, *, scheduled: bool) -> None:
    """Record whether members take backups. They replace a line for cron that was never used."""

    def changed(noted: NotedSchedules) -> NotedSchedules:
        line = "" if scheduled and not noted.cron_runs else noted.cron_line
        return replace(noted, members=scheduled, cron_line=line)

    state.amend(SCHEDULES, changed)


def note_cron_line(state: StateFolder, line: str) -> None:
    """Record the line that was printed for a crontab; empty: the schedule was removed."""
    state.amend(
        SCHEDULES,
        lambda noted: noted if line == noted.cron_line else NotedSchedules(noted.members, line),
    )


def note_scheduled_run(state: StateFolder) -> None:
    """Record that the line for cron is in use."""
    state.amend(SCHEDULES, lambda noted: replace(noted, cron_runs=bool(noted.cron_line)))


def apply_schedules_members(wanted: ClusterSpec) -> bool:
    """Whether the cluster file asks for backups on the members, and they may take them. With etcd's
    authentication, only root may."""
    if wanted.backup is None or not wanted.backup.on_members.scheduled:
        return False
    needs_root = wanted.auth is not None and wanted.auth.enabled
    return wanted.abilities.has_timers and (not needs_root or wanted.tls.has_client_file)


def only_members_back_up(wanted: ClusterSpec, state: StateFolder) -> bool:
    """Whether members take the backups, and nothing on this machine does. Then they count only once
    `backup collect` has fetched them."""
    noted = state.read(SCHEDULES)
    if wanted.backup is None or noted.cron_line or has_timer(wanted):
        return False
    asked = wanted.backup.on_members.scheduled and not wanted.backup.scheduled
    return noted.members or asked


def has_timer(wanted: ClusterSpec) -> bool:
    return any(map(is_installed, (timer_name(wanted.name), upkeep_timer(wanted.name))))


def expects_backups(wanted: ClusterSpec, state: StateFolder) -> bool:
    """Tell whether somebody has asked for regular backups, in the cluster file or with a timer."""
    if wanted.backup is None:
        return False
    if wanted.is_from_resource or not wanted.backup.is_initial:
        return True
    return bool(state.read(SCHEDULES).cron_line) or has_timer(wanted)


def missing_schedules(wanted: ClusterSpec, state: StateFolder) -> Iterator[MissingSchedule]:
    if wanted.backup is None or wanted.is_from_resource:
        return
    noted = state.read(SCHEDULES)
    on_members = noted.members or apply_schedules_members(wanted)
    if wanted.backup.scheduled and not on_members and not has_timer(wanted):
        cron = "" if BOOTED.exists() else "--cron"
        if not noted.cron_line:
            yield MissingSchedule(
                f"No schedule is installed: backup.schedule is {wanted.backup.schedule}, but nothing takes these backups.",
                Command("upkeep install").plus(cron),
            )
        elif not noted.cron_runs:
            yield MissingSchedule(
                "Cron has not taken a backup yet.",
                Command.shell("crontab -e")
                + f"\nAdd this line there, unless it is there already:\n    {noted.cron_line}",
            )
    if wanted.backup.on_members.scheduled and not on_members:
        yield MissingSchedule(
            "No schedule is installed on the members: backup.on-members is set, but nothing takes these backups.",
            Command("backup schedule --on-members"),
        )
