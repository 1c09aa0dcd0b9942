"""`recover`: the commands for a lost quorum, damaged data and a full database."""

from __future__ import annotations

import click

from etcdpilot.cli.recover import data, nospace, quorum
from etcdpilot.console.groups import Verbs


@click.group(cls=Verbs, commands=[data.data, nospace.nospace, quorum.quorum])
def recover() -> None:
    """Recover from a lost quorum, damaged data or a full database."""
