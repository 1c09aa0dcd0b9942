"""`plan` and `apply`: make the cluster match its file."""

from __future__ import annotations

import asyncio
import json
import shlex
import sys
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console import documents, plans, status
from etcdpilot.console.dialog import (
    Format,
    Question,
    Terminal,
    confirm_steps,
    format_of,
    remember_details,
    require_named_removals,
    wants_details,
)
from etcdpilot.console.groups import RenamedOption
from etcdpilot.console.selecting import (
    SelectedCluster,
    read,
    select_cluster,
    with_file,
    with_output,
)
from etcdpilot.console.suggestions import completed, say
from etcdpilot.files.permissions import require_trusted
from etcdpilot.files.writing import write_private
from etcdpilot.model.errors import SpecError, StalePlanError
from etcdpilot.model.plans import Plan
from etcdpilot.model.saved_plans import change_in, files_in, plan_from_document, plan_to_document
from etcdpilot.model.steps import SaveSnapshot

if TYPE_CHECKING:
    from etcdpilot.console.endpoints import ExternalCluster
    from etcdpilot.model.upkeep_policy import AutomaticChange
    from etcdpilot.state.directory import StateFolder
    from etcdpilot.workflows.execute import Change, Outcome
    from etcdpilot.workflows.opening import ClusterContext

YES = click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
EVENTS = click.option("--events", is_flag=True, help="Print progress as JSON, one object per line.")
DIFF = click.option(
    "--diff",
    is_flag=True,
    expose_value=False,
    callback=remember_details,
    help="Show the reason for every step, and what changes in every file.",
)


ALLOW_REDUCED_REDUNDANCY = click.option(
    "--allow-reduced-redundancy",
    "--allow-thin",
    "reduced_redundancy",
    cls=RenamedOption,
    is_flag=True,
    help="Remove a healthy member before its replacement has joined. Lowers the fault tolerance meanwhile.",
)


@click.command()
@with_file
@with_output
@DIFF
@click.option("--exit-code", is_flag=True, help="Exit with 1 if there is something to do.")
@click.option(
    "--out",
    metavar="FILE",
    help="Write the plan to FILE. `apply FILE` carries out exactly this plan.",
)
def plan(
    file: str | None, state: str | None, output: str, exit_code: bool, out: str | None
) -> None:
    """Show each step of `apply`, and the new quorum if a step changes it. Changes nothing on the
    hosts."""
    from etcdpilot.workflows.plan_files import digests_of_files

    chosen = select_cluster(file, state)
    files = digests_of_files(chosen.file, chosen.wanted) if out is not None else {}
    found = asyncio.run(make_plan(chosen, is_saved=out is not None))
    if out is not None:
        save_plan(Path(out), found, files)
    click.echo(
        documents.dump(documents.plan_document(found))
        if output == "json"
        else completed(plans.plan_text(found, details=wants_details()))
    )
    sys.exit(3 if found.refusals else 1 if exit_code and not found.changes_nothing else 0)


@click.command()
@click.argument("saved", required=False, metavar="[PLAN.JSON]")
@with_file
@with_output
@YES
@click.option(
    "--remove",
    multiple=True,
    metavar="NAME",
    help="Confirm the removal of a member that is no longer in the cluster file. Required even with --yes.",
)
@EVENTS
@DIFF
@ALLOW_REDUCED_REDUNDANCY
def apply(
    saved: str | None,
    file: str | None,
    state: str | None,
    output: str,
    yes: bool,
    remove: tuple[str, ...],
    events: bool,
    reduced_redundancy: bool,
) -> None:
    """Make the cluster match its file. After an interruption, run it again: it continues.

    PLAN.JSON is a plan from `plan --out` or `upkeep run`. Exactly this plan is carried out. If it
    is out of date, nothing is changed (exit code 4).
    """
    from etcdpilot.workflows.execute import Change
    from etcdpilot.workflows.plan_files import digests_of_files, require_same_files

    expected, proposed, files = read_plan(Path(saved)) if saved is not None else (None, None, {})
    if expected is not None and proposed is not None:
        apply_proposal(file, state, expected, proposed, yes=yes, events=events)
        return
    change = Change(
        "apply",
        expected=expected,
        of_first_release=expected is not None and not files,  # later ones name the cluster file
        waived=waived(reduced_redundancy=reduced_redundancy),
    )
    chosen = select_cluster(file, state)
    if files:
        require_same_files(files, digests_of_files(chosen.file, chosen.wanted))
    carry_out(
        chosen,
        change,
        confirm_removals(remove, yes=yes),
        format_of(output, events=events),
    )


def waived(*, reduced_redundancy: bool) -> frozenset[str]:
    return frozenset({"reduced-redundancy"} if reduced_redundancy else ())


async def make_plan(chosen: SelectedCluster, *, is_saved: bool) -> Plan:
    """Plan without the lock."""
    from etcdpilot.workflows import opening, operations

    state = state_without_lock(chosen, is_saved=is_saved)
    async with opening.open_cluster(chosen.wanted, state, chosen.warnings) as context:
        return await operations.plan(context)


def state_without_lock(chosen: SelectedCluster, *, is_saved: bool = False) -> StateFolder:
    """Nothing is recorded in it, because another command may be changing the cluster. Exceptions
    are new clusters that are found by discovery or DNS, so that `apply` uses the same token and
    names, and saved plans of new clusters, because `apply` compares their identity."""
    from etcdpilot.model.cluster import Static
    from etcdpilot.state.directory import StateFolder

    state = StateFolder(chosen.state)
    identity = state.identity()
    is_new = identity is None or not identity.formed
    if not is_new or (not is_saved and isinstance(chosen.wanted.bootstrap, Static)):
        state.defer_records()
    return state


def carry_out(
    chosen: SelectedCluster,
    change: Change,
    question: Question,
    output: Format,
    *,
    skip_empty: bool = False,
) -> Outcome:
    """Carry out a change after which the cluster matches its file, and print its new state."""
    from etcdpilot.workflows.execute import execute, require_complete

    terminal = Terminal(question, output, skip_empty=skip_empty)
    outcome = asyncio.run(execute(chosen.file, chosen.state, change, terminal))
    if output is Format.TEXT and outcome.steps:
        if outcome.status is not None:
            click.echo(status.summary(outcome.status))
        if outcome.edited:
            click.echo(f"  {chosen.file} was updated")
        if outcome.first.start.quorum.voters == 0:
            say(plans.built_text(outcome.wanted, chosen.state))
        elif not outcome.wanted.consumers and outcome.first.new_client_urls:
            say(plans.CLIENTS_NEED_URLS)
    require_complete(outcome)
    return outcome


def apply_proposal(
    file: str | None,
    state: str | None,
    expected: Plan,
    proposed: AutomaticChange,
    *,
    yes: bool,
    events: bool,
) -> None:
    """Carry out what `upkeep run` has proposed, also on an external cluster."""
    from etcdpilot.console.endpoints import ExternalCluster, from_file
    from etcdpilot.state.directory import StateFolder
    from etcdpilot.state.proposals import drop_proposal
    from etcdpilot.workflows.unattended import change_for

    found = select_cluster(file, state, needs_hosts=False)
    chosen = from_file(str(found.file), str(found.state), ExternalCluster())
    change = replace(change_for(proposed), expected=expected)
    try:
        carry_out_anywhere(chosen, change, yes=yes, events=events)
    except StalePlanError as error:
        wanted, _ = read(found.file)
        error.remedy = "To see what is proposed now:\n    etcdpilot upkeep run"
        hosts = {member.name: member.host for member in wanted.members}
        if proposed.host and hosts.get(proposed.member) == proposed.host:
            error.remedy = "This change was begun already. To finish it:\n    etcdpilot apply"
        raise
    drop_proposal(StateFolder(found.state), proposed.key)


def carry_out_anywhere(
    chosen: SelectedCluster | ExternalCluster,
    change: Change,
    *,
    yes: bool,
    events: bool,
    nothing: str = "",
) -> None:
    """Carry out a change that external clusters know too, and show the cluster's health."""
    from etcdpilot.console.endpoints import carry_out_on

    output = format_of("", events=events)
    terminal = Terminal(confirm_steps(yes=yes), output, nothing or "Nothing to do.")
    outcome = asyncio.run(carry_out_on(chosen, change, terminal))
    if output is Format.TEXT and outcome.status is not None:
        click.echo(status.summary(outcome.status))
        newest = outcome.status.backups.newest if outcome.status.backups else None
        if newest and any(isinstance(each.step, SaveSnapshot) for each in outcome.last.steps):
            click.echo(f"  backup: {newest.where.removeprefix('file://')}")


def confirm_removals(named: tuple[str, ...], *, yes: bool) -> Question:
    """Ask for confirmation. Voters are removed only if they were named."""
    confirmed = confirm_steps(yes=yes)

    def ask(context: ClusterContext, plan: Plan) -> None:
        require_named_removals(plan, named)
        confirmed(context, plan)

    return ask


def save_plan(path: Path, found: Plan, files: Mapping[str, str]) -> None:
    """Only the owner can read the file: it has no secrets, but many details about the hosts."""
    text = json.dumps(plan_to_document(found, files=files), indent=1) + "\n"
    try:
        write_private(path, text.encode())
    except OSError as error:
        raise SpecError(f"{path} cannot be written.", why=f"{error.strerror}.") from error


def read_plan(path: Path) -> tuple[Plan, AutomaticChange | None, dict[str, str]]:
    """A saved plan, the change if `upkeep run` has proposed it, and digests of files that it relies
    on."""
    try:
        require_trusted(path, "The plan", there=True)
        document = json.loads(path.read_bytes())
        return plan_from_document(document), change_in(document), files_in(document)
    except OSError as error:
        raise SpecError(f"{path} cannot be read.", why=f"{error.strerror}.") from error
    except ValueError as error:
        if path.suffix in (".yaml", ".yml"):
            raise SpecError(
                f"{path} is not a saved plan.",
                remedy=f"To apply a cluster file:\n    etcdpilot apply -f {shlex.quote(str(path))}",
            ) from error
        again = "Write one with this version of etcdpilot:\n    etcdpilot plan --out plan.json"
        raise SpecError(
            f"{path} is not a plan that can be carried out.", why=f"{error}.", remedy=again
        ) from error
