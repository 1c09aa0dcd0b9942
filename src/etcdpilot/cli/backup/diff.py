"""`backup diff`: compares two snapshots, or one with the cluster."""

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

import click

from etcdpilot.backups.plain_snapshot import BackupInput, private_folder
from etcdpilot.console.groups import flag
from etcdpilot.console.loss_output import summary_text
from etcdpilot.console.recovery.store_selection import (
    Finder,
    opened_snapshot,
    with_keys,
    with_store,
)
from etcdpilot.console.results import backup_output
from etcdpilot.console.selecting.endpoint_selection import opened
from etcdpilot.console.selecting.invocation import ENDPOINTS, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.selecting.shared_options import KEY_PREFIX, TOOLS_FOR_COPIES
from etcdpilot.console.selecting.tab_completion import complete_backups
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.knowledge import Unknown

CLUSTER = "the cluster"


@click.command()
@shared(FILE, OUTPUT)
@with_store
@with_keys
@click.argument("before", metavar="FILE|NAME", shell_complete=complete_backups)
@click.argument(
    "after", metavar="[FILE|NAME|latest]", required=False, shell_complete=complete_backups
)
@KEY_PREFIX
@flag("--summary", help="Only count the keys, by prefix. Needs little memory.")
@flag("--exit-code", help="Exit with 1 if they differ.")
@TOOLS_FOR_COPIES
@shared(ENDPOINTS)
def diff(
    call: Invocation,
    url: str | None,
    before: str,
    after: str | None,
    prefix: str,
    summary: bool,
    exit_code: bool,
) -> None:
    """Show what differs between two snapshots, key by key: added +, removed -, changed ~.

    Without a second one, the first is compared with the running cluster.
    """
    finder = Finder(call.file, call.state, url, call.external)
    show = show_summary if summary else show_diff
    changed = asyncio.run(show(call, finder, before, after, prefix.encode()))
    sys.exit(1 if exit_code and changed else 0)


async def show_diff(
    call: Invocation, finder: Finder, before: str, after: str | None, prefix: bytes
) -> bool:
    second = present_snapshot(call) if after is None else finder.snapshot(after)
    async with finder.snapshot(before) as one, second as other:
        with opened_snapshot(one) as older, opened_snapshot(other) as newer:
            found = backup_output.Difference(older, newer, prefix)
            async for line in found.json() if call.wants_json else found.lines():
                print(line)  # click.echo would flush each of a million lines
            sys.stdout.flush()
            return found.any


@asynccontextmanager
async def present_snapshot(call: Invocation) -> AsyncIterator[BackupInput]:
    """Yield a temporary one, which is no backup."""
    from etcdpilot.backups.saving import save_to_file
    from etcdpilot.backups.source_member import choose_source

    with private_folder(CLUSTER) as folder:
        path = folder / "present.db"
        async with opened(call.choose_cluster()) as context:
            member = await choose_source(context.connection)
            await save_to_file(context.connection, member, context.wanted.name, path, context.clock)
        yield BackupInput(path, CLUSTER, is_temporary=True)


async def show_summary(
    call: Invocation, finder: Finder, before: str, after: str | None, prefix: bytes
) -> bool:
    from etcdpilot.backups.source_member import choose_source
    from etcdpilot.observing.keys.prefix_comparison import Side, count_differences

    async with AsyncExitStack() as stack:
        names, sides = [], list[Side]()
        for word in (before,) if after is None else (before, after):
            snapshot = await stack.enter_async_context(finder.snapshot(word))
            with opened_snapshot(snapshot):  # refuses what is none
                names.append(snapshot.name)
                sides.append(snapshot.path)
        if after is None:
            context = await stack.enter_async_context(opened(call.choose_cluster()))
            endpoint = context.connection.endpoints[await choose_source(context.connection)]
            names.append(CLUSTER)
            sides.append(context.connection.client().at(endpoint))
        result = await count_differences(sides[0], sides[1], seconds=None, prefix=prefix)
    if isinstance(result, Unknown):
        raise ClusterFailed(f"The keys could not be compared: {result.why}.")
    call.print_report(result.value.document(), summary_text(result.value, *names))
    return bool(result.value.prefixes)
