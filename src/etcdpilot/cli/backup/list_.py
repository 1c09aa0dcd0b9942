"""`backup list`: lists the backups of a cluster."""

import asyncio

import click

from etcdpilot.console import backups as views
from etcdpilot.console import documents
from etcdpilot.console.advice import say
from etcdpilot.console.backup_stores import (
    Finder,
    names_in,
    other_folder,
    with_cluster,
    with_lineage,
    with_store,
    without_signature,
)
from etcdpilot.console.invocation import FILE, OUTPUT, Invocation, shared


@click.command(name="list")
@shared(FILE, OUTPUT)
@with_store
@with_cluster
@with_lineage
@without_signature
def list_(call: Invocation, url: str | None) -> None:
    """List the cluster's backups from old to new, incomplete ones, and the recorded periods.

    The list also includes the backups in the state directory. Commands such as `upgrade` save a
    snapshot there before they change the cluster. Backups that you took before you set
    `backup.store` in the cluster file are there too.
    """
    from etcdpilot.backups.interface import StorePair
    from etcdpilot.backups.store_urls import open_store
    from etcdpilot.backups.verification import backups
    from etcdpilot.console.moments import periods_document, periods_text
    from etcdpilot.workflows.context.recorded_changes import chains_in

    where = Finder(call.file, call.state, url).where
    stored, chains = asyncio.run(chains_in(where.store, where.cluster, where.chosen.state).own())
    folder = None if url else other_folder(where)
    others = asyncio.run(backups(open_store(str(folder)), where.cluster)).backups if folder else ()
    warnings = StorePair.of(where.store).warnings
    if call.wants_json:
        document = views.backups_document(stored) | views.others_document(others, folder)
        click.echo(documents.dump(document | periods_document(chains) | {"warnings": warnings}))
        return
    say(views.backups_text(stored, where.store.url))
    if not stored.manifests and (names := names_in(where.store)):
        say(f"It has backups of {', '.join(names)}. The cluster file is for {where.cluster}.")
    if chains:
        say(periods_text(chains))
    for warning in warnings:
        say(f"! {warning}")
    if folder and others:
        say(views.others_text(others, folder))
