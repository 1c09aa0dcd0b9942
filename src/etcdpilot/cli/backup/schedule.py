"""`backup schedule`: takes backups regularly."""

import asyncio
from functools import partial

import click

from etcdpilot.console.advice import say, warn
from etcdpilot.console.changing.as_root import continue_as_root
from etcdpilot.console.changing.changes import maintain
from etcdpilot.console.groups import flag
from etcdpilot.console.results.timers import print_installed, print_removed
from etcdpilot.console.selecting.cluster_selection import read
from etcdpilot.console.selecting.invocation import CHANGES, FILE, Invocation, shared
from etcdpilot.console.selecting.options import KEEP
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.units import plural
from etcdpilot.workflows.context.selected_cluster import SelectedCluster, require_records


@click.command()
@click.argument("when", metavar="[SCHEDULE]", required=False)
@shared(FILE)
@KEEP
@flag("--cron", help="Print a line for crontab; install nothing.")
@flag(
    "--on-members",
    "on_members",
    help="Install a timer on every member's host. It only needs etcdctl there.",
)
@flag("--remove", "removing", help="Remove the schedule. Backups are kept.")
@shared(CHANGES)
def schedule(
    call: Invocation,
    when: str | None,
    cron: bool,
    on_members: bool,
    removing: bool,
    **numbers: int,
) -> None:
    """Change when the members take snapshots on their own hosts, with --on-members. For regular
    backups from this machine, use `upkeep install`.

    SCHEDULE is hourly, daily, weekly, or an interval such as 6h. SCHEDULE and the --keep options
    are written into the cluster file. Members that etcdpilot has installed take a daily snapshot
    without this command, and keep 7 days and 12 months. Adopted ones need it.

    Without --on-members, this machine gets a timer for backups alone, unless it has that of
    `upkeep install`.
    """
    chosen, when = call.select_cluster(needs_hosts=on_members), when or ""
    keep = {rule: number for rule, number in numbers.items() if number}
    if removing:
        (remove_from_members if on_members else remove_here)(call, chosen)
    elif on_members:
        install_on_members(call, chosen, when, keep)
    else:
        install_here(call, chosen, when, keep, cron=cron)


def install_here(
    call: Invocation, chosen: SelectedCluster, when: str, keep: dict[str, int], *, cron: bool
) -> None:
    from etcdpilot.workflows.backup.backup_schedule import schedule_edit
    from etcdpilot.workflows.context.backup_stores import store_of
    from etcdpilot.workflows.timers.jobs import backup_job
    from etcdpilot.workflows.timers.systemd_timer import require_systemd
    from etcdpilot.workflows.timers.timer_changes import install_timer

    edit = schedule_edit(chosen.wanted, when, keep, on_members=False)
    require_records(chosen, "No backups can be taken yet.")
    if not (cron or call.dry_run):
        kept = [word for rule, number in keep.items() for word in (f"--keep-{rule}", number)]
        again = Command("backup schedule {}", [when] if when else []).plus("{}", kept)
        require_systemd(again, on_hosts=chosen.wanted.abilities.has_timers)
        continue_as_root(
            Remedy("Or print a line for your crontab:", again.plus("--cron")), yes=call.yes
        )
    job = backup_job(chosen, when)
    done = asyncio.run(install_timer(chosen, job, edit, cron=cron, sets_keep=bool(keep)))
    if done.edited:
        click.echo(f"  wrote the schedule into {chosen.file}", err=True)
    if not keep and (chosen.wanted.backup is None or chosen.wanted.backup.keep is None):
        say("! No backup is deleted. To delete old ones, set and apply `backup.keep`.", err=True)
    print_installed(call, done)
    if done.installed:
        place = store_of(chosen.wanted, chosen.state.absolute()).url.removeprefix("file://")
        say(f"  The backups go to {place}")


def remove_here(call: Invocation, chosen: SelectedCluster) -> None:
    from etcdpilot.workflows.timers.timer_changes import remove_timer

    done = asyncio.run(
        remove_timer(chosen, partial(continue_as_root, yes=call.yes), of_backups=True)
    )
    print_removed(call, done)
    if done.edited:
        note_removal(chosen)


def install_on_members(
    call: Invocation, chosen: SelectedCluster, when: str, keep: dict[str, int]
) -> None:
    from etcdpilot.rendering.schedule import on_members
    from etcdpilot.workflows.backup.backup_schedule import scheduling_members
    from etcdpilot.workflows.backup.backups import v2_left_out_of

    maintain(call, chosen, scheduling_members(chosen.wanted, when, keep))
    if not call.prints_text:
        return
    wanted, _ = read(chosen.file)
    settings = on_members(wanted)
    kept = (
        f"those of the last {settings.keep} runs of the timer"
        if settings.keeps_periods
        else f"the newest {settings.keep}"
    )
    if settings.months:
        kept += f", and one for each of {plural(settings.months, 'month')},"
    say(
        Remedy(
            f"The members now take the backups. Each host keeps {kept} in {settings.directory}.",
            "They are lost if the host is lost. To copy them to this machine and verify them, run this",
            "regularly, for example with cron:",
            Command("backup collect").plus(
                "--prune" if wanted.backup and wanted.backup.keep else ""
            ),
        )
    )
    warn(*asyncio.run(v2_left_out_of(chosen)))


def remove_from_members(call: Invocation, chosen: SelectedCluster) -> None:
    from etcdpilot.rendering.schedule import on_members
    from etcdpilot.workflows.backup.backup_schedule import unscheduling_members

    maintain(call, chosen, unscheduling_members(chosen, partial(note_removal, chosen)))
    if call.prints_text:
        directory = on_members(chosen.wanted).directory
        click.echo(f"The snapshots that the members have taken stay in {directory} on their hosts.")


def note_removal(chosen: SelectedCluster) -> None:
    click.echo(f"  removed the schedule from {chosen.file}", err=True)
