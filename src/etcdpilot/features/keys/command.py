"""The commands for keys."""

import asyncio
import os
import sys
from contextlib import AbstractAsyncContextManager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import click
from msgspec.structs import asdict

from etcdpilot.console import documents as document
from etcdpilot.console.groups import Verbs, flag
from etcdpilot.console.recovery.moment_options import IGNORE_HASH, at_option, one_moment
from etcdpilot.console.recovery.store_selection import with_keys, with_store
from etcdpilot.console.selecting.invocation import DRY_RUN, Invocation
from etcdpilot.console.shown_advice import say
from etcdpilot.console.text import columns, printable
from etcdpilot.features.keys.arguments import PREFIX, SECRETS, KeyCluster, of_cluster, only, surplus
from etcdpilot.features.keys.export_commands import diff, export
from etcdpilot.features.keys.import_command import import_
from etcdpilot.features.keys.undo_command import undo
from etcdpilot.files.user_files import STANDARD_INPUT, read_bytes, read_text
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.spooled_list import SpooledList
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.etcd.answers import Header, WatchEvent
from etcdpilot.model.inputs import FLANNEL_NETWORK, FLANNEL_PREFIX, KEY_VALUE
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.units import size, time_text
from etcdpilot.workflows.context.dry_run import end_if_dry


@click.group(cls=Verbs, commands=[export, import_, diff, undo])
def kv() -> None:
    """Read, write, watch, export, compare and undo keys; Kubernetes' values are shown decoded."""


@kv.command()
@of_cluster
@click.argument("names", metavar="KEY", nargs=-1, type=click.UNPROCESSED)
@PREFIX
@flag("--keys-only", help="Show no values.")
@click.option("--revision", default=0, type=click.IntRange(0), help="Read at this older revision.")
@at_option("Read at")
@IGNORE_HASH
@with_store
@with_keys
@click.option("--limit", default=0, type=click.IntRange(0), help="Show at most this many keys.")
@flag("--raw", help="Print only the values, unchanged.")
@flag("--print-value-only", hidden=True)
@flag("--count-only", hidden=True)
@SECRETS
def get(
    where: KeyCluster,
    names: tuple[str, ...],
    prefix: bool,
    keys_only: bool,
    revision: int,
    at: PastMoment | None,
    ignore_hash: bool,
    limit: int,
    raw: bool,
    print_value_only: bool,
    count_only: bool,
    secrets: bool,
) -> None:
    """Show a key and its value. Exits with 1 if the key does not exist."""
    from etcdpilot.features.keys.queries import KeySelection, keys_in_etcd

    one_moment(at, revision)
    wanted = KeySelection(only(names, "get", optional=prefix), prefix, revision, limit, keys_only)
    if at is None and not revision:
        reading = keys_in_etcd(where, wanted)
    else:
        from etcdpilot.features.keys.past import PastState, keys_then

        reading = keys_then(PastState(where, at, None, ignore_hash), wanted)
    if count_only:
        asyncio.run(show_count(reading, where.call))
        return
    value_end = b"\n" if print_value_only else b"" if raw else None
    count = asyncio.run(show_keys(reading, wanted, where.call, value_end, secrets=secrets))
    if not count and where.call.prints_text and not prefix:
        click.echo(f"The key {printable(wanted.key)} does not exist.", err=True)
    sys.exit(0 if count or prefix else 1)


async def show_count(reading: AbstractAsyncContextManager[Any], call: Invocation) -> None:
    async with reading as page:
        call.print_report({"count": page.count}, str(page.count))


async def show_keys(
    reading: AbstractAsyncContextManager[Any],
    wanted: Any,
    call: Invocation,
    value_end: bytes | None,
    *,
    secrets: bool,
) -> int:
    """With a `value_end`, print only the values, each followed by it."""
    from etcdpilot.features.keys import views

    count, shown = 0, {"secrets": secrets, "keys_only": wanted.keys_only}
    async with reading as found:
        kvs = SpooledList(KeyValue)  # after an error, no part of a document may be printed
        async for page in found.pages:
            count += len(page)
            if value_end is not None:
                sys.stdout.buffer.writelines(kv.value + value_end for kv in page)
            elif call.wants_json:
                kvs.extend(page)
            elif page:
                click.echo("\n".join(line for kv in page for line in views.key_lines(kv, **shown)))
    if value_end is not None:
        sys.stdout.buffer.flush()
    elif call.wants_json:
        more = {"more": True} if count < found.count else {}
        answer = {
            "header": header_document(found.header),
            "kvs": (views.key_document(kv, **shown) for kv in kvs),
            **more,
            "count": found.count,
        }
        document.print_long(answer, "kvs")
    return count


def header_document(header: Header) -> dict[str, int]:
    return document.fields_of(header, "cluster_id", "member_id", "revision", "raft_term")


@kv.command()
@of_cluster
@click.argument("words", metavar="KEY [VALUE]", nargs=-1, type=click.UNPROCESSED)
@click.option("--lease", help="Attach the key to this lease (in hex, as etcdctl prints it).")
@click.option(
    "--if-revision",
    type=click.IntRange(0),
    help="Write only if the key was last changed at this revision; 0: only if it does not exist.",
)
@DRY_RUN
def put(
    where: KeyCluster, words: tuple[str, ...], lease: str | None, if_revision: int | None
) -> None:
    """Write a key. Without VALUE, the value is read from standard input."""
    from etcdpilot.workflows.keys.writes import put as write

    if not words or not words[0]:
        raise SpecError("The argument KEY is missing.", remedy=Remedy(Command("kv put KEY VALUE")))
    if len(words) > 2:
        raise surplus("put", words)
    key = os.fsencode(words[0])
    value = os.fsencode(words[1]) if len(words) == 2 else standard_input()
    end_if_dry(f"Would write {size(len(value))} to {printable(key)}.")

    async def do() -> Any:
        async with where.client() as client:
            return await write(client, key, value, lease=lease_id(lease), if_revision=if_revision)

    header = asyncio.run(do())
    text = f"{printable(key)}    rev {header.revision}    {size(len(value))}"
    where.call.print_report({"header": header_document(header)}, text)


@kv.command(name="del")
@of_cluster
@click.argument("names", metavar="KEY", nargs=-1, type=click.UNPROCESSED)
@PREFIX
@flag("--dry-run", help="List the keys, and change nothing.")
@flag("--yes", help="Do not ask. Needed for an empty prefix.")
def delete(where: KeyCluster, names: tuple[str, ...], prefix: bool, dry_run: bool) -> None:
    """Delete a key. Exits with 1 if it does not exist. On a terminal, it asks before it deletes
    several keys."""
    key = only(names, "del", optional=prefix)
    if dry_run:
        from etcdpilot.features.keys.deletion import list_doomed

        sys.exit(0 if asyncio.run(list_doomed(where, key, prefix)) else 1)
    if prefix and not key and not where.call.yes:
        raise Refused(
            "This would delete all keys of the cluster.",
            remedy="To delete them, add --yes.",
            code="REF-001",
        )

    async def do() -> Any:
        async with where.client() as client:
            if not prefix:
                return await client.kv.delete(key)
            from etcdpilot.features.keys.deletion import delete_prefix

            if not where.call.yes and sys.stdin.isatty() and sys.stdout.isatty():
                from etcdpilot.features.keys.deletion import confirm_deletion

                await confirm_deletion(client, key)
            return await delete_prefix(client, key)

    answer = asyncio.run(do())
    where.call.print_report(
        {"header": header_document(answer.header), "deleted": answer.deleted},
        f"{answer.deleted} deleted    rev {answer.header.revision}",
    )
    if answer.deleted and where.call.prints_text:
        back = Command("kv undo {} --revision {} --only-missing", key, answer.header.revision - 1)
        say(Remedy(f"To bring {'them' if prefix else 'it'} back:", back), err=True)
    sys.exit(0 if answer.deleted else 1)


@kv.command()
@of_cluster
@click.argument("names", metavar="[PREFIX]", nargs=-1, type=click.UNPROCESSED)
@click.option(
    "--depth",
    default=2,
    show_default=True,
    type=click.IntRange(1, 50),
    help="Levels of the tree.",
)
@flag("--sizes", help="Show how much space each prefix takes.")
def ls(where: KeyCluster, names: tuple[str, ...], depth: int, sizes: bool) -> None:
    """Show keys as a tree. With --sizes, show what fills the database."""
    from etcdpilot.features.keys import views
    from etcdpilot.features.keys.queries import tree

    prefix = only(names, "ls", optional=True)
    if sizes and prefix:
        raise click.UsageError("--sizes covers the whole database, so it takes no PREFIX.")
    if sizes:
        asyncio.run(show_sizes(where))
        return

    async def look() -> Any:
        async with where.client() as client:
            return await tree(client, prefix, depth)

    root = asyncio.run(look())
    if where.call.wants_json:
        sys.stdout.writelines(views.tree_json(root, prefix))
        click.echo()
    else:
        for block in views.tree_blocks(root, prefix):
            click.echo(block)


async def show_sizes(where: KeyCluster) -> None:
    from etcdpilot.console.results.space_output import PREFIX_COLUMNS, prefix_document, prefix_rows
    from etcdpilot.observing.keys.key_scan import scan

    async with where.client() as client:
        contents = await scan(client, only_sizes=True)
        status = await client.maintenance.status()
    total, in_use = status.db_size, status.db_size_in_use or status.db_size
    if where.call.wants_json:
        prefixes = [prefix_document(each) for each in contents.prefixes]
        click.echo(document.dump({"size": total, "in_use": in_use, "prefixes": prefixes}))
        return
    click.echo(f"Database: {size(total)}, of which {size(in_use)} are in use.\n")
    click.echo(columns(PREFIX_COLUMNS, prefix_rows(contents)))
    click.echo("\nDeleted keys are not listed. They take space until the next compaction.")


@kv.command()
@of_cluster
@click.argument("names", metavar="KEY", nargs=-1, type=click.UNPROCESSED)
@PREFIX
@click.option(
    "--revision", default=0, type=click.IntRange(0), help="Start with this older revision."
)
@flag("--prev", help="In JSON, also show the previous value.")
@SECRETS
def watch(
    where: KeyCluster,
    names: tuple[str, ...],
    prefix: bool,
    revision: int,
    prev: bool,
    secrets: bool,
) -> None:
    """Watch for changes. Continues if a member fails. Reports when changes are missing because they
    were compacted. Runs until Ctrl-C."""
    from etcdpilot.features.keys.queries import KeySelection

    wanted = KeySelection(only(names, "watch", optional=prefix), prefix, revision)
    asyncio.run(follow(where, wanted, previous=prev, secrets=secrets))


async def follow(where: KeyCluster, wanted: Any, *, previous: bool, secrets: bool) -> None:
    from etcdpilot.features.keys import views
    from etcdpilot.features.keys.queries import watch as events

    last = 0

    def begun() -> None:
        if where.call.prints_text:
            click.echo(f"watching {printable(wanted.key)}{'…' if wanted.prefix else ''}", err=True)

    try:
        async with where.client() as client:
            async for event in events(client, wanted, previous=previous, begun=begun):
                last = event.revision if isinstance(event, WatchEvent) else last
                if where.call.wants_json:
                    lines = [document.line(views.event_document(event, secrets=secrets))]
                else:
                    stamp = f"{time_text(datetime.now(UTC), local=True)}    "
                    lines = list(views.event_text(event, secrets=secrets, stamp=stamp))
                click.echo("\n".join(lines))
                sys.stdout.flush()
    except asyncio.CancelledError:
        if last and where.call.prints_text:
            click.echo(f"\nTo continue from here: --revision {last + 1}", err=True)
        raise


@kv.command()
@of_cluster
@click.argument("names", metavar="KEY", nargs=-1, type=click.UNPROCESSED)
@with_store
@with_keys
@flag("--only-etcd", help="Read no recorded changes. It is faster.")
@SECRETS
def history(where: KeyCluster, names: tuple[str, ...], only_etcd: bool, secrets: bool) -> None:
    """Show the revisions of a key, oldest first, as far back as etcd has them or `backup stream`
    has recorded them. Exits with 1 if there are none."""
    from etcdpilot.features.keys import views
    from etcdpilot.features.keys.past import with_recorded
    from etcdpilot.observing.keys.key_history import history as ask

    key = only(names, "history")

    async def look() -> Any:
        async with where.client() as client:
            live = await ask(client, key)
            return live if only_etcd else await with_recorded(where, client, key, live)

    events = asyncio.run(look())
    if where.call.wants_json:
        click.echo(
            document.dump([views.event_document(event, secrets=secrets) for event in events])
        )
    else:
        for event in events:
            click.echo("\n".join(views.event_text(event, secrets=secrets, stamp="")))
        if not events:
            say(
                Remedy(
                    f"etcd has no revisions of a key named exactly {printable(key)}.\nTo see the keys below it at an "
                    "older revision:",
                    Command("kv get {} --prefix --revision REVISION", key),
                ),
                err=True,
            )
    sys.exit(0 if events else 1)


@kv.command()
@of_cluster
@click.argument(
    "source", metavar="FILE", type=click.Path(exists=True, dir_okay=False, path_type=Path)
)
@click.option(
    "--etcd-prefix",
    "prefix",
    default=FLANNEL_PREFIX,
    show_default=True,
    help="As the option of flannel.",
)
@DRY_RUN
def flannel(where: KeyCluster, source: Path, prefix: str) -> None:
    """Check flannel's network configuration in a file, and write it to the key PREFIX/config."""
    from etcdpilot.features.keys.flannel import read_network

    raw = read_text(source, FLANNEL_NETWORK).encode()
    network = read_network(raw, str(source))
    key = prefix.rstrip("/") + "/config"
    end_if_dry(f"Would write the network {network.network} to {key}.")
    revision, second = asyncio.run(put_network(where, key, raw))
    if where.call.wants_json:
        settings = asdict(network)
        click.echo(
            document.dump({"key": key, "revision": revision, "v2": second, "network": settings})
        )
        return
    also = "also written through the v2 API" if second else "this cluster does not serve the v2 API"
    click.echo(f"{key}    rev {revision}    {also}")
    click.echo(
        f"{network.network} over {network.backend}: a /{network.subnet_length} for each host, "
        f"from {network.first} to {network.last}"
    )
    click.echo(f"Start flannel with --etcd-prefix={key.removesuffix('/config')}")


async def put_network(where: KeyCluster, key: str, raw: bytes) -> tuple[int, bool]:
    from etcdpilot.etcd.v2.v2_client import put_v2
    from etcdpilot.workflows.keys.writes import put as write

    async with where.connection() as connection:
        header = await write(connection.client(), key.encode(), raw)
        return header.revision, await put_v2(connection, key, raw.decode())


def standard_input() -> bytes:
    if sys.stdin.isatty():
        click.echo("Type the value, then press Ctrl-D.", err=True)
    return read_bytes(STANDARD_INPUT, KEY_VALUE)


def lease_id(text: str | None) -> int:
    from etcdpilot.backups.export_lines import read_lease

    try:
        return read_lease(text or "0")
    except ValueError:
        raise SpecError(
            f"{text!r} is not a lease ID.", remedy="Write it in hex, as etcdctl prints it."
        ) from None
