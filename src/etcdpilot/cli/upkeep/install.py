"""`upkeep install`: run the maintenance regularly, with a systemd timer on this machine or with
cron."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING

import click

from etcdpilot.console.advice import say, warn
from etcdpilot.console.changing.as_root import continue_as_root
from etcdpilot.console.groups import flag
from etcdpilot.console.results.timers import print_installed, print_removed
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, Invocation, shared
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.workflows.context.selected_cluster import SelectedCluster

if TYPE_CHECKING:
    from etcdpilot.rendering.schedule import Job


@click.command()
@shared(FILE, OUTPUT, DRY_RUN)
@click.option(
    "--every",
    "schedule",
    metavar="SCHEDULE",
    help="hourly, daily, or an interval such as 10m.  [default: hourly, or more often if backups or short-lived "
    "certificates need it]",
)
@flag("--cron", help="Print a line for crontab; install nothing.")
@flag("--force", help="Install the timer even if a check fails.")
@flag("--remove", "removing", help="Remove the timer.")
def install(
    call: Invocation, schedule: str | None, cron: bool, force: bool, removing: bool
) -> None:
    """Install the timer that takes backups and does all other maintenance, with `upkeep run`.

    First checks that the timer can log in to the hosts and write to the backup store. The timer has
    no SSH agent and no terminal. Replaces the timer of `backup schedule`. If the cluster file has
    `backup.stream`, this also installs a service that runs `backup stream`. If `upkeep.notify` is
    new or has changed, a test message is sent as the timer would send it.
    """
    from etcdpilot.workflows.timers.jobs import upkeep_job
    from etcdpilot.workflows.timers.message_test import try_new_notify
    from etcdpilot.workflows.timers.timer_changes import install_timer, remove_timer

    chosen = call.select_cluster(needs_hosts=False)
    if removing:
        print_removed(call, asyncio.run(remove_timer(chosen, continue_as_root, of_backups=False)))
        return
    job = upkeep_job(chosen, schedule)
    if not (cron or call.dry_run):
        check_as_root(chosen, job, force=force)
    done = asyncio.run(install_timer(chosen, job, cron=cron))
    print_installed(call, replace(done, message_test=try_new_notify(chosen, job, cron=cron)))


def check_as_root(chosen: SelectedCluster, job: Job, *, force: bool) -> None:
    from etcdpilot.workflows.timers.systemd_timer import require_systemd
    from etcdpilot.workflows.timers.timer_changes import try_out

    require_systemd(Command("upkeep install"))
    continue_as_root(
        Remedy("Or print a line for your crontab:", Command("upkeep install --cron", again=True))
    )
    try:
        say(asyncio.run(try_out(chosen, job)))
    except HostFailed as error:
        if not force:
            error.advice = Remedy("To install the timer anyway, add --force.")
            raise
        warn(f"{error.what} {error.why}")
