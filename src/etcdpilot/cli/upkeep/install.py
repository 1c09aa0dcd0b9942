"""`upkeep install`: run the maintenance regularly, with a systemd timer on this machine or with
cron."""

from __future__ import annotations

import asyncio
import os
from typing import TYPE_CHECKING

import click

from etcdpilot.cli.backup.schedule import (
    installed_text,
    needs_credentials,
    print_cron_line,
    remove_here,
    remove_schedule,
    require_files_of_root,
    require_password_file,
)
from etcdpilot.console.as_root import continue_as_root
from etcdpilot.console.selecting import SelectedCluster, select_cluster, with_file
from etcdpilot.model.backups import interval_of
from etcdpilot.model.errors import HostFailed, SpecError
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.schedules import is_installed, timer_name, upkeep_timer

if TYPE_CHECKING:
    from etcdpilot.rendering.schedule import Job

INSTALL = "upkeep install"
NO_AGENT = (
    "A timer has no SSH agent, no terminal, and not the settings of your shell. To log in, it needs an SSH key file "
    "without a passphrase. Name this file in the cluster file:\n    hosts: {ssh: {identity: PATH}}"
)


@click.command()
@with_file
@click.option(
    "--every",
    "schedule",
    default=None,
    metavar="SCHEDULE",
    help="hourly, daily, or an interval such as 10m.  [default: hourly, or more often if backups or short-lived "
    "certificates need it]",
)
@click.option("--cron", is_flag=True, help="Print a line for crontab; install nothing.")
@click.option("--force", is_flag=True, help="Install the timer even if a check fails.")
@click.option("--remove", "removing", is_flag=True, help="Remove the timer.")
def install(
    file: str | None,
    state: str | None,
    schedule: str | None,
    cron: bool,
    force: bool,
    removing: bool,
) -> None:
    """Run `upkeep run` regularly, with a systemd timer on this machine.

    First checks that the timer can log in to the hosts and write to the backup store. The timer has
    no SSH agent and no terminal. Replaces the timer of `backup schedule`.
    """
    chosen = select_cluster(file, state, needs_hosts=False)
    if removing:
        remove_schedule(chosen, upkeep_timer(chosen.wanted.name))
        return
    job = upkeep_job(chosen, schedule)
    if cron:
        print_cron_line(chosen, job)
    else:
        asyncio.run(install_here(job, chosen, force=force))


def upkeep_job(chosen: SelectedCluster, schedule: str | None) -> Job:
    from etcdpilot.applying import scheduling
    from etcdpilot.planning.maintenance import default_schedule
    from etcdpilot.rendering.schedule import Job

    wanted = schedule or default_schedule(chosen.wanted)
    try:
        interval_of(wanted)
    except ValueError as error:
        raise SpecError(f"{error}.") from None
    require_password_file(chosen)
    unit = upkeep_timer(chosen.wanted.name)
    file, state = str(chosen.file.absolute()), str(chosen.state.absolute())
    return Job(
        unit=unit,
        cluster=chosen.wanted.name,
        command=(
            scheduling.own_command(),
            "-f",
            file,
            "--state",
            state,
            "upkeep",
            "run",
            "--scheduled",
        ),
        schedule=wanted,
        user=scheduling.owner_of(chosen.state)
        or "root",  # systemd sets HOME, where SSH keys are, only for a named user
        environment_file=str(scheduling.SECRETS / f"{unit}.env")
        if needs_credentials(chosen)
        else "",
        purpose="Maintenance",
        writer=INSTALL,
        writable=tuple(writable(chosen)),
    )


def writable(chosen: SelectedCluster) -> list[str]:
    """The state directory, the cluster file's, the store, temporary files, and where certificates
    of clients are renewed."""
    from etcdpilot.state.clients import issued_clients
    from etcdpilot.workflows.backups import store_of

    folders = [str(chosen.state.absolute()), str(chosen.file.absolute().parent), "/tmp", "/var/tmp"]
    url = store_of(chosen.wanted, chosen.state.absolute()).url
    if url.startswith("file://"):
        folders.append(url.removeprefix("file://"))
    folders += [client.directory for client in issued_clients(StateFolder(chosen.state))]
    return list(dict.fromkeys(folders))


async def install_here(job: Job, chosen: SelectedCluster, *, force: bool) -> None:
    from etcdpilot.applying import scheduling

    scheduling.require_systemd(INSTALL)
    continue_as_root(f"Or print a line for your crontab:\n    etcdpilot {INSTALL} --cron")
    if job.user == "root":
        require_files_of_root(chosen, INSTALL)
    job, secrets = scheduling.with_environment(job, os.environ)
    scheduling.make_writable(job)
    try:
        click.echo(await scheduling.try_in_unit(job, secrets, "--check"))
    except HostFailed as error:
        if not force:
            error.remedy = "To install the timer anyway, add --force."
            if "✗ log in" in error.why:
                error.remedy = f"{NO_AGENT}\n{error.remedy}"
            raise
        click.echo(f"! {error.what} {error.why}", err=True)
    installed = await scheduling.install(job, secrets)
    if is_installed(timer_name(chosen.wanted.name)):
        click.echo(
            "The new timer also takes the backups, so the timer of `backup schedule` is removed:"
        )
        await remove_here(timer_name(chosen.wanted.name))
    click.echo(installed_text(installed))
