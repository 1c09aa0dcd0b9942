"""`backup verify`: checks snapshots and recorded changes, without etcd."""

from __future__ import annotations

import asyncio
import sys
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console import documents
from etcdpilot.console.groups import flag
from etcdpilot.console.recovery.store_selection import (
    Finder,
    is_path,
    key_options,
    with_keys,
    with_store,
)
from etcdpilot.console.results import backup_output
from etcdpilot.console.selecting.endpoint_selection import ClusterOptions, choose_cluster, opened
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.selecting.tab_completion import complete_backups
from etcdpilot.console.shown_advice import shown
from etcdpilot.libs.snapshot.snapshot_values import Expected, Verdict
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.reports.known_backups import MISSING_STORE_ADVICE, repair_advice
from etcdpilot.workflows.context.dry_run import end_if_dry

if TYPE_CHECKING:
    from etcdpilot.backups.plain_snapshot import BackupInput
    from etcdpilot.backups.store_check import CheckedCopy, Examiner


@click.command()
@shared(FILE, OUTPUT, DRY_RUN)
@with_store
@with_keys
@click.argument("names", metavar="[FILE|NAME|latest]...", nargs=-1, shell_complete=complete_backups)
@flag(
    "--live", help="Compare the keys with those of the running cluster at the snapshot's revision."
)
@click.option(
    "--cluster-id", help="Expected cluster ID, in hex. A snapshot of another cluster is an error."
)
@flag(
    "--repair",
    help="Replace damaged files from the other store. Write off those without an intact copy, if a newer backup is intact.",
)
@flag("--all-copies", help="In JSON, list each store's copies and chains.")
def verify(
    call: Invocation,
    url: str | None,
    names: tuple[str, ...],
    live: bool,
    cluster_id: str | None,
    repair: bool,
    all_copies: bool,
) -> None:
    """Verify backups, without etcd. Without a name, verify all backups and recorded changes in both
    stores. Exits with 1 if a copy is damaged, missing or cannot be read, or if there is no backup.

    FILE may be encrypted, compressed, an archive, a copy of member/snap/db or a data directory.
    """
    if repair and names:
        raise click.UsageError("--repair is for the whole store. Leave out the names.")
    finder = Finder(call.file, call.state, url)
    examine = partial(examined, finder, Expected(parse_cluster_id(cluster_id)), live)
    copies = [
        x for name in names or ("",) for x in asyncio.run(check(finder, name, examine, repair))
    ]
    if call.wants_json:
        listed = copies if all_copies else worst_copies(copies)
        click.echo(documents.dump([backup_output.checked_document(each) for each in listed]))
    elif copies:
        click.echo(backup_output.checked_text(copies))
    if not copies:
        empty = f"No backups in {finder.where.store.url}. To take one: " + Command("backup save")
        click.echo(shown(empty), err=call.wants_json)
    if any(each.is_missing for each in copies):
        filling = Command("backup verify --repair {}", key_options())
        click.echo(shown(Remedy(MISSING_STORE_ADVICE, filling)), err=True)
    elif any(each.needs_repair for each in copies):
        settings = finder.where.chosen.wanted.backup
        is_known = settings and finder.where.store.url in (x.url for x in settings.stores)
        click.echo(shown(repair_advice(None if is_known else url, *key_options())), err=True)
    sys.exit(0 if copies and all(each.passes for each in copies) else 1)


def worst_copies(copies: list[CheckedCopy]) -> list[CheckedCopy]:
    """Keep one entry for each backup, which scripts rely on, and for whatever else has a fault."""
    worst: dict[str, CheckedCopy] = {}
    for copy in copies:
        if worst.setdefault(copy.name, copy).verdict.sound and not copy.verdict.sound:
            worst[copy.name] = copy
    return [each for each in worst.values() if each.kind == "snapshot" or not each.verdict.sound]


async def check(finder: Finder, name: str, examine: Examiner, repair: bool) -> list[CheckedCopy]:
    from etcdpilot.backups.plain_snapshot import NoSnapshot
    from etcdpilot.backups.store_check import CheckedCopy
    from etcdpilot.backups.v2_backups import with_v2_keys

    if name and is_path(name):
        try:
            async with finder.snapshot(name, quiet=True) as snapshot:
                verdict = await with_v2_keys(await examine(snapshot), snapshot, Path(name))
        except NoSnapshot as error:
            return [CheckedCopy(name, error.verdict, advice=error.advice)]
        return [CheckedCopy(name, verdict)]
    from etcdpilot.workflows.backup.store_checks import StoreCheck

    where = finder.where
    then = "replace or give up damaged copies" if repair else "record the result"
    end_if_dry(f"Would verify the backups in {where.store.url}, and {then}.")
    stores = StoreCheck(where.store, where.chosen.wanted, where.chosen.state, examine)
    if repair:
        return await stores.repair()
    return await (stores.one(name) if name else stores.everything())


async def examined(finder: Finder, expected: Expected, live: bool, plain: BackupInput) -> Verdict:
    from etcdpilot.backups.verification import judge, judge_against_cluster

    if not live:
        return await judge(plain, expected)
    async with opened(choose_cluster(finder.file, finder.state, ClusterOptions())) as context:
        return await judge_against_cluster(plain, context.connection, expected)


def parse_cluster_id(text: str | None) -> int | None:
    try:
        return None if text is None else int(text, 16)
    except ValueError:
        raise SpecError(
            f"{text!r} is not a cluster ID.", remedy="Write it in hex, as etcdctl prints it."
        ) from None
