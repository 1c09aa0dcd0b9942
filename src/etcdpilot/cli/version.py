"""`version`: prints the version of etcdpilot."""

from __future__ import annotations

import json

import click

from etcdpilot import __version__
from etcdpilot.console.selecting import with_output


@click.command()
@with_output
def version(output: str) -> None:
    """Print the version."""
    click.echo(
        json.dumps({"version": __version__}) if output == "json" else f"etcdpilot {__version__}"
    )
