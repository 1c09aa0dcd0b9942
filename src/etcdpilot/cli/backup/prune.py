"""`backup prune`: deletes old backups."""

from __future__ import annotations

import asyncio

import click

from etcdpilot.console import backups as views
from etcdpilot.console import documents
from etcdpilot.console.advice import say
from etcdpilot.console.backup_stores import find_where, with_store, without_signature
from etcdpilot.console.invocation import (
    FILE,
    OUTPUT,
    Invocation,
    shared,
)
from etcdpilot.libs.snapshot.values import RetentionPolicy


@click.command()
@shared(FILE, OUTPUT)
@with_store
@without_signature
@click.option(
    "--keep-last",
    "last",
    default=0,
    type=click.IntRange(0),
    help="Keep this many of the newest backups.",
)
@click.option(
    "--keep-hourly",
    "hourly",
    default=0,
    type=click.IntRange(0),
    help="Keep this many hourly backups: the newest one of each hour.",
)
@click.option(
    "--keep-daily",
    "daily",
    default=0,
    type=click.IntRange(0),
    help="Keep this many daily backups: the newest one of each day.",
)
@click.option(
    "--keep-weekly",
    "weekly",
    default=0,
    type=click.IntRange(0),
    help="Keep this many weekly backups: the newest one of each week.",
)
@click.option(
    "--keep-monthly",
    "monthly",
    default=0,
    type=click.IntRange(0),
    help="Keep this many monthly backups: the newest one of each month.",
)
@click.option("--yes", is_flag=True, help="Delete them. Without --yes, they are only listed.")
def prune(
    call: Invocation, url: str | None, last: int, hourly: int, daily: int, weekly: int, monthly: int
) -> None:
    """Delete old backups. Without --yes, only list them.

    The cluster file's `keep` applies to backups that a schedule has taken. The --keep options apply
    to all backups.
    """
    from etcdpilot.workflows.backups import prune_store

    where = find_where(call.file, call.state, url)
    numbers = (last, hourly, daily, weekly, monthly)
    policy = RetentionPolicy(*numbers) if any(numbers) else None
    pruned = asyncio.run(prune_store(where.chosen, where.store, policy, delete=call.yes))
    if call.wants_json:
        click.echo(documents.dump(views.pruned_document(pruned, done=call.yes)))
    else:
        say(views.pruned_text(pruned, done=call.yes))
