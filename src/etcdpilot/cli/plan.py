"""`plan`: shows what `apply` would do."""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console import documents, plans
from etcdpilot.console.dialog import (
    wants_details,
)
from etcdpilot.console.options import DIFF
from etcdpilot.console.selecting import (
    SelectedCluster,
    select_cluster,
    with_file,
    with_output,
)
from etcdpilot.console.suggestions import completed
from etcdpilot.files.writing import write_private
from etcdpilot.model.errors import SpecError
from etcdpilot.model.plans import Plan
from etcdpilot.model.saved_plans import plan_to_document

if TYPE_CHECKING:
    pass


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


async def make_plan(chosen: SelectedCluster, *, is_saved: bool) -> Plan:
    """Plan without the lock. A saved plan of a new cluster relies on its token, so that is
    recorded. The plan cannot carry it: a discovery token is a secret."""
    from etcdpilot.workflows import opening, operations
    from etcdpilot.workflows.unfinished import require_allowed

    async with opening.open_cluster(chosen.wanted, chosen.state, chosen.warnings) as context:
        await require_allowed(context, "apply")
        found = await operations.plan(context)
        if is_saved and not context.identity.formed:
            opening.keep_assumed(context, "plan --out")
        return found


def save_plan(path: Path, found: Plan, files: Mapping[str, str]) -> None:
    """Only the owner can read the file: it has no secrets, but many details about the hosts."""
    text = json.dumps(plan_to_document(found, files=files), indent=1) + "\n"
    try:
        write_private(path, text.encode())
    except OSError as error:
        raise SpecError(f"{path} cannot be written.", why=f"{error.strerror}.") from error
