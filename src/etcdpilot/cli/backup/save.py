"""`backup save`: takes a backup and verifies it."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console.groups import flag
from etcdpilot.console.recovery.store_selection import find_where, with_store
from etcdpilot.console.results import backup_output
from etcdpilot.console.selecting.endpoint_selection import opened
from etcdpilot.console.selecting.invocation import (
    DRY_RUN,
    ENDPOINTS,
    FILE,
    OUTPUT,
    Invocation,
    shared,
)
from etcdpilot.console.shown_advice import warn
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.dry_run import end_if_dry

if TYPE_CHECKING:
    from etcdpilot.backups.saving import Saved
    from etcdpilot.backups.store_interface import SnapshotStore


@click.command()
@shared(FILE, OUTPUT, ENDPOINTS, DRY_RUN)
@with_store
@click.argument(
    "target", metavar="[FILE]", required=False, type=click.Path(dir_okay=False, path_type=Path)
)
@click.option("--member", help="Member to take the snapshot from.  [default: the healthiest]")
@flag(
    "--scheduled",
    help="Save it as a schedule does: the cluster file's `keep` applies to it, and old backups are deleted afterwards.",
)
@flag("--prune", "scheduled", hidden=True)  # in the timers that commit 804df4f has installed
@flag("--new-store", help="Create a new store in place of a lost one.")
def save(
    call: Invocation,
    url: str | None,
    target: Path | None,
    member: str | None,
    scheduled: bool,
    new_store: bool,
) -> None:
    """Take a backup from the healthiest member, and verify its checksum and every page. Its keys
    are compared with the member's: up to 32 MiB by a hash, and above that only in a sample,
    because a hash would delay writes."""
    from etcdpilot.workflows.backup.backups import begin_new_stores, has_own_store, take_backup

    chosen = call.choose_cluster()
    place = target or store_for(call, chosen, url)
    pruning = ", and apply `backup.keep`" if scheduled and target is None else ""
    end_if_dry(f"Would save a backup to {getattr(place, 'url', place)}{pruning}.")

    async def take() -> Saved:
        async with opened(chosen, warns=not has_own_store(chosen.wanted)) as context:
            return await take_backup(context, place, member or "", chosen.root, scheduled=scheduled)

    if new_store and chosen.has_file and target is None:
        stores = find_where(call.file, call.state, url)
        asyncio.run(begin_new_stores(stores.store, stores.cluster))
    where = None
    if scheduled and chosen.has_file and target is None:
        from etcdpilot.workflows.backup.prune import prune_both, with_room

        where = find_where(call.file, call.state, url)
        saved = asyncio.run(with_room(take, where.store, where.chosen.wanted, where.chosen.state))
    else:
        saved = asyncio.run(take())
    call.print_report(backup_output.saved_document(saved), backup_output.saved_text(saved))
    warn(*saved.warnings)
    if where:
        wanted = where.chosen.wanted
        pruned = asyncio.run(prune_both(where.store, wanted, where.chosen.state, delete=True))
        if call.wants_json:
            warn(*pruned.warnings)
        elif wanted.backup and wanted.backup.keep:
            lines = backup_output.gone_lines(pruned, "deleted")
            click.echo("\n".join(lines) or "  no old backups to delete")


def store_for(call: Invocation, chosen: Cluster, url: str | None) -> SnapshotStore:
    from etcdpilot.backups.store_urls import open_store

    if chosen.has_file:
        return find_where(call.file, call.state, url).store
    if url is None:
        raise SpecError(
            "The file name for the backup is missing.",
            why="Without a cluster file, there is no default backup store.",
            remedy=Remedy("Add the name:", Command("backup save FILE")),
        )
    return open_store(url)
