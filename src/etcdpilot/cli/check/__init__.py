"""`check`: measures hosts before they run a cluster, and the speed of running clusters."""

import click

from etcdpilot.console.groups import Verbs


@click.group(cls=Verbs, package=__name__)
def check() -> None:
    """Measure hosts before they run a cluster, or the speed of a running cluster."""
