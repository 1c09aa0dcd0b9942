"""`apply`: makes the cluster match its file."""

from __future__ import annotations

import json
import shlex
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console.changes import carry_out, carry_out_anywhere, confirm_removals
from etcdpilot.console.dialog import (
    format_of,
)
from etcdpilot.console.options import ALLOW_REDUCED_REDUNDANCY, DIFF, EVENTS, YES, waived
from etcdpilot.console.selecting import (
    read,
    select_cluster,
    with_file,
    with_output,
)
from etcdpilot.files.permissions import require_trusted
from etcdpilot.model.errors import SpecError, StalePlanError
from etcdpilot.model.plans import Plan
from etcdpilot.model.saved_plans import change_in, files_in, plan_from_document

if TYPE_CHECKING:
    from etcdpilot.model.upkeep_policy import AutomaticChange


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
    from etcdpilot.workflows.execute import Change, Origin
    from etcdpilot.workflows.plan_files import digests_of_files, require_same_files

    expected, proposed, files = read_plan(Path(saved)) if saved is not None else (None, None, {})
    if expected is not None and proposed is not None:
        apply_proposal(file, state, expected, proposed, yes=yes, events=events)
        return
    change = Change(
        "apply",
        expected=expected,
        # Plans of later releases name the cluster file.
        origin=Origin.FIRST_RELEASE if expected is not None and not files else Origin.USER,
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
    from etcdpilot.state.upkeep import drop_proposal
    from etcdpilot.workflows.upkeep.unattended import change_for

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
