"""`plan`: shows what `apply` would do."""

import asyncio
import sys
from contextlib import nullcontext
from copy import replace
from pathlib import Path

import click

from etcdpilot.console import documents
from etcdpilot.console.changing import plans
from etcdpilot.console.changing.plan_markdown import errors_in_markdown, plan_markdown
from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.invocation import (
    DIFF,
    FILE,
    OUTPUT_OR_MARKDOWN,
    Invocation,
    shared,
    wants_details,
)
from etcdpilot.console.selecting.options import ALLOW_REVERT, EMPTY
from etcdpilot.model.plans.plans import Plan


def text_of(found: Plan, call: Invocation) -> str:
    if call.wants_json:
        return documents.dump(documents.plan_document(found))
    shown = plan_markdown if call.wants_markdown else plans.plan_text
    return shown(found, details=wants_details())


@click.command()
@shared(FILE, OUTPUT_OR_MARKDOWN, DIFF)
@flag("--exit-code", help="Exit with 1 if there is something to do.")
@click.option(
    "--out",
    metavar="FILE",
    help="Write the plan to FILE. `apply FILE` carries out exactly this plan.",
)
@ALLOW_REVERT
@EMPTY
def plan(call: Invocation, exit_code: bool, out: str | None, revert: bool, empty: bool) -> None:
    """Show each step of `apply`, and the new quorum if a step changes it. Changes nothing on the
    hosts."""
    from etcdpilot.workflows.commands.changes import waived
    from etcdpilot.workflows.plan_files import digests_of_files, make_plan, save_plan

    with errors_in_markdown() if call.wants_markdown else nullcontext():
        chosen = call.select_cluster()
        files = digests_of_files(chosen.file, chosen.wanted) if out is not None else {}
        found = asyncio.run(
            make_plan(chosen, is_saved=out is not None, waived=waived(revert=revert, empty=empty))
        )
        if out is not None:
            save_plan(Path(out), found, files)
    if found.refusals:
        found = replace(found, refusals=plans.advised_refusals(found))
    click.echo(text_of(found, call))
    sys.exit(3 if found.refusals else 1 if exit_code and not found.changes_nothing else 0)
