"""`recover`: the commands for a cluster that does not work any more."""

import click

from etcdpilot.cli.recover import data, nospace, password, quorum
from etcdpilot.console.groups import Verbs


@click.group(cls=Verbs, commands=[data.data, nospace.nospace, password.password, quorum.quorum])
def recover() -> None:
    """Recover from a lost quorum, damaged data, a full database or a lost password."""
