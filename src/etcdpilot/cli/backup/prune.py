"""`backup prune`: deletes old backups."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import click

from etcdpilot.console import backups as views
from etcdpilot.console import documents
from etcdpilot.console.backup_stores import (
    BackupLocation,
    find_where,
    with_store,
)
from etcdpilot.console.selecting import with_file, with_output
from etcdpilot.console.suggestions import say
from etcdpilot.libs.snapshot.values import (
    RetentionPolicy,
)
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError

if TYPE_CHECKING:
    pass


@click.command()
@with_file
@with_output
@with_store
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
    file: str | None,
    state: str | None,
    output: str,
    url: str | None,
    last: int,
    hourly: int,
    daily: int,
    weekly: int,
    monthly: int,
    yes: bool,
) -> None:
    """Delete old backups. Without --yes, only list them.

    The cluster file's `keep` applies to backups that a schedule has taken. The --keep options apply
    to all backups.
    """
    where = find_where(file, state, url)
    numbers = (last, hourly, daily, weekly, monthly)
    policy = RetentionPolicy(*numbers) if any(numbers) else None
    kept, gone = asyncio.run(prune_store(where, policy, yes=yes))
    if output == "json":
        click.echo(documents.dump(views.pruned_document(kept, gone, done=yes)))
    else:
        say(views.pruned_text(kept, gone, done=yes))


async def prune_store(where: BackupLocation, policy: RetentionPolicy | None, *, yes: bool) -> Any:
    """Without a `policy`, that of the cluster file applies, and only to backups that a schedule has
    taken. Raises SpecError if there is none."""
    from etcdpilot.workflows.backups import prune

    settings = where.chosen.wanted.backup
    wanted = policy or (settings.keep if settings is not None else None)
    if wanted is None:
        raise SpecError(
            "Nothing was deleted, because no option or setting tells how many backups to keep.",
            remedy=Remedy(
                "Set `backup: {keep: {daily: 7}}` in the cluster file, or run for example:",
                Command("backup prune --keep-last 7"),
            ),
        )
    every = policy is not None
    return await prune(
        where.store, where.cluster, wanted, where.chosen.state, delete=yes, every=every
    )
