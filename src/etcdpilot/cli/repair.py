"""`repair`: leads from a broken cluster to a healthy one."""

from __future__ import annotations

import time
from copy import replace
from typing import TYPE_CHECKING

import click

from etcdpilot.console.groups import flag
from etcdpilot.console.recovery.restore_dialog import DETAILS, LOST, WITHOUT_AUTH
from etcdpilot.console.selecting import invocation
from etcdpilot.console.selecting.shared_options import TOOLS_IMAGE, data_directory
from etcdpilot.model.code_names import OPTION_NOT_HONOURED
from etcdpilot.model.errors import EtcdpilotError, Refused
from etcdpilot.model.next_step import Option

if TYPE_CHECKING:
    from etcdpilot.console.repair.terminal import RepairTerminal
    from etcdpilot.workflows.members.adoption_options import AdoptionOptions
    from etcdpilot.workflows.repair.repair_interface import RepairRun

FOLDER = click.Path(exists=True, file_okay=False, resolve_path=True)
PATH = click.Path(exists=True, resolve_path=True)


def file_or_kept_copy(ctx: click.Context, option: click.Parameter, word: str | None) -> str | None:
    """Check the value of --backup: a path must exist, unless it names a kept copy."""
    from etcdpilot.console.recovery.store_selection import is_on_member

    return word if word is None or is_on_member(word) else str(PATH.convert(word, option, ctx))


@click.command()
@invocation.shared(invocation.FILE, invocation.OUTPUT, invocation.YES, invocation.DIFF)
@flag("--dry-run", help="Show the cause and the first plan. Change nothing.")
@DETAILS
@LOST
@click.option(
    "--new-host", multiple=True, metavar="HOST…", help="Hosts for the members that are --lost."
)
@click.option("--member", help="After a split brain, keep this member's data.")
@flag("--rebuild", help="Allow a new cluster from the data that is left.")
@flag("--accept-data-loss", help="Allow a repair that loses writes.")
@flag("--accept-guess", help="Allow corrections that are only likely.")
@flag("--delete-history", help="Allow compacting all old revisions.")
@flag("--new-ca", help="Allow a new CA. Clients then need new certificates.")
@flag("--reset-password", help="Allow a new password for root.")
@WITHOUT_AUTH
@flag("--finish-change", help="Allow finishing a change of TLS.")
@click.option(
    "--backup",
    metavar="PATH|NAME",
    callback=file_or_kept_copy,
    help="If data is lost, take the keys from this backup or kept copy.",
)
@data_directory("Repair a stopped member's data directory in place.", must_exist=True)
@click.option("--etcd-dir", type=FOLDER, help="Directory with etcd's binaries, if one is lost.")
@click.option("--ca-key", type=PATH, help="The key of the cluster's CA, for new certificates.")
@TOOLS_IMAGE
@invocation.shared(invocation.ENDPOINTS)
def repair(
    call: invocation.Invocation,
    dry_run: bool,
    details: bool,
    lost: tuple[str, ...],
    new_host: tuple[str, ...],
    member: str | None,
    backup: str | None,
    data_dir: str | None,
    wal_dir: str | None,
    etcd_dir: str | None,
    ca_key: str | None,
    tools_image: str,
    **allowed: bool,
) -> None:
    """Fix what `doctor` finds. Shows each cause and plan, and asks first.

    Selects the cluster as `doctor` does. --yes confirms plans, but never accepts a loss, a lost
    host, one of several histories, or a guess: these have their own options. Exits with 1 if a
    fault is left, and with 3 if an answer is missing."""
    began = time.monotonic()  # on a busy disk, these imports take seconds
    from etcdpilot.console.repair.repair_screen import RepairScreen
    from etcdpilot.console.repair.terminal import RepairTerminal
    from etcdpilot.libs.request_log import is_tracing
    from etcdpilot.workflows.context.kept_copies import names_kept_copy
    from etcdpilot.workflows.repair.repair_interface import RepairRun

    if data_dir and (new_host or allowed["reset_password"]):
        what = (
            "--data-dir repairs only that directory. It installs no member, and sets no password."
        )
        remedy = "Leave out --new-host and --reset-password."
        raise Refused(what, remedy=remedy, code=OPTION_NOT_HONOURED)
    call = replace(call, external=call.external.with_password())
    answers = answering_options(lost, new_host, member, allowed)
    adoption = adoption_options(call, ca_key, etcd_dir)
    screen = RepairScreen(shows_details=details or is_tracing())
    terminal = RepairTerminal(
        call, dry_run, screen=screen, data_dir=data_dir, wal_dir=wal_dir, tools_image=tools_image
    )
    run = RepairRun(terminal, answers, adoption, backup, dry_run, tools_image)
    run.restores = bool(backup and allowed["rebuild"] and names_kept_copy(backup))
    report = run.report
    try:
        with screen.heartbeat.beating(began, err=call.wants_json), run.cleanup:
            carry_out(run, terminal, member)
    except BaseException as error:
        if not (isinstance(error, EtcdpilotError) and (report.causes or report.given_up)):
            terminal.show_interruption(report)
            raise
        report.error = error
    terminal.show_summary(report)
    report.note_shown()
    if report.error is not None:
        raise SystemExit(report.error.exit_code) if call.wants_json else report.error


def answering_options(
    lost: tuple[str, ...], new_hosts: tuple[str, ...], member: str | None, flags: dict[str, bool]
) -> list[Option]:
    """List the typed options that answer questions of `repair`, each with its value."""
    options: list[Option] = [("--lost", name) for name in lost]
    options += [("--new-host", host) for host in new_hosts]
    if member:
        options.append(("--member", member))
    options += [("--" + name.replace("_", "-"),) for name, is_set in flags.items() if is_set]
    return options


def adoption_options(
    call: invocation.Invocation, ca_key: str | None, etcd_dir: str | None
) -> AdoptionOptions:
    """Collect what a repair without a cluster file may need: logins, CA key and binaries."""
    from etcdpilot.workflows.members.adoption_options import AdoptionOptions

    ssh = call.external.hosts
    options = AdoptionOptions((), "", ssh.identity, ssh.accept_new, ca_key or "")
    return replace(options, etcd_dir=etcd_dir or "")


def carry_out(run: RepairRun, terminal: RepairTerminal, member: str | None) -> None:
    """Repair the data directory that --data-dir names, or else the selected cluster."""
    from etcdpilot.workflows.repair.loop import RepairLoop

    if not terminal.data_dir:
        RepairLoop(run).repair()
        return
    from etcdpilot.console.repair.data_directory import repair_directory

    start = repair_directory(terminal.call, run, terminal.data_dir, terminal.wal_dir, member)
    run.report.afterwards.append(start)
