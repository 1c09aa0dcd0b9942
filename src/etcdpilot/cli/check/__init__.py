"""`check`: measures hosts before they run a cluster, and the speed of running clusters."""

import click

from etcdpilot.cli.check import hosts, perf
from etcdpilot.console.groups import Verbs


@click.group(cls=Verbs, commands=[hosts.hosts, perf.perf])
def check() -> None:
    """Measure hosts before they run a cluster, or the speed of a running cluster."""
