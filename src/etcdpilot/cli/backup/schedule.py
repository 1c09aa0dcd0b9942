"""`backup schedule`: takes backups regularly."""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import sys
import zlib
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console.as_root import continue_as_root
from etcdpilot.console.changes import maintain
from etcdpilot.console.dialog import ask
from etcdpilot.console.options import DIFF, EVENTS, YES
from etcdpilot.console.selecting import (
    SelectedCluster,
    read,
    require_records,
    select_cluster,
    with_file,
)
from etcdpilot.console.suggestions import say
from etcdpilot.console.text import mark
from etcdpilot.files.permissions import find_weakness, own_code, user_name
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.restoring import V2_IS_NOT_SAVED
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import SCHEDULES
from etcdpilot.state.schedules import (
    has_timer,
    is_installed,
    note_cron_line,
    note_members,
    timer_name,
    upkeep_timer,
)

if TYPE_CHECKING:
    from etcdpilot.applying.scheduling import Installed
    from etcdpilot.model.plans import Plan
    from etcdpilot.rendering.schedule import Job
    from etcdpilot.workflows.execute import Edit
    from etcdpilot.workflows.opening import ClusterContext


KEPT = (
    "! No backup is deleted. To keep those of 14 days only:  etcdpilot backup schedule --keep 14d"
)
RULES = {"": "last", "h": "hourly", "d": "daily", "w": "weekly"}  # by the unit of --keep


def read_keep(ctx: click.Context, option: click.Parameter, text: str | None) -> dict[str, int]:
    """The cluster file's `backup.keep` for `14d`; empty without the option."""
    if text is None:
        return {}
    found = re.fullmatch(r"([1-9][0-9]{0,4})([hdw]?)", text)
    if found is None:
        raise click.BadParameter("write 14d for 14 days, 24h, 8w, or a number of backups")
    return {RULES[found[2]]: int(found[1])}


def keep_words(keep: dict[str, int]) -> list[str]:
    units = {rule: unit for unit, rule in RULES.items()}
    return [f"--keep {number}{units[rule]}" for rule, number in keep.items()]


@click.command()
@click.argument("when", metavar="[SCHEDULE]", required=False)
@with_file
@click.option(
    "--every", "schedule_", default=None, metavar="SCHEDULE", help="The same as SCHEDULE."
)
@click.option(
    "--keep",
    metavar="TIME",
    callback=read_keep,
    help="14d keeps 14 backups: the newest one of each day. 24h and 8w do the same for hours and weeks. 14 keeps the "
    "newest 14 backups.",
)
@click.option("--cron", is_flag=True, help="Print a line for crontab; install nothing.")
@click.option(
    "--on-members",
    "on_members",
    is_flag=True,
    help="Install a timer on every member's host instead. It only needs etcdctl there.",
)
@click.option("--remove", "removing", is_flag=True, help="Remove the schedule. Backups are kept.")
@YES
@EVENTS
@DIFF
def schedule(
    when: str | None,
    file: str | None,
    state: str | None,
    schedule_: str | None,
    keep: dict[str, int],
    cron: bool,
    on_members: bool,
    removing: bool,
    yes: bool,
    events: bool,
) -> None:
    """Take backups regularly: with a systemd timer on this machine, with cron, or on the members.

    SCHEDULE is hourly, daily, weekly, or an interval such as 6h. SCHEDULE and --keep are written
    into the cluster file. Without --keep, and without `backup.keep` in that file, all backups are
    kept; with --on-members, 7 on each host.

    Backups taken on this machine are verified and stored. Those taken on members are only on their
    hosts until `backup collect` copies them. `apply` installs the timers of --on-members on new
    members too.
    """
    chosen = select_cluster(file, state, needs_hosts=on_members)
    if not (removing or cron or on_members or yes or events):
        on_members = asked_for_members(chosen)
    edit = None
    if not removing:
        edit = edit_for(chosen, schedule_ or when or "", keep, on_members=on_members)
    if on_members:
        install_on_members(chosen, edit, removing=removing, yes=yes, events=events)
        return
    if removing:
        remove_schedule(chosen, own_unit(chosen), yes=yes)
        end_request(chosen, on_members=False)
        return
    require_records(chosen, "No backups can be taken yet.")
    if not cron:
        from etcdpilot.applying.scheduling import require_systemd

        typed = " ".join(["backup schedule", schedule_ or when or "", *keep_words(keep)])
        on_hosts = chosen.wanted.abilities.has_timers
        typed = " ".join(typed.split())
        require_systemd(typed, on_hosts=on_hosts)  # before the file asks for it
        continue_as_root(
            f"Or print a line for your crontab:\n    etcdpilot {typed} --cron", yes=yes
        )
    if edit is not None:
        from etcdpilot.workflows.execute import edit_file

        if asyncio.run(edit_file(chosen.file, chosen.state, "backup schedule", edit)):
            click.echo(f"  wrote the schedule into {chosen.file}", err=True)
        chosen = select_cluster(file, state, needs_hosts=False)
    job = own_job(chosen)
    if chosen.wanted.backup is None or chosen.wanted.backup.keep is None:
        say(f"{KEPT} --cron" if cron else KEPT, err=True)
    if cron:
        print_cron_line(chosen, job)
    else:
        asyncio.run(install_here(job, chosen))


def asked_for_members(chosen: SelectedCluster) -> bool:
    """Whether the members take the backups, because this machine cannot. False without a terminal:
    then the command fails, and names all possibilities."""
    from etcdpilot.applying.scheduling import has_systemd

    if has_systemd() or not chosen.wanted.abilities.has_timers or not sys.stdin.isatty():
        return False
    click.echo(
        "This machine does not run systemd, so it cannot install a timer for the backups. To use cron, answer no, and add "
        "--cron to your command.",
        err=True,
    )
    return ask("Let the members take the backups instead?")


def edit_for(
    chosen: SelectedCluster, schedule_: str, keep: dict[str, int], *, on_members: bool
) -> Edit | None:
    """What to write into the cluster file, if it does not say it yet. Raises SpecError for an
    invalid schedule."""
    from etcdpilot.model.backups import interval_of
    from etcdpilot.workflows.backup_schedule import set_schedule

    settings = chosen.wanted.backup
    is_known = settings is not None and (
        settings.on_members.scheduled if on_members else settings.scheduled
    )
    if is_known and not schedule_ and not keep:
        return None
    try:
        interval_of(schedule_ or "daily")
    except ValueError as error:
        raise SpecError(f"{error}.") from None
    return set_schedule(schedule_, keep, on_members=on_members)


def install_on_members(
    chosen: SelectedCluster, edit: Edit | None, *, removing: bool, yes: bool, events: bool
) -> None:
    if not chosen.wanted.abilities.has_timers:
        raise SpecError(
            "Local clusters cannot take backups on their members' hosts.",
            remedy="Install the schedule on this machine:\n    etcdpilot backup schedule",
        )

    from etcdpilot.rendering.schedule import on_members

    async def plan(context: ClusterContext) -> Plan:
        from etcdpilot.workflows import backup_schedule

        return await backup_schedule.schedule_on_members(context, remove=removing)

    maintain(chosen, "backup schedule", plan, yes=yes, events=events, edit=edit)
    note_members(StateFolder(chosen.state), scheduled=not removing)
    if removing:
        directory = on_members(chosen.wanted).directory
        end_request(chosen, on_members=True)
        if not events:
            say(f"The snapshots that the members have taken stay in {directory} on their hosts.")
    elif not events:
        settings = on_members(read(chosen.file)[0])
        say(
            f"The members now take the backups. Each host keeps the newest {settings.keep} in {settings.directory}.\n"
            "They are lost if the host is lost. To copy them to this machine, verify them and delete old copies, run this\n"
            "regularly, for example with cron:\n"
            "    etcdpilot backup collect --prune"
        )
        if chosen.wanted.serves_v2:
            click.echo(f"! {V2_IS_NOT_SAVED}", err=True)


def remove_schedule(chosen: SelectedCluster, unit: str, *, yes: bool = False) -> None:
    """Remove the timer `unit`. Only the user can edit the crontab."""
    if is_installed(unit):
        continue_as_root(yes=yes)
    state, maintenance = StateFolder(chosen.state), upkeep_timer(chosen.wanted.name)
    line = state.read(SCHEDULES).cron_line
    if line:
        note_cron_line(state, "")
        click.echo(f"Run `crontab -e`, and delete this line if it is there:\n    {line}")
    if is_installed(unit):
        asyncio.run(remove_here(unit))
    elif is_installed(maintenance):
        say(
            f"{maintenance}.timer takes the backups. To remove it:\n    etcdpilot upkeep install --remove"
        )
    elif not line:
        click.echo(
            "This machine has no timer. If you have added a line to your crontab, delete it: crontab -e"
        )


def end_request(chosen: SelectedCluster, *, on_members: bool) -> None:
    """What does not take backups any more must not be in the cluster file, or `status` and `plan`
    would remind of it."""
    from etcdpilot.workflows.backup_schedule import end_schedule
    from etcdpilot.workflows.execute import edit_file

    noted = StateFolder(chosen.state).read(SCHEDULES)
    here = not noted.cron_line and not has_timer(chosen.wanted)
    edit = end_schedule(here=here, on_members=on_members)
    if asyncio.run(edit_file(chosen.file, chosen.state, "backup schedule", edit)):
        click.echo(f"  removed the schedule from {chosen.file}", err=True)


def own_job(chosen: SelectedCluster) -> Job:
    """The job that runs `backup save` with this cluster file and state. Secrets go into a file that
    only root can read."""
    from etcdpilot.applying import scheduling
    from etcdpilot.model.backups import DAILY
    from etcdpilot.rendering.schedule import Job

    require_password_file(chosen)
    settings = chosen.wanted.backup
    words = [
        scheduling.own_command(),
        "-f",
        str(chosen.file.absolute()),
        "--state",
        str(chosen.state.absolute()),
        "backup",
        "save",
        "--scheduled",
    ]
    unit = own_unit(chosen)
    return Job(
        unit=unit,
        cluster=chosen.wanted.name,
        command=tuple(words),
        schedule=settings.schedule if settings else DAILY,
        user=scheduling.owner_of(chosen.state),
        environment_file=str(scheduling.SECRETS / f"{unit}.env")
        if needs_credentials(chosen)
        else "",
    )


def require_password_file(chosen: SelectedCluster) -> None:
    access = chosen.wanted.access
    if access is not None and access.user and not access.password_file:
        raise SpecError(
            f"The timer would not have the password of {access.user}.",
            remedy="Write it into a file with mode 0600, and name that file in the cluster file as "
            "`access: {password-file: …}`. Or use a client certificate.",
        )


def own_unit(chosen: SelectedCluster) -> str:
    return timer_name(chosen.wanted.name)


def needs_credentials(chosen: SelectedCluster) -> bool:
    """Whether the timer needs credentials that are now in the environment. Raises SpecError if they
    are missing."""
    from etcdpilot.applying.scheduling import credentials

    settings = chosen.wanted.backup
    if (
        settings is None
        or not settings.store.startswith("s3://")
        or "credentials-file" in dict(settings.options)
    ):
        return False
    if "AWS_SECRET_ACCESS_KEY" not in credentials(os.environ):
        raise SpecError(
            f"There are no credentials for {settings.store}.",
            remedy="Put them into a file with mode 0600 and name it in the cluster file as `backup: {credentials-file: …}`, or "
            "export AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for this command.",
        )
    return True


def print_cron_line(chosen: SelectedCluster, job: Job) -> None:
    """Print it and record it: `status` repeats it until it has started a run."""
    line = cron_text(job)
    click.echo("Run `crontab -e`, and add this line:", err=True)
    click.echo(line)
    note_cron_line(StateFolder(chosen.state), line)


def cron_text(job: Job) -> str:
    from etcdpilot.rendering.schedule import cron_line

    if job.environment_file:
        raise SpecError(
            "A line for cron cannot carry credentials.",
            remedy="Put them into a file with mode 0600 and name it in the cluster file as `backup: {credentials-file: …}`.",
        )
    try:
        return cron_line(job, zlib.crc32(job.unit.encode()) % 60)
    except ValueError as error:
        raise SpecError(f"{error}.") from None


def require_files_of_root(chosen: SelectedCluster, command: str) -> None:
    """Raise Refused if the timer, which runs as root, would not accept these files, or if another
    user can change etcdpilot. This command accepts both, because root has started it by hand."""
    for path in (chosen.file, chosen.state):
        if found := find_weakness(path, sudo=False):
            owner = user_name(Path(found.place).stat().st_uid)
            raise Refused(
                f"The timer would run as root, and root does not trust {path}.",
                why=found.why,
                remedy=as_user(chosen, owner, command),
            )
    code = own_code()
    for place, number in code.items():
        if number not in (0, code["/"]):
            owner = user_name(number)
            raise Refused(
                f"The timer would run this etcdpilot as root, but {owner} can change it.",
                why=f"{place} belongs to {owner}.",
                remedy=f"Install etcdpilot as root, for example in /opt/etcdpilot. Or:\n{as_user(chosen, owner, command)}",
            )


def as_user(chosen: SelectedCluster, user: str, command: str) -> str:
    return (
        "Give the state directory to the user who manages this cluster; the timer then runs as that user:\n"
        f"    chown -R {user} {shlex.quote(str(chosen.state))}\n"
        f"    etcdpilot -f {shlex.quote(str(chosen.file))} {command}"
    )


async def install_here(job: Job, chosen: SelectedCluster) -> None:
    from etcdpilot.applying import scheduling
    from etcdpilot.workflows.backups import store_of

    maintenance = upkeep_timer(chosen.wanted.name)
    if is_installed(maintenance):
        click.echo(
            f"{mark(True)} {maintenance}.timer takes the backups already, as `backup.schedule` in the cluster file says."
        )
        return
    if not job.user:
        require_files_of_root(chosen, "backup schedule")
    job, secrets = scheduling.with_environment(job, os.environ)
    click.echo(installed_text(await scheduling.install(job, secrets)))
    place = store_of(chosen.wanted, chosen.state.absolute()).url.removeprefix("file://")
    click.echo(f"  The backups go to {place}")


def installed_text(installed: Installed) -> str:
    when = f", next at {installed.next}" if installed.next else ""
    lines = [
        f"{mark(True)} {installed.timer} runs{when}",
        *(f"  wrote {file}" for file in installed.files),
    ]
    service = installed.timer.replace(".timer", ".service")
    sudo = "sudo " if os.environ.get("SUDO_UID") else ""
    return "\n".join(
        [
            *lines,
            f"  To run it now: {sudo}systemctl start {service}    Its log: {sudo}journalctl -u {service}",
        ]
    )


async def remove_here(unit: str) -> None:
    from etcdpilot.applying import scheduling

    for file in await scheduling.remove(unit):
        click.echo(f"  removed {file}")
