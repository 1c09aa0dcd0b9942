"""The commands about backups. verify, show, diff, list and prune need neither etcd nor a running
cluster."""

import click

from etcdpilot.console.groups import Verbs, commands_in


@click.group(cls=Verbs, commands=commands_in(__name__))
def backup() -> None:
    """Save, record, check, inspect and delete backups."""
