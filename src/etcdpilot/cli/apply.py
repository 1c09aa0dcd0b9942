"""The `apply` command, which makes the cluster match its file."""

from pathlib import Path

import click

from etcdpilot.console.changing.terminal_changes import change_cluster, confirm_removals, maintain
from etcdpilot.console.selecting.invocation import (
    DIFF,
    EVENTS,
    FILE,
    OUTPUT,
    YES,
    Invocation,
    shared,
)
from etcdpilot.console.selecting.shared_options import ALLOW_REDUCED_REDUNDANCY, ALLOW_REVERT, EMPTY
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.upkeep_policy import AutomaticChange
from etcdpilot.workflows.commands import command_changes
from etcdpilot.workflows.plan_files import applying_proposal, as_saved, read_plan


@click.command()
@click.argument("saved", required=False, metavar="[PLAN.JSON]")
@shared(FILE, OUTPUT, YES)
@click.option(
    "--allow-removal",
    "remove",
    multiple=True,
    metavar="NAME",
    help="Confirm the removal of a member that is no longer in the cluster file. Required even with --yes.",
)
@click.option(
    "--new-password",
    "users",
    multiple=True,
    metavar="USER",
    help="Give this user a new random password. Its consumers get it too; other clients are locked out.",
)
@shared(EVENTS, DIFF)
@ALLOW_REDUCED_REDUNDANCY
@ALLOW_REVERT
@EMPTY
def apply(
    call: Invocation,
    saved: str | None,
    remove: tuple[str, ...],
    users: tuple[str, ...],
    reduced_redundancy: bool,
    revert: bool,
    empty: bool,
) -> None:
    """Make the cluster match its file. After an interruption, run it again: it continues.

    PLAN.JSON is a plan from `plan --out` or `upkeep run`. Exactly this plan is carried out. If it
    is out of date, nothing is changed (exit code 4).
    """
    if saved is not None and users:
        raise click.UsageError("A saved plan is carried out as it is, without --new-password.")
    saved_plan = read_plan(Path(saved)) if saved is not None else None
    if saved_plan is not None and saved_plan.proposed is not None:
        apply_proposal(call, saved_plan.plan, saved_plan.proposed)
        return
    cluster = call.select_cluster()
    change = command_changes.apply(
        new_password=users,
        allow_reduced_redundancy=reduced_redundancy,
        allow_revert=revert,
        empty=empty,
    )
    if saved_plan is not None:
        change = as_saved(change, cluster, saved_plan)
    change_cluster(call, cluster, change, confirm_removals(remove, yes=call.yes))


def apply_proposal(call: Invocation, plan: Plan, proposal: AutomaticChange) -> None:
    """Carry out a plan that `upkeep run` has saved. Its cluster may be an external one."""
    cluster = call.select_cluster(needs_hosts=False)
    with applying_proposal(cluster, plan, proposal) as change:
        maintain(call, cluster, change)
