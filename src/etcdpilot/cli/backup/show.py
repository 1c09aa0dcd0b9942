"""`backup show`: shows the contents of a snapshot."""

import asyncio
from copy import replace
from typing import Any

import click

from etcdpilot.console.groups import flag
from etcdpilot.console.recovery.store_selection import (
    Finder,
    opened_snapshot,
    with_keys,
    with_store,
)
from etcdpilot.console.results import backup_output
from etcdpilot.console.selecting.invocation import FILE, OUTPUT, Invocation, shared
from etcdpilot.console.selecting.shared_options import KEY_PREFIX
from etcdpilot.console.selecting.tab_completion import complete_backups


@click.command()
@shared(FILE, OUTPUT)
@with_store
@with_keys
@click.argument("name", metavar="FILE|NAME|latest", shell_complete=complete_backups)
@KEY_PREFIX
@flag("--keys", help="List the keys.")
@flag("--values", help="List the keys with their values.")
@flag("--sizes", help="Show how much space each prefix takes.")
@click.option(
    "--depth",
    type=click.IntRange(1, 20),
    help="How many parts of a key make up a prefix. By default, large prefixes are divided further than small ones.",
)
@click.option("--revision", "at", type=int, help="Show the keys as of this revision.")
@click.option("--limit", type=click.IntRange(1), help="Show at most this many keys.")
def show(call: Invocation, url: str | None, name: str, prefix: str, **options: Any) -> None:
    """Show the contents of a snapshot: members, alarms, leases, users, keys and their sizes."""
    view = backup_output.Wanted(prefix.encode(), **options)
    if view.values or view.at is not None or (prefix and not view.sizes):
        view = replace(view, keys=True)
    asyncio.run(
        show_snapshot(Finder(call.file, call.state, url), name, view, as_json=call.wants_json)
    )


async def show_snapshot(
    finder: Finder, name: str, wanted: backup_output.Wanted, *, as_json: bool
) -> None:
    async with finder.snapshot(name) as snapshot:
        with opened_snapshot(snapshot) as database:
            view = backup_output.snapshot_json if as_json else backup_output.snapshot_lines
            for line in view(database, wanted, snapshot.manifest):
                click.echo(line)
