"""`backup collect`: fetches the snapshots that members have taken."""

import asyncio
import sys
from typing import Any

import click

from etcdpilot.console import documents
from etcdpilot.console.groups import flag
from etcdpilot.console.recovery.store_selection import BackupLocation, find_where, with_store
from etcdpilot.console.results import backup_output
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.shown_advice import say, warn
from etcdpilot.console.text import clean, mark
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.workflows.context.dry_run import end_if_dry


@click.command()
@shared(FILE, OUTPUT, DRY_RUN)
@with_store
@flag("--prune", "pruning", help="Then delete old backups, according to `backup.keep`.")
def collect(call: Invocation, url: str | None, pruning: bool) -> None:
    """Fetch the snapshots that the members have taken on their hosts, verify them, and store
    them. Exits with 1 if one cannot be stored."""
    from etcdpilot.workflows.backup.prune import prune_store

    where = find_where(call.file, call.state, url, needs_hosts=True)
    then = ", and apply `backup.keep`" if pruning else ""
    end_if_dry(f"Would copy the members' new snapshots to {where.store.url}{then}.")
    kept, failed = asyncio.run(collect_all(where, quiet=call.wants_json))
    if pruning:
        warn(*asyncio.run(prune_store(where.chosen, where.store)).warnings)
    if call.wants_json:
        wrong = [{"member": each.member, "name": each.name, "why": each.why} for each in failed]
        click.echo(
            documents.dump(
                {"kept": [backup_output.saved_document(each) for each in kept], "failed": wrong}
            )
        )
    elif not kept and not failed:
        say(
            Remedy(
                "The members have no new snapshots. They take the next ones as the schedule says. To take a backup "
                "now:",
                Command("backup save"),
            )
        )
    sys.exit(1 if failed else 0)


async def collect_all(where: BackupLocation, *, quiet: bool) -> tuple[list[Any], list[Any]]:
    from etcdpilot.backups.saving import Saved
    from etcdpilot.workflows.backup import backup_schedule

    kept: list[Any] = []
    failed: list[Any] = []
    async with where.chosen.open() as context:
        async for each in backup_schedule.collect(context, where.store):
            if isinstance(each, Saved):
                kept.append(each)
                text = backup_output.saved_text(each)
            else:
                failed.append(each)
                place = f"{each.member} {each.name}".rstrip()
                text = f"{mark(False)} {clean(place)}: {clean(each.why)}"
            if not quiet:
                click.echo(text)
    warn(*dict.fromkeys(warning for each in kept for warning in each.warnings))
    return kept, failed
