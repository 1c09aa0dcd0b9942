"""`upkeep`: the maintenance that a cluster needs regularly."""

import click

from etcdpilot.cli.upkeep import accept, install, run, status
from etcdpilot.console.groups import Verbs


@click.group(cls=Verbs, commands=[install.install, run.run, status.status, accept.accept])
def upkeep() -> None:
    """Renew certificates, back up, defragment and check a cluster, by hand or with a timer."""
