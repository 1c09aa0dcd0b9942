"""`journal`: shows what was done to the cluster."""

from __future__ import annotations

import json

import click

from etcdpilot.console.selecting import select_cluster, with_file, with_output


@click.command()
@with_file
@with_output
@click.option(
    "--last",
    type=click.IntRange(1),
    default=50,
    show_default=True,
    help="Number of entries to show.",
)
def journal(file: str | None, state: str | None, output: str, last: int) -> None:
    """Show what was done to the cluster, when, and by whom. Times are in UTC."""
    from dataclasses import asdict

    from etcdpilot.console.journal import journal_lines
    from etcdpilot.state.directory import StateFolder
    from etcdpilot.state.journal import entries

    found = list(entries(StateFolder(select_cluster(file, state, needs_hosts=False).state)))
    if output == "json":
        click.echo(json.dumps([asdict(entry) for entry in found[-last:]], indent=2))
    else:
        click.echo("\n".join(journal_lines(found)[-last:]) or "Nothing was done yet.")
