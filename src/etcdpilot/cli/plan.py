"""`plan`: shows what `apply` would do."""

import asyncio
import re
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, nullcontext
from copy import replace
from pathlib import Path

import click

from etcdpilot.console import documents
from etcdpilot.console.changing import plan_output
from etcdpilot.console.findings.status_output import quorum_text
from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.invocation import (
    DIFF,
    FILE,
    OUTPUT_OR_MARKDOWN,
    Invocation,
    shared,
    wants_details,
)
from etcdpilot.console.selecting.shared_options import ALLOW_REVERT, EMPTY
from etcdpilot.console.shown_advice import shown
from etcdpilot.console.text import clean
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.plans.plans import FileChange, Plan
from etcdpilot.model.units import plural

LONGEST = 60_000  # a comment on GitHub may have 65,536 characters
LONGEST_BLOCK = 12_000


def text_of(found: Plan, call: Invocation) -> str:
    if call.wants_json:
        return documents.dump(documents.plan_document(found))
    shown = plan_markdown if call.wants_markdown else plan_output.plan_text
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
    from etcdpilot.workflows.commands.command_changes import waived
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
        found = replace(found, refusals=plan_output.advised_refusals(found))
    click.echo(text_of(found, call))
    sys.exit(3 if found.refusals else 1 if exit_code and not found.changes_nothing else 0)


# A plan as Markdown, for a pull request or the summary of a CI job.
#
# Whatever comes from the cluster file, the hosts or etcd stands in code blocks. No escaping keeps a
# forge from making links and mentions of other text.


def plan_markdown(plan: Plan, *, details: bool = False) -> str:
    """The name of a cluster has no backticks."""
    parts = [f"### Plan for the etcd cluster `{plan.cluster}`: {outcome_of(plan)}"]
    if plan.refusals:
        parts += ["**`apply` would be refused:**", block(plan_output.refusals_lines(plan.refusals))]
    if plan.warnings:
        parts += ["**Warnings:**", block(plan_output.warning_lines(plan))]
    if plan.changes_nothing:
        parts.append(block([plan_output.nothing_text(plan)]))
    if options := plan_output.option_changes(plan.changes):
        parts += ["**Options of etcd:**", block(options)]
    if plan.steps:
        now = [f"now {quorum_text(plan.start.quorum)}"] if plan.start.states else []
        parts += ["**Steps:**", block([*now, *plan_output.step_lines(plan, details=details)])]
    if changed := [each for each in plan.changes if each.what != "new"]:
        room = LONGEST - sum(map(len, parts))
        differences = block((line for each in changed for line in diff_lines(each)), "diff", room)
        summary = f"<summary>Changes in {plural(len(changed), 'file')}</summary>"
        parts += [f"<details>{summary}", differences, "</details>"]
    return "\n\n".join(parts)


@contextmanager
def errors_in_markdown() -> Iterator[None]:
    """Also print an error as Markdown, so that the pull request shows why it has no plan."""
    try:
        yield
    except EtcdpilotError as error:
        click.echo(f"### No plan can be made\n\n{block([shown(error.whole)])}")
        raise


def outcome_of(plan: Plan) -> str:
    if plan.refusals:
        return "refused"
    if plan.retention and not plan.steps:
        return "a narrower retention"
    return plural(len(plan.steps), "step") if plan.steps else "no steps"


def diff_lines(change: FileChange) -> list[str]:
    return [f"# {change.member} {change.path}: {change.what}", *change.diff.splitlines()[2:]]


def block(lines: Iterable[str], language: str = "text", room: int = LONGEST_BLOCK) -> str:
    """Its fence is longer than any in the text."""
    text = clean(click.unstyle("\n".join(lines)))
    if len(text) > room:
        kept = text[:room].rpartition("\n")[0]
        left_out = text.count("\n", len(kept))
        text = f"{kept}\n… and {plural(left_out, 'more line')}"
    fence = "`" * max(3, 1 + max(map(len, re.findall("`+", text)), default=0))
    return f"{fence}{language}\n{text}\n{fence}"
