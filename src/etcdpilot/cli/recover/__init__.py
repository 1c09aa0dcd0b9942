"""`recover`: the commands for a cluster that does not work any more."""

import click

from etcdpilot.console.groups import Verbs, commands_in


@click.group(cls=Verbs, commands=commands_in(__name__))
def recover() -> None:
    """Recover from a lost quorum, damaged data, a full database or a lost password."""
