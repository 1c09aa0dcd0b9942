"""`backup diff`: compares two snapshots, key by key."""

import asyncio
import sys

import click

from etcdpilot.console import backups as views
from etcdpilot.console.backup_stores import Finder, opened_snapshot, with_keys, with_store
from etcdpilot.console.completion import complete_backups
from etcdpilot.console.groups import flag
from etcdpilot.console.invocation import FILE, OUTPUT, Invocation, shared
from etcdpilot.console.options import KEY_PREFIX


@click.command()
@shared(FILE, OUTPUT)
@with_store
@with_keys
@click.argument("before", metavar="FILE|NAME", shell_complete=complete_backups)
@click.argument("after", metavar="FILE|NAME|latest", shell_complete=complete_backups)
@KEY_PREFIX
@flag("--exit-code", help="Exit with 1 if they differ.")
def diff(
    call: Invocation, url: str | None, before: str, after: str, prefix: str, exit_code: bool
) -> None:
    """Show what differs between two snapshots, key by key: added +, removed -, changed ~."""
    finder = Finder(call.file, call.state, url)
    changed = asyncio.run(
        show_diff(finder, before, after, prefix.encode(), as_json=call.wants_json)
    )
    sys.exit(1 if exit_code and changed else 0)


async def show_diff(
    finder: Finder, before: str, after: str, prefix: bytes, *, as_json: bool
) -> bool:
    async with finder.snapshot(before) as one, finder.snapshot(after) as other:
        with opened_snapshot(one) as older, opened_snapshot(other) as newer:
            found = views.Difference(older, newer, prefix)
            for line in found.json() if as_json else found.lines():
                click.echo(line)
            return found.any
