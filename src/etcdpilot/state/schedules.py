"""Finds the timers of a state directory, and records which schedules are installed.

A unit belongs to the state directory that its command names. Its own name proves nothing: a
rehearsal, or a second cluster, may have the same one.
"""

import os
import shlex
import zlib
from collections.abc import Iterator
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime
from enum import Enum
from itertools import pairwise
from pathlib import Path

from msgspec import Struct

from etcdpilot import __version__
from etcdpilot.model.advice import Command
from etcdpilot.model.reports.known_backups import MissingSchedule
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import SCHEDULES, TIMER_RUNS, NotedSchedules, TimerRuns

UNITS = Path("/etc/systemd/system")
BOOTED = Path("/run/systemd/system")  # sd_booted(3)


class JobKind(Enum):
    UPKEEP = "upkeep"  # it takes backups too
    BACKUP = "backup"  # nothing installs one, but those that exist are watched and can be removed
    STREAM = "stream"  # a service without a timer
    EXPORT = "export"  # the same

    @property
    def remover(self) -> str:
        """Return the command that removes it, with `--remove`."""
        return "backup schedule" if self is JobKind.BACKUP else "upkeep install"

    @property
    def ending(self) -> str:
        """Return that of the unit which is enabled."""
        return ".service" if self in (JobKind.STREAM, JobKind.EXPORT) else ".timer"

    def usual_name(self, cluster: str) -> str:
        return f"etcdpilot-{self.value}-{cluster}"


class InstalledJob(Struct, frozen=True):
    """What the units on this machine, or a line for cron, say."""

    kind: JobKind
    unit: str  # without its ending; empty for cron
    command: tuple[str, ...]
    schedule: str = ""
    writable: tuple[str, ...] = ()  # empty: not restricted
    environment: tuple[str, ...] = ()

    @property
    def title(self) -> str:
        return self.unit + self.kind.ending if self.unit else "The crontab entry"

    @property
    def program(self) -> str:
        """Return the path of etcdpilot. `env` or another wrapper may stand before it."""
        return next((word for word, after in pairwise(self.command) if after == "-f"), "")

    @property
    def file(self) -> str:
        return dict(pairwise(self.command)).get("-f", "")

    @property
    def state(self) -> str:
        return dict(pairwise(self.command)).get("--state", "")

    @property
    def listen(self) -> str:
        """Return the address of an exporter."""
        return dict(pairwise(self.command)).get("--listen", "")

    def names(self, root: Path) -> bool:
        return bool(self.state) and os.path.realpath(self.state) == os.path.realpath(root)


def installed_jobs(kind: JobKind) -> list[InstalledJob]:
    """Return those of all clusters."""
    files = sorted(UNITS.glob(kind.usual_name("*") + kind.ending))
    return [read_job(kind, each.stem) for each in files]


def read_job(kind: JobKind, unit: str) -> InstalledJob:
    from etcdpilot.libs.systemd_files import ServiceUnit
    from etcdpilot.rendering.schedule import schedule_in_timer

    texts = unit_texts(f"{unit}.service")
    service = ServiceUnit(texts)
    command = service.command({})
    if "--state" not in command:  # a drop-in starts a script
        command = ServiceUnit(texts[:1]).command({})
    writable = [path.lstrip("-+") for path in service.words("ReadWritePaths")]
    is_strict = service.setting("ProtectSystem") == "strict"
    return InstalledJob(
        kind,
        unit,
        tuple(command),
        schedule_in_timer(unit_texts(f"{unit}.timer")),
        tuple(writable) if is_strict else (),
        tuple(service.words("Environment")),
    )


def unit_texts(name: str) -> list[str]:
    """Read a unit and its drop-ins."""
    texts = []
    for file in (UNITS / name, *sorted((UNITS / f"{name}.d").glob("*.conf"))):
        with suppress(OSError):
            texts.append(file.read_text(errors="replace"))
    return texts


def is_gone(path: str) -> bool:
    """Tell whether a path is known not to exist. One in a closed directory may exist."""
    try:
        Path(path).stat()
    except OSError as error:
        return isinstance(error, FileNotFoundError | NotADirectoryError)
    return False


def own_job(kind: JobKind, state: StateFolder) -> InstalledJob | None:
    """Return the unit that names this state directory, or the place from which it was moved."""
    jobs = installed_jobs(kind)
    exact = next((each for each in jobs if each.names(state.root)), None)
    if exact or not jobs:
        return exact
    former = state.read(TIMER_RUNS).state
    if not former or not is_gone(former):
        return None
    return next((each for each in jobs if each.state == former), None)


def own_timer(state: StateFolder) -> InstalledJob | None:
    return own_job(JobKind.UPKEEP, state) or own_job(JobKind.BACKUP, state)


def namesake(kind: JobKind, cluster: str, state: StateFolder) -> InstalledJob | None:
    """Return the unit with the name of this cluster, if it belongs to another state directory."""
    named = next((x for x in installed_jobs(kind) if x.unit == kind.usual_name(cluster)), None)
    return None if named == own_job(kind, state) else named


def unit_name(kind: JobKind, cluster: str, state: StateFolder) -> str:
    """Choose a name with which an installation replaces our own unit, and no other."""
    if own := own_job(kind, state):
        return own.unit
    if namesake(kind, cluster, state) is None:
        return kind.usual_name(cluster)
    return f"{kind.usual_name(cluster)}-{zlib.crc32(bytes(state.root.resolve())):08x}"


def cron_job(line: str) -> InstalledJob | None:
    """Read a line that `--cron` has printed."""
    if not line:
        return None
    from etcdpilot.rendering.schedule import schedule_in_cron_line

    try:
        command = tuple(shlex.split(line.replace("\\%", "%"))[5:])
        schedule = schedule_in_cron_line(line)
    except ValueError:
        return None
    kind = JobKind.UPKEEP if ("upkeep", "run") in pairwise(command) else JobKind.BACKUP
    return InstalledJob(kind, "", command, schedule)


def note_installation(state: StateFolder, schedule: str, *, cron: bool) -> None:
    """Expect runs from now on. Printing a line for cron again does not excuse missed ones."""

    def changed(runs: TimerRuns) -> TimerRuns:
        if runs.only_backups:
            runs = TimerRuns(state=runs.state)
        runs = replace(runs, schedule=schedule, machine=os.uname().nodename, release=__version__)
        if not cron:
            return replace(runs, state=str(state.root.absolute()), installed_at=datetime.now(UTC))
        return replace(runs, installed_at=runs.installed_at or runs.last_run or datetime.now(UTC))

    state.amend(TIMER_RUNS, changed)


def note_place_of_units(state: StateFolder) -> None:
    """Let the state directory recognise its units after it was moved."""
    if timer := own_timer(state):
        state.amend(TIMER_RUNS, lambda runs: replace(runs, state=timer.state))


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


def note_scheduled_start(state: StateFolder) -> None:
    """Record that cron has the printed line, so that this run does not report it as missing."""
    state.amend(SCHEDULES, lambda noted: replace(noted, cron_runs=bool(noted.cron_line)))


def note_scheduled_run(state: StateFolder, kind: JobKind = JobKind.UPKEEP) -> None:
    """Record that a timer has completed a run. A backup counts only for the timer of backups."""
    note_scheduled_start(state)
    job = own_timer(state) or cron_job(state.read(SCHEDULES).cron_line)
    if job is not None and job.kind is not kind:
        job = None
    if kind is JobKind.BACKUP and job is None:
        return

    def changed(runs: TimerRuns) -> TimerRuns:
        if job is not None:
            runs = replace(runs, schedule=job.schedule, state=job.state)
        return replace(
            runs,
            only_backups=kind is JobKind.BACKUP,
            machine=os.uname().nodename,
            release=__version__,
            last_run=datetime.now(UTC),
        )

    state.amend(TIMER_RUNS, changed)


def apply_schedules_members(wanted: ClusterSpec) -> bool:
    """Whether the cluster file itself asks for backups on the members, and they may take them."""
    is_written = wanted.backup is not None and wanted.backup.on_members.scheduled
    return is_written and wanted.takes_snapshots


def members_were_asked(wanted: ClusterSpec, state: StateFolder) -> bool:
    """Whether a person has asked for backups on the members, in the cluster file or by a command.
    Those that they take by default do not count."""
    is_noted = state.read(SCHEDULES).members and not wanted.declines_snapshots
    return is_noted or apply_schedules_members(wanted)


def only_members_back_up(wanted: ClusterSpec, state: StateFolder) -> bool:
    """Whether members take the backups, and nothing on this machine does or is meant to."""
    if state.read(SCHEDULES).cron_line or has_timer(state):
        return False
    is_scheduled_here = wanted.backup is not None and wanted.backup.scheduled
    return members_were_asked(wanted, state) or (wanted.takes_snapshots and not is_scheduled_here)


def has_timer(state: StateFolder) -> bool:
    return own_timer(state) is not None


def expects_backups(wanted: ClusterSpec, state: StateFolder) -> bool:
    """Tell whether somebody has asked for regular backups, in the cluster file or with a timer."""
    if wanted.backup is None:
        return False
    if wanted.is_from_resource or not wanted.backup.is_initial:
        return True
    return bool(state.read(SCHEDULES).cron_line) or has_timer(state)


def missing_schedules(wanted: ClusterSpec, state: StateFolder) -> Iterator[MissingSchedule]:
    if wanted.backup is None or wanted.is_from_resource:
        return
    noted = state.read(SCHEDULES)
    on_members = members_were_asked(wanted, state)
    if wanted.backup.scheduled and not on_members and not has_timer(state):
        cron = "" if BOOTED.exists() else "--cron"
        if not noted.cron_line:
            yield MissingSchedule(
                f"No schedule is installed: backup.schedule is {wanted.backup.schedule}, but nothing takes these backups.",
                Command("upkeep install").plus(cron),
            )
        elif not noted.cron_runs:
            yield MissingSchedule(
                "Cron has not completed a run yet.",
                Command.shell("crontab -e")
                + f"\nAdd this line there, unless it is there already:\n    {noted.cron_line}",
            )
    if wanted.backup.on_members.scheduled and not on_members:
        yield MissingSchedule(
            "No schedule is installed on the members: backup.on-members is set, but nothing takes these backups.",
            Command("backup schedule --on-members"),
        )
