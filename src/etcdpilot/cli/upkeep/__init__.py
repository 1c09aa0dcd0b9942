"""`upkeep`: the maintenance that a cluster needs regularly."""

import click

from etcdpilot.console.groups import Verbs


@click.group(cls=Verbs, package=__name__)
def upkeep() -> None:
    """Renew certificates, back up, defragment and check a cluster, by hand or with a timer."""
