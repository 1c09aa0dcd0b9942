"""The commands that export and compare keys."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import AsyncIterator
from functools import partial
from typing import TYPE_CHECKING

import click

from etcdpilot.console import documents as document
from etcdpilot.console.groups import flag
from etcdpilot.console.recovery.moment_options import IGNORE_HASH, at_option, one_moment
from etcdpilot.console.recovery.store_selection import with_keys, with_store
from etcdpilot.features.keys.arguments import BACKUP, KeyCluster, of_cluster, only
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.units import plural

if TYPE_CHECKING:
    from etcdpilot.backups.export_lines import ExportPart
    from etcdpilot.features.keys.past import PastState

API = partial(click.option, "--api", type=click.Choice(("v2", "v3")), default="v3")


@click.command()
@of_cluster
@API(help="With v2, read the keys of etcd's old API. Import them to copy them to v3.")
@click.argument("names", metavar="[PREFIX]", nargs=-1, type=click.UNPROCESSED)
@click.option("--revision", default=0, type=click.IntRange(0), help="Read at this older revision.")
@at_option("Read at")
@IGNORE_HASH
@BACKUP(help="Read the keys from this backup, not from the cluster.")
@with_store
@with_keys
def export(
    where: KeyCluster,
    names: tuple[str, ...],
    revision: int,
    at: PastMoment | None,
    ignore_hash: bool,
    backup: str | None,
    api: str,
) -> None:
    """Print keys as JSON lines: etcdpilot kv export /app > FILE. The output contains secrets:
    protect it like a backup."""
    prefix = only(names, "export", optional=True)
    if api == "v2":
        if revision or at:
            option = "--revision" if revision else "--at"
            raise click.UsageError(f"The v2 API keeps no older revisions. Leave out {option}.")
        from etcdpilot.features.keys.v2_export_import import v2_lines

        asyncio.run(print_export(v2_lines(where, prefix, backup)))
    elif backup is None and at is None and not revision:
        asyncio.run(export_cluster(where, prefix, revision))
    else:
        from etcdpilot.features.keys.past import PastState

        if at is not None:
            one_moment(at, revision, backup)
        asyncio.run(export_past(PastState(where, at, backup, ignore_hash), prefix, revision))


async def export_cluster(where: KeyCluster, prefix: bytes, revision: int) -> None:
    from etcdpilot.features.keys.queries import export as lines

    async with where.client() as client:
        await print_export(lines(client, prefix, revision))


async def export_past(past: PastState, prefix: bytes, revision: int) -> None:
    from etcdpilot.workflows.keys.backup_keys import lines_of_backup

    if offline := await past.outside_etcd(revision):
        async with offline.database() as database:
            await print_export(lines_of_backup(database, prefix, revision))
    else:
        await export_cluster(past.where, prefix, revision)


async def print_export(parts: AsyncIterator[ExportPart]) -> None:
    from etcdpilot.backups.export_lines import Head, Pair, write_line, write_pairs
    from etcdpilot.features.keys.views import Counter

    counter, keys, expected, amount = Counter(), 0, 0, 0
    out = sys.stdout.buffer
    async for part in parts:
        if isinstance(part, tuple):
            amount += out.write(write_pairs(part))
            keys += len(part)
        else:
            amount += out.write(write_line(part).encode() + b"\n")
            keys += isinstance(part, Pair)
        if isinstance(part, Head):
            expected = part.keys
        counter.show(keys, expected, amount)
    out.flush()
    counter.end()
    if not sys.stdout.isatty():
        click.echo(f"{plural(keys, 'key')} exported", err=True)


@click.command()
@of_cluster
@click.argument("names", metavar="PREFIX|FILE PREFIX|FILE", nargs=-1, type=click.UNPROCESSED)
@flag("--exit-code", help="Exit with 1 if they differ.")
def diff(where: KeyCluster, names: tuple[str, ...], exit_code: bool) -> None:
    """Compare two prefixes, or a prefix and an export: + added, - removed, ~ changed."""
    if len(names) != 2:
        raise SpecError(
            "Two arguments are needed: prefixes, or files with exports.",
            remedy=Remedy(Command("kv diff /a /b")),
        )
    differ = asyncio.run(show_diff(where, names[0], names[1]))
    sys.exit(1 if exit_code and differ else 0)


async def show_diff(where: KeyCluster, before: str, after: str) -> bool:
    from etcdpilot.features.keys import views
    from etcdpilot.features.keys.export_files import is_export, pairs_of
    from etcdpilot.features.keys.queries import pairs_below
    from etcdpilot.workflows.keys.undo_writes import DifferenceKind, differences

    counts = dict.fromkeys(DifferenceKind, 0)
    async with where.client() as client:
        sides = [
            pairs_of(word) if is_export(word) else pairs_below(client, os.fsencode(word))
            for word in (before, after)
        ]
        async for found in differences(*sides):
            counts[found.change] += 1
            one = views.difference_document(found) if where.call.wants_json else None
            click.echo(document.line(one) if one else views.difference_text(found))
    totals = {"counts": {change.value: count for change, count in counts.items()}}
    click.echo(document.line(totals) if where.call.wants_json else views.counts_text(counts))
    return any(counts.values())
