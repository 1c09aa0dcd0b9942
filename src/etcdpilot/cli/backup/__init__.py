"""The commands about backups. verify, show, diff, list and prune need neither etcd nor a running
cluster."""

import click

from etcdpilot.console.groups import Verbs


@click.group(cls=Verbs, package=__name__)
def backup() -> None:
    """Save, record, check, inspect and delete backups."""
