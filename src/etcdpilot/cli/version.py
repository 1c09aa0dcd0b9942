"""`version`: prints the version of etcdpilot."""

import json

import click

from etcdpilot import __version__
from etcdpilot.console.invocation import OUTPUT, Invocation, shared


@click.command()
@shared(OUTPUT)
def version(call: Invocation) -> None:
    """Print the version."""
    click.echo(
        json.dumps({"version": __version__}) if call.wants_json else f"etcdpilot {__version__}"
    )
