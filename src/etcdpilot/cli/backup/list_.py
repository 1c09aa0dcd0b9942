"""`backup list`: lists the backups of a cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from contextlib import nullcontext, suppress
from typing import TYPE_CHECKING, Any

import click

from etcdpilot.console import documents
from etcdpilot.console.recovery.moment_options import periods_document, periods_text
from etcdpilot.console.recovery.store_selection import (
    BackupLocation,
    Finder,
    names_in,
    other_folder,
    with_cluster,
    with_lineage,
    with_store,
    without_signature,
)
from etcdpilot.console.results import backup_output
from etcdpilot.console.selecting.cluster_selection import NoClusterFile
from etcdpilot.console.selecting.invocation import ENDPOINTS, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.selecting.shared_options import TOOLS_IMAGE, data_directory
from etcdpilot.console.shown_advice import say
from etcdpilot.model.reports.member_snapshots import MemberSnapshots

if TYPE_CHECKING:
    from etcdpilot.workflows.context.inventory import Inventory


@click.command(name="list")
@shared(FILE, OUTPUT)
@with_store
@with_cluster
@with_lineage
@without_signature
@click.option(
    "--kept-copies/--no-kept-copies",
    "only_kept",
    default=None,
    help="List only the kept copies, or only the backup store, and ask no host.",
)
@data_directory("List the kept copies of this data directory.", must_exist=False)
@TOOLS_IMAGE
@shared(ENDPOINTS)
def list_(
    call: Invocation,
    url: str | None,
    only_kept: bool | None,
    data_dir: str | None,
    wal_dir: str | None,
    tools_image: str,
) -> None:
    """List the cluster's backups from old to new, the recorded periods, the snapshots on the
    members' hosts, and the kept copies.

    The list also includes the backups in the state directory. Commands such as `upgrade` save a
    snapshot there before they change the cluster. Backups that you took before you set
    `backup.store` in the cluster file are there too.

    Kept copies are old data that etcdpilot has set aside, or that somebody has renamed or copied
    beside a data directory. Commands take their names in place of a backup. With --host, only
    what is on the hosts is listed, which needs no state. With --store, only that store is.
    """
    is_about_members = bool(only_kept or data_dir or call.external.is_named)
    where, document = None, dict[str, Any](backups=[])
    if not only_kept and (url or call.file or only_kept is False or not is_about_members):
        with suppress(NoClusterFile) if only_kept is None else nullcontext():
            where = Finder(call.file, call.state, url).where
    if where is not None:
        document = list_store(call, where, url)
    if only_kept is not False and (is_about_members or not url):
        from etcdpilot.console.recovery import kept_copy_output, member_snapshot_output

        kept = (
            kept_copy_output.without_hosts(where.chosen) if where and not is_about_members else None
        )
        snapshots = MemberSnapshots()
        if kept is None:
            if not data_dir:
                call.choose_cluster()  # so that an error of the selection is reported once
            listing = kept_copy_output.selected_copies(call, data_dir, wal_dir, tools_image)
            if only_kept or data_dir:
                kept = asyncio.run(listing)
            else:
                kept, snapshots = asyncio.run(with_snapshots(listing, call))
        document |= member_snapshot_output.snapshots_document(
            snapshots
        ) | kept_copy_output.kept_document(kept)
        texts = [member_snapshot_output.snapshots_text(snapshots)]
        if kept.copies or kept.unexamined or where is None:
            texts.append(kept_copy_output.kept_text(kept))
        if any(texts) and not call.wants_json:
            say(("\n" if where else "") + "\n\n".join(filter(None, texts)))
    if call.wants_json:
        click.echo(documents.dump(document))


async def with_snapshots(
    listing_kept: Awaitable[Inventory], call: Invocation
) -> tuple[Inventory, MemberSnapshots]:
    """Search for both at the same time, so that a host which is off is awaited only once."""
    from etcdpilot.console.recovery.member_snapshot_output import selected_snapshots

    return await asyncio.gather(listing_kept, selected_snapshots(call))


def list_store(call: Invocation, where: BackupLocation, url: str | None) -> dict[str, Any]:
    """Return the document, or print the text at once: a host may take long to answer."""
    from etcdpilot.backups.store_interface import StorePair
    from etcdpilot.backups.store_urls import open_store
    from etcdpilot.backups.verification import backups
    from etcdpilot.workflows.context.recorded_changes import chains_in

    reader = chains_in(where.store, where.cluster, where.chosen.state)
    reader.finds_archived = True
    stored, chains = asyncio.run(reader.own())
    folder = None if url else other_folder(where)
    others = asyncio.run(backups(open_store(str(folder)), where.cluster)).backups if folder else ()
    warnings = StorePair.of(where.store).warnings
    if call.wants_json:
        document = backup_output.backups_document(stored) | backup_output.others_document(
            others, folder
        )
        return document | periods_document(chains) | {"warnings": warnings}
    say(backup_output.backups_text(stored, where.store.url))
    if not stored.manifests and (names := names_in(where.store)):
        say(f"It has backups of {', '.join(names)}. The cluster file is for {where.cluster}.")
    if chains:
        say(periods_text(chains))
    for warning in warnings:
        say(f"! {warning}")
    if folder and others:
        say(backup_output.others_text(others, folder))
    return {}
