"""`journal`: shows what was done to the cluster."""

import json

import click
from msgspec.structs import asdict

from etcdpilot.console.results.journal_output import journal_lines
from etcdpilot.console.selecting.invocation import FILE, OUTPUT, Invocation, shared
from etcdpilot.console.shown_advice import warn
from etcdpilot.workflows.change.journal_reading import history_of


@click.command()
@shared(FILE, OUTPUT)
@click.option(
    "--last",
    type=click.IntRange(1),
    default=50,
    show_default=True,
    help="Number of entries to show.",
)
def journal(call: Invocation, last: int) -> None:
    """Show what was done to the cluster, when, and by whom. Times are in UTC."""
    chosen = call.select_cluster(needs_hosts=False)
    history = history_of(chosen.state)
    if call.wants_json:
        click.echo(json.dumps([asdict(entry) for entry in history.entries[-last:]], indent=2))
    else:
        lines = journal_lines(history.steps[-last:])
        click.echo("\n".join(lines) or "Nothing was done yet.")
        if not history.steps:  # no plan has shown them yet
            warn(*map(str, chosen.warnings))
