"""The commands about backups. verify, show, diff, list and prune need neither etcd nor a running
cluster."""

import click

from etcdpilot.cli.backup import (
    collect,
    diff,
    drill,
    list_,
    prune,
    save,
    schedule,
    show,
    sign,
    stream,
    verify,
)
from etcdpilot.console.groups import Verbs


@click.group(
    cls=Verbs,
    commands=[
        collect.collect,
        diff.diff,
        drill.drill,
        list_.list_,
        prune.prune,
        save.save,
        schedule.schedule,
        show.show,
        sign.sign,
        stream.stream,
        verify.verify,
    ],
)
def backup() -> None:
    """Save, record, check, inspect and delete backups."""
