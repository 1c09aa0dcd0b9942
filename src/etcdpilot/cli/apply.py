"""`apply`: makes the cluster match its file."""

from __future__ import annotations

from pathlib import Path

import click

from etcdpilot.console.changes import change_cluster, confirm_removals, maintain
from etcdpilot.console.endpoints import from_file
from etcdpilot.console.groups import RenamedOption
from etcdpilot.console.invocation import DIFF, EVENTS, FILE, OUTPUT, YES, Invocation, shared
from etcdpilot.console.options import ALLOW_REDUCED_REDUNDANCY, ALLOW_REVERT, waived
from etcdpilot.workflows.plan_files import read_plan


@click.command()
@click.argument("saved", required=False, metavar="[PLAN.JSON]")
@shared(FILE, OUTPUT, YES)
@click.option(
    "--allow-removal",
    "--remove",
    "remove",
    cls=RenamedOption,
    multiple=True,
    metavar="NAME",
    help="Confirm the removal of a member that is no longer in the cluster file. Required even with --yes.",
)
@click.option(
    "--new-password",
    "users",
    multiple=True,
    metavar="USER",
    help="Give this user a new random password. Its consumers get it too; other programs are locked out.",
)
@shared(EVENTS, DIFF)
@ALLOW_REDUCED_REDUNDANCY
@ALLOW_REVERT
def apply(
    call: Invocation,
    saved: str | None,
    remove: tuple[str, ...],
    users: tuple[str, ...],
    reduced_redundancy: bool,
    revert: bool,
) -> None:
    """Make the cluster match its file. After an interruption, run it again: it continues.

    PLAN.JSON is a plan from `plan --out` or `upkeep run`. Exactly this plan is carried out. If it
    is out of date, nothing is changed (exit code 4).
    """
    from etcdpilot.workflows.plan_files import applying, applying_proposal

    if saved is not None and users:
        raise click.UsageError("A saved plan is carried out as it is, without --new-password.")
    stored = read_plan(Path(saved)) if saved is not None else None
    if stored is not None and stored.proposed is not None:
        chosen = call.select_cluster(needs_hosts=False)
        with applying_proposal(chosen, stored.plan, stored.proposed) as change:
            maintain(call, from_file(str(chosen.file), str(chosen.state), call.external), change)
        return
    chosen = call.select_cluster()
    change = applying(chosen, stored, waived(reduced_redundancy=reduced_redundancy, revert=revert))
    if users:
        from etcdpilot.workflows.change.new_passwords import with_new_passwords

        change = with_new_passwords(change, users)
    change_cluster(call, chosen, change, confirm_removals(remove, yes=call.yes))
