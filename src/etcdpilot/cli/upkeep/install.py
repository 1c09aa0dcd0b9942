"""`upkeep install`: run the maintenance regularly, with a systemd timer on this machine or with
cron. With a store and a recovery key, it first sets up encrypted backups."""

import asyncio
from copy import replace
from pathlib import Path

import click

from etcdpilot.console.changing.as_root import continue_as_root
from etcdpilot.console.changing.backup_setup import (
    closing_text,
    preview_backups,
    set_up_backups,
    set_up_backups_as_owner,
)
from etcdpilot.console.groups import flag
from etcdpilot.console.results.timer_output import print_installed, print_removed
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.shown_advice import say, warn
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.rendering.schedule import Job
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.dry_run import DryRunEnded
from etcdpilot.workflows.timers.exporter_service import exporter_address
from etcdpilot.workflows.timers.systemd_timer import make_writable, require_systemd
from etcdpilot.workflows.upkeep.protection import ProtectionRequest


@click.command()
@shared(FILE, OUTPUT, DRY_RUN)
@click.option(
    "--store",
    metavar="URL",
    help="Where backups are to go: s3://bucket/prefix, gs://…, az://…, or a directory that is mounted from another "
    "machine.",
)
@click.option(
    "--recovery-key",
    "key_file",
    metavar="FILE",
    type=click.Path(dir_okay=False, readable=False, path_type=Path),
    help="File for the private key of a new recovery key. If it has a key already, that one is used.",
)
@click.option("--endpoint", metavar="URL", help="Address of the store, if it is not the usual one.")
@click.option("--region", metavar="NAME", help="Region of an S3 bucket.")
@click.option("--account", metavar="NAME", help="Storage account of an Azure container.")
@click.option(
    "--credentials-file",
    metavar="FILE",
    help="Credentials of the store, in its provider's format.  [default: the provider's variables, or the role of "
    "this machine]",
)
@click.option("--ca-file", metavar="FILE", help="CA certificate of the store.")
@click.option(
    "--listen",
    metavar="ADDRESS:PORT",
    help="Address for the exporter to listen on. Installs it also without --store.  [default: as before, or "
    "127.0.0.1:2378 if that is free]",
)
@click.option(
    "--every",
    "schedule",
    metavar="SCHEDULE",
    help="hourly, daily, or an interval such as 10m.  [default: hourly, or more often if backups or short-lived "
    "certificates need it]",
)
@flag("--cron", help="Print a line for crontab; install nothing.")
@flag("--force", help="Install the timer even if a check of its environment fails.")
@flag("--remove", "removing", help="Remove the timer and the exporter. Backups and keys stay.")
@flag("--only-backups", hidden=True)  # the part that root leaves to the owner of the state
def install(
    call: Invocation,
    store: str | None,
    key_file: Path | None,
    listen: str | None,
    schedule: str | None,
    cron: bool,
    force: bool,
    removing: bool,
    only_backups: bool,
    **access: str | None,
) -> None:
    """Install the timer that takes backups and does all other maintenance, with `upkeep run`.

    With --store and --recovery-key, it first makes the key, writes `store`, `recovery-key`,
    `encrypt-to` and `signed-by` into the cluster file, and takes and tests an encrypted backup. It
    then also installs the exporter, a service that runs `monitor export` for Prometheus.

    It checks that the timer can log in to the hosts and write to the backup store. The timer has
    no SSH agent and no terminal. Replaces a timer for backups alone. If the cluster file has
    `backup.stream`, this also installs a service that runs `backup stream`. If `upkeep.notify` is
    new or has changed, a test message is sent as the timer would send it.
    """
    from etcdpilot.workflows.timers.timer_changes import remove_timer

    given = {name.replace("_", "-"): value for name, value in access.items() if value is not None}
    if "" in (store, listen, *given.values()):
        raise click.UsageError("An option has an empty value. Is a variable not set?")
    request = ProtectionRequest(store or "", key_file, given)
    if removing and (listen or not request.is_empty):
        raise click.UsageError("--remove takes no store, key or address. Backups and keys stay.")
    chosen = call.select_cluster(needs_hosts=False)
    if removing:
        print_removed(call, asyncio.run(remove_timer(chosen, continue_as_root, of_backups=False)))
    elif only_backups:
        call.print_result(set_up_backups(call, chosen, request), "")
    else:
        install_all(call, chosen, request, listen or "", schedule, cron=cron, force=force)


def install_all(
    call: Invocation,
    chosen: Cluster,
    request: ProtectionRequest,
    listen: str,
    schedule: str | None,
    *,
    cron: bool,
    force: bool,
) -> None:
    """Check the inputs, become root, set up the backups, and install the units."""
    from etcdpilot.workflows.timers.jobs import cron_text, upkeep_job
    from etcdpilot.workflows.timers.timer_changes import dry_run_text, install_timer, try_new_notify
    from etcdpilot.workflows.upkeep.protection import prepare, require_writable_store

    protection = None if request.is_empty else prepare(chosen, request)
    if protection:
        require_writable_store(protection, root_creates=not cron)
    planned = replace(chosen, wanted=protection.wanted) if protection else chosen
    job = upkeep_job(planned, schedule)
    line = cron_text(planned, job) if cron else ""
    exporter = exporter_address(chosen, listen, is_wanted=protection is not None)
    if cron and not (listen or protection):
        exporter = ""  # a service that is installed stays as it is
    if call.dry_run and protection:
        units = dry_run_text(planned, job, line, exporter)
        raise DryRunEnded(Remedy(preview_backups(chosen, protection), units))
    if not (cron or call.dry_run):
        become_root(chosen, job, request)

    backups: dict[str, object] = {}
    if protection:
        backups["backups"] = set_up_backups_as_owner(call, chosen, request)
        chosen = call.select_cluster(needs_hosts=False)
    if not (cron or call.dry_run):
        try_timer(call, chosen, job, force=force)
    done = asyncio.run(install_timer(chosen, job, cron=cron, exporter=exporter))
    done = replace(done, message_test=try_new_notify(chosen, job, cron=cron))
    print_installed(call, done, **backups)
    if protection:
        say(closing_text(request.key_file, chosen.file), err=True)


def become_root(chosen: Cluster, job: Job, request: ProtectionRequest) -> None:
    from etcdpilot.workflows.timers.jobs import require_files_of_root

    again = request.added_to(Command("upkeep install", again=True))
    require_systemd(again)
    # With the agent, the first backup works, and the check of the timer then says what that lacks.
    keeps = () if request.is_empty else ("SSH_AUTH_SOCK",)
    continue_as_root(Remedy("Or print a line for your crontab:", again.plus("--cron")), keeps=keeps)
    if job.user == "root":
        require_files_of_root(chosen, job.writer)
    make_writable(job)  # such as a new store in /srv


def try_timer(call: Invocation, chosen: Cluster, job: Job, *, force: bool) -> None:
    from etcdpilot.workflows.timers.timer_changes import try_out

    try:
        say(asyncio.run(try_out(chosen, job)), err=not call.prints_text)
    except HostFailed as error:
        if not force:
            error.advice = Remedy("To install the timer anyway, add --force.")
            raise
        warn(f"{error.what} {error.why}")
