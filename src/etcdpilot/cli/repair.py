"""`repair`: leads from a broken cluster to a healthy one."""

import time
from contextlib import nullcontext
from dataclasses import replace

import click

from etcdpilot.console import invocation
from etcdpilot.console.groups import flag
from etcdpilot.console.options import TOOLS_IMAGE
from etcdpilot.console.restores import LOST
from etcdpilot.model.errors import EtcdpilotError

FOLDER = click.Path(exists=True, file_okay=False, resolve_path=True)
PATH = click.Path(exists=True, resolve_path=True)


def file_or_kept_copy(ctx: click.Context, option: click.Parameter, word: str | None) -> str | None:
    from etcdpilot.console.backup_stores import is_on_member

    return word if word is None or is_on_member(word) else str(PATH.convert(word, option, ctx))


@click.command()
@invocation.shared(invocation.FILE, invocation.OUTPUT, invocation.YES, invocation.DIFF)
@flag("--dry-run", help="Show the cause and the first plan. Change nothing.")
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
@flag("--finish-change", help="Allow finishing a change of TLS.")
@click.option(
    "--backup",
    metavar="PATH|NAME",
    callback=file_or_kept_copy,
    help="If data is lost, take the keys from this backup or kept copy.",
)
@click.option("--data-dir", type=FOLDER, help="Repair a stopped member's data directory in place.")
@click.option("--wal-dir", type=FOLDER, help="With --data-dir: the member's separate WAL.")
@click.option("--etcd-dir", type=FOLDER, help="For an adoption: directory with etcd's binaries.")
@click.option("--ca-key", type=PATH, help="The key of the cluster's CA, for new certificates.")
@TOOLS_IMAGE
@invocation.shared(invocation.ENDPOINTS)
def repair(
    call: invocation.Invocation,
    dry_run: bool,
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
    from etcdpilot.console.documents import dump
    from etcdpilot.console.repair.report import report_document, report_text
    from etcdpilot.console.repair.terminal import RepairTerminal
    from etcdpilot.files.scratch import scratch_folder
    from etcdpilot.workflows.members.adoption_options import AdoptionOptions
    from etcdpilot.workflows.repair.interface import RepairRun
    from etcdpilot.workflows.repair.loop import RepairLoop

    if wal_dir and not data_dir:
        raise click.UsageError("--wal-dir needs --data-dir.")
    answers: list[tuple[str, ...]] = [("--lost", name) for name in lost]
    answers += [("--new-host", host) for host in new_host]
    answers += [("--member", member)] if member else []
    answers += [("--" + name.replace("_", "-"),) for name, is_set in allowed.items() if is_set]
    call = replace(call, external=call.external.with_password())
    user, password = call.external.login()
    ssh = call.external.hosts
    adoption = AdoptionOptions((), "", ssh.identity, ssh.accept_new, ca_key or "")
    adoption = replace(adoption, user=user or "", password=password, etcd_dir=etcd_dir or "")
    with scratch_folder() if dry_run else nullcontext() as scratch:
        terminal = RepairTerminal(
            call, dry_run, data_dir=data_dir, wal_dir=wal_dir, tools_image=tools_image
        )
        run = RepairRun(terminal, [*answers], adoption, backup, dry_run, scratch, tools_image)
        report = run.report
        try:
            with terminal.heartbeat.beating(began, err=call.wants_json), run.cleanup:
                if data_dir:
                    from etcdpilot.console.repair.data_directory import repair_directory

                    repair_directory(call, run, data_dir, wal_dir, member)
                else:
                    RepairLoop(run).repair()
        except EtcdpilotError as error:
            if not (report.causes or report.given_up):
                raise
            report.error = error
    click.echo(dump(report_document(report)) if call.wants_json else report_text(report))
    report.note_shown()
    if report.error is not None:
        raise SystemExit(report.error.exit_code) if call.wants_json else report.error
