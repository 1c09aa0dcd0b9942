"""A plan as Markdown, for a pull request or the summary of a CI job.

Whatever comes from the cluster file, the hosts or etcd stands in code blocks. No escaping keeps a
forge from making links and mentions of other text.
"""

import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

import click

from etcdpilot.console.advice import shown
from etcdpilot.console.changing import plans
from etcdpilot.console.findings.status import quorum_text
from etcdpilot.console.text import clean
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.plans.plans import FileChange, Plan
from etcdpilot.model.units import plural

LONGEST = 60_000  # a comment on GitHub may have 65,536 characters
LONGEST_BLOCK = 12_000


def plan_markdown(plan: Plan, *, details: bool = False) -> str:
    """The name of a cluster has no backticks."""
    parts = [f"### Plan for the etcd cluster `{plan.cluster}`: {outcome_of(plan)}"]
    if plan.refusals:
        parts += ["**`apply` would be refused:**", block(plans.refusals_lines(plan.refusals))]
    if plan.warnings:
        parts += ["**Warnings:**", block(plans.warning_lines(plan))]
    if plan.changes_nothing:
        parts.append(block([plans.nothing_text(plan)]))
    if options := plans.option_changes(plan.changes):
        parts += ["**Options of etcd:**", block(options)]
    if plan.steps:
        now = [f"now {quorum_text(plan.start.quorum)}"] if plan.start.states else []
        parts += ["**Steps:**", block([*now, *plans.step_lines(plan, details=details)])]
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
