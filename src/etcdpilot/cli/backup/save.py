"""`backup save`: takes a backup and verifies it."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.cli.backup.prune import prune_store
from etcdpilot.console import backups as views
from etcdpilot.console import documents
from etcdpilot.console.backup_stores import (
    find_where,
    with_target,
)
from etcdpilot.console.endpoints import ExternalCluster, choose_cluster, opened, with_endpoints
from etcdpilot.console.groups import RenamedOption
from etcdpilot.console.selecting import SelectedCluster, with_file, with_output
from etcdpilot.console.text import clean
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.schedules import note_scheduled_run

if TYPE_CHECKING:
    from etcdpilot.backups.interface import SnapshotStore
    from etcdpilot.backups.saving import Saved


@click.command()
@with_file
@with_output
@with_endpoints
@with_target
@click.argument(
    "target", metavar="[FILE]", required=False, type=click.Path(dir_okay=False, path_type=Path)
)
@click.option(
    "--member", default=None, help="Member to take the snapshot from.  [default: the healthiest]"
)
@click.option(
    "--scheduled",
    "--prune",
    "scheduled",
    cls=RenamedOption,
    is_flag=True,
    help="Save it as a schedule does: the cluster file's `keep` applies to it, and old backups are deleted afterwards.",
)
def save(
    file: str | None,
    state: str | None,
    output: str,
    external: ExternalCluster,
    url: str | None,
    target: Path | None,
    member: str | None,
    scheduled: bool,
) -> None:
    """Take a backup from the healthiest member and verify it: checksum, structure, and the member's
    own hash of keys. If the database is above 32 MiB, a sample of keys is compared instead of the
    hash, which would delay writes."""
    chosen = choose_cluster(file, state, external)
    place = target or store_for(chosen, file, state, url)
    saved = asyncio.run(take_backup(chosen, external, place, member, scheduled=scheduled))
    click.echo(
        documents.dump(views.saved_document(saved)) if output == "json" else views.saved_text(saved)
    )
    for warning in saved.warnings:
        click.echo(f"! {warning}", err=True)
    if scheduled and chosen.state is not None:
        note_scheduled_run(StateFolder(chosen.state))
        if target is not None:
            return
        where = find_where(file, state, url)
        settings = where.chosen.wanted.backup
        if settings is None or settings.keep is None:
            return
        _, gone = asyncio.run(prune_store(where, None, yes=True))
        if output != "json":
            click.echo(
                "\n".join(f"  deleted  {clean(manifest.name)}" for manifest in gone)
                or "  no old backups to delete"
            )


def store_for(
    chosen: SelectedCluster | ExternalCluster, file: str | None, state: str | None, url: str | None
) -> SnapshotStore:
    from etcdpilot.backups.opening import open_store

    if isinstance(chosen, SelectedCluster) or chosen.name:
        return find_where(file, state, url).store
    if url is None:
        raise SpecError(
            "The name of the file for the backup is missing.",
            why="Backups have a place of their own only if there is a cluster file.",
            remedy=Remedy("Add the name:", Command("backup save FILE")),
        )
    return open_store(url)


async def take_backup(
    chosen: SelectedCluster | ExternalCluster,
    external: ExternalCluster,
    place: Path | SnapshotStore,
    member: str | None,
    *,
    scheduled: bool,
) -> Saved:
    from etcdpilot.workflows.backups import note_verified, save

    async with opened(chosen, external) as context:
        endpoints = context.connection.endpoints
        if member is not None and member not in endpoints:
            raise SpecError(
                f"There is no member {member}.", remedy=f"Members: {', '.join(endpoints)}."
            )
        saved = await save(context, place, member or "", scheduled=scheduled)
        if chosen.state is not None:
            note_verified(chosen.state, saved.manifest, saved.where)
        return saved
