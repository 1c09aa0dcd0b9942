"""`recover`: the commands for a cluster that does not work any more."""

import click

from etcdpilot.console.groups import Verbs


@click.group(cls=Verbs, package=__name__)
def recover() -> None:
    """Recover from a lost quorum, damaged data, a full database or a lost password."""
