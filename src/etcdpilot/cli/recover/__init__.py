"""`recover`: the commands for a lost quorum and a full database."""

from __future__ import annotations

import click

from etcdpilot.cli.recover import nospace, quorum
from etcdpilot.console.groups import Verbs


@click.group(cls=Verbs, commands=[nospace.nospace, quorum.quorum])
def recover() -> None:
    """Recover from a lost quorum or a full database."""
