"""`version`: prints the version of etcdpilot."""

import click

from etcdpilot import __version__
from etcdpilot.console.invocation import OUTPUT, Invocation, shared


@click.command()
@shared(OUTPUT)
def version(call: Invocation) -> None:
    """Print the version."""
    call.print_result({"version": __version__}, f"etcdpilot {__version__}")
