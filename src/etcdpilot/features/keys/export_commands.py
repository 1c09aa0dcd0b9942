"""The commands that export, import and compare keys."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import TYPE_CHECKING

import click

from etcdpilot.console import documents as document
from etcdpilot.console.advice import warn
from etcdpilot.console.groups import flag
from etcdpilot.console.recovery.backup_stores import with_keys, with_store
from etcdpilot.console.recovery.moments import IGNORE_HASH, at_option, one_moment
from etcdpilot.console.selecting.invocation import DRY_RUN
from etcdpilot.console.text import clean
from etcdpilot.features.keys.arguments import BACKUP, KeyCluster, of_cluster, only
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, SpecError
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.units import plural
from etcdpilot.workflows.context.dry_run import IS_DRY_RUN, DryRunEnded

if TYPE_CHECKING:
    from etcdpilot.backups.export_lines import Line
    from etcdpilot.features.keys.past import PastState
    from etcdpilot.workflows.keys.writes import Imported, KeyImport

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
        from etcdpilot.features.keys.v2_keys import v2_lines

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


async def print_export(lines: AsyncIterator[Line]) -> None:
    from etcdpilot.backups.export_lines import Head, Pair, write_line
    from etcdpilot.features.keys.views import Counter

    counter, keys, expected, amount = Counter(), 0, 0, 0
    out = sys.stdout.buffer
    async for line in lines:
        out.write(write_line(line).encode() + b"\n")
        if isinstance(line, Pair):
            keys, amount = keys + 1, amount + line.size
            counter.show(keys, expected, amount)
        elif isinstance(line, Head):
            expected = line.keys
    out.flush()
    counter.end()
    if not sys.stdout.isatty():
        click.echo(f"{plural(keys, 'key')} exported", err=True)


@click.command(name="import")
@of_cluster
@click.argument("source", metavar="FILE|-", type=click.Path(dir_okay=False, allow_dash=True))
@flag("--resume", help="Write only keys that are missing or differ.")
@flag("--only-missing", help="Keep the value of every key that exists.")
@flag("--leases", help="Grant new leases for keys that had one, or a TTL of v2.")
@API(help="With v2, write the keys to etcd's old API, with their directories and TTLs.")
@DRY_RUN
def import_(
    where: KeyCluster, source: str, resume: bool, only_missing: bool, leases: bool, api: str
) -> None:
    """Write the keys of an export, or of several that were joined. To bring back deleted keys, use
    --only-missing. Without it, all keys get their old values again, even if they were changed
    later. After an interruption, run the same command again with --resume."""
    from etcdpilot.workflows.keys.writes import KeyImport

    if IS_DRY_RUN.get():
        raise DryRunEnded(f"Would write up to {plural(asyncio.run(count_keys(source)), 'key')}.")
    if api == "v2":
        from etcdpilot.features.keys.v2_keys import import_to_v2

        done = asyncio.run(import_to_v2(where, source, only_missing=only_missing))
    else:
        begin = partial(KeyImport, resume=resume, only_missing=only_missing, with_leases=leases)
        done = asyncio.run(write_import(where, source, begin))
    if done.v2_users:
        names = clean(", ".join(done.v2_users))
        warn(
            f"The users of the v2 API were not imported, because etcd shows no passwords: {names}. "
            "The export lists their roles."
        )
    if where.call.wants_json:
        counts = {"written": done.written, "same": done.same, "without_lease": done.leaseless}
        click.echo(document.dump({**counts, "overwritten": done.overwritten}))
        return
    click.echo(
        f"{plural(done.written, 'key')} written"
        + (f"    {done.overwritten} had another value" if done.overwritten else "")
        + (f"    {done.same} already existed" if done.same else "")
    )
    if done.leaseless:
        warn(
            f"{done.leaseless} keys had a lease or a TTL, and now have none. --leases grants new ones."
        )


async def count_keys(source: str) -> int:
    from etcdpilot.backups.export_lines import Pair
    from etcdpilot.features.keys.export_files import Exports, lines_of

    return sum([isinstance(each, Pair) async for each in lines_of(source, Exports())])


async def write_import(where: KeyCluster, source: str, begin: Callable[..., KeyImport]) -> Imported:
    from etcdpilot.features.keys.export_files import Exports, lines_of
    from etcdpilot.features.keys.views import Counter

    counter, exports = Counter(where.call.wants_json), Exports()
    async with where.client() as client:
        work = begin(client, progress=counter.imported)
        try:
            done = await work.run(lines_of(source, exports))
        except SpecError as error:
            if exports.starts:  # a pipe
                error.why += "\nKeys before this line may have been written."
            raise
        except ClusterFailed as error:
            go_on = Remedy(
                f"{work.done.keys} keys were written. To continue:",
                Command("kv import {}", source).plus("{}", work.again),
            )
            error.advice = Remedy(error.advice, go_on)
            raise
        finally:
            counter.end()
    if exports.gap and not done.keys:
        again = Remedy("No key was imported. To export keys:", Command("kv export PREFIX > FILE"))
        raise SpecError(exports.gap, remedy=again)
    if exports.gap:
        raise SpecError(
            exports.gap,
            remedy=f"These keys were imported. Export again, then import with {' '.join(work.again)}.",
        )
    return done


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
    from etcdpilot.workflows.keys.differences import DifferenceKind, differences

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
