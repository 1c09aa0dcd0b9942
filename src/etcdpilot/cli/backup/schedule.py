"""`backup schedule`: changes when the members take snapshots."""

import asyncio
from functools import partial

import click

from etcdpilot.console.changing.as_root import continue_as_root
from etcdpilot.console.changing.terminal_changes import maintain
from etcdpilot.console.groups import flag
from etcdpilot.console.results.timer_output import print_removed
from etcdpilot.console.selecting.cluster_selection import read
from etcdpilot.console.selecting.invocation import CHANGES, FILE, Invocation, shared
from etcdpilot.console.selecting.shared_options import KEEP
from etcdpilot.console.shown_advice import say, warn
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.units import plural
from etcdpilot.workflows.context.cluster import Cluster


@click.command()
@click.argument("when", metavar="[SCHEDULE]", required=False)
@shared(FILE)
@KEEP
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
    on_members: bool,
    removing: bool,
    **numbers: int,
) -> None:
    """Change when the members take snapshots on their own hosts, with --on-members. For regular
    backups from this machine, use `upkeep install`.

    SCHEDULE is hourly, daily, weekly, or an interval such as 6h. SCHEDULE and the --keep options
    are written into the cluster file. Members that etcdpilot has installed take a daily snapshot
    without this command, and keep 7 days and 12 months. Adopted ones need it.

    With --remove alone, it removes this machine's timer for backups alone, if an earlier release
    has installed one.
    """
    if not (on_members or removing):
        raise SpecError(
            "backup schedule needs --on-members or --remove.",
            remedy=Remedy(
                "For backups from this machine, set `backup.schedule` and `backup.keep` in the "
                "cluster file, and install the timer:",
                Command("upkeep install"),
            ),
        )
    chosen = call.select_cluster(needs_hosts=on_members)
    keep = {rule: number for rule, number in numbers.items() if number}
    if not on_members:
        remove_here(call, chosen)
    elif removing:
        remove_from_members(call, chosen)
    else:
        install_on_members(call, chosen, when or "", keep)


def remove_here(call: Invocation, chosen: Cluster) -> None:
    from etcdpilot.workflows.timers.timer_changes import remove_timer

    done = asyncio.run(
        remove_timer(chosen, partial(continue_as_root, yes=call.yes), of_backups=True)
    )
    print_removed(call, done)
    if done.edited:
        note_removal(chosen)


def install_on_members(call: Invocation, chosen: Cluster, when: str, keep: dict[str, int]) -> None:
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


def remove_from_members(call: Invocation, chosen: Cluster) -> None:
    from etcdpilot.rendering.schedule import on_members
    from etcdpilot.workflows.backup.backup_schedule import unscheduling_members

    maintain(call, chosen, unscheduling_members(chosen, partial(note_removal, chosen)))
    if call.prints_text:
        directory = on_members(chosen.wanted).directory
        click.echo(f"The snapshots that the members have taken stay in {directory} on their hosts.")


def note_removal(chosen: Cluster) -> None:
    click.echo(f"  removed the schedule from {chosen.file}", err=True)
