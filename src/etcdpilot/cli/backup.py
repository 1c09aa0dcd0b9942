"""The commands about backups. verify, show, diff, list and prune need neither etcd nor a running
cluster."""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from etcdpilot.console import backups as views
from etcdpilot.console import documents
from etcdpilot.console.backup_stores import (
    BackupLocation,
    Finder,
    find_where,
    opened_snapshot,
    other_folder,
    with_store,
    with_target,
)
from etcdpilot.console.completion import complete_backups
from etcdpilot.console.endpoints import (
    ExternalCluster,
    choose_cluster,
    opened,
    with_endpoints,
)
from etcdpilot.console.groups import RenamedOption, Verbs
from etcdpilot.console.selecting import SelectedCluster, with_file, with_output
from etcdpilot.console.suggestions import say
from etcdpilot.console.text import clean
from etcdpilot.libs.snapshot.values import (
    Expected,
    Fault,
    FaultKind,
    Manifest,
    RetentionPolicy,
    Verdict,
)
from etcdpilot.model.errors import SpecError
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.schedules import note_scheduled_run

if TYPE_CHECKING:
    from etcdpilot.backups.interface import SnapshotStore
    from etcdpilot.backups.saving import Saved


@click.group(cls=Verbs)
def backup() -> None:
    """Save, check, inspect and delete backups."""


@backup.command()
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
            remedy="Add the name:\n    etcdpilot backup save FILE",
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


@backup.command(name="list")
@with_file
@with_output
@with_store
def list_(file: str | None, state: str | None, output: str, url: str | None) -> None:
    """List the cluster's backups from old to new, and incomplete ones.

    The list also includes the backups in the state directory. Commands such as `upgrade` save a
    snapshot there before they change the cluster. Backups that you took before you set
    `backup.store` in the cluster file are there too.
    """
    from etcdpilot.backups.checking import backups
    from etcdpilot.backups.opening import open_store

    where = find_where(file, state, url)
    stored = asyncio.run(backups(where.store, where.cluster))
    folder = None if url else other_folder(where)
    others = asyncio.run(backups(open_store(str(folder)), where.cluster)).backups if folder else ()
    if output == "json":
        click.echo(
            documents.dump(views.backups_document(stored) | views.others_document(others, folder))
        )
        return
    say(views.backups_text(stored, where.store.url))
    if folder and others:
        say(views.others_text(others, folder))


@backup.command()
@with_file
@with_output
@with_store
@click.argument("names", metavar="[FILE|NAME|latest]...", nargs=-1, shell_complete=complete_backups)
@click.option(
    "--live",
    is_flag=True,
    help="Compare the keys with those of the running cluster at the snapshot's revision.",
)
@click.option(
    "--cluster-id",
    default=None,
    help="Expected cluster ID, in hex. A snapshot of another cluster is an error.",
)
def verify(
    file: str | None,
    state: str | None,
    output: str,
    url: str | None,
    names: tuple[str, ...],
    live: bool,
    cluster_id: str | None,
) -> None:
    """Verify snapshots. This does not need etcd. Without a name, all backups of the cluster are
    verified. Exits with 1 if one is damaged."""
    expected = Expected(cluster_id=parse_cluster_id(cluster_id))
    finder = Finder(file, state, url)
    found = asyncio.run(verify_all(finder, names, expected, live=live))
    click.echo(
        documents.dump([views.verdict_document(*each) for each in found])
        if output == "json"
        else "\n".join(views.verdict_text(*each) for each in found)
    )
    sys.exit(0 if found and all(verdict.sound for _, verdict in found) else 1)


async def verify_all(
    finder: Finder, names: tuple[str, ...], expected: Expected, *, live: bool
) -> list[tuple[str, Verdict]]:
    incomplete: list[tuple[str, Verdict]] = []
    if not names:
        from etcdpilot.backups.checking import backups

        stored = await backups(finder.where.store, finder.where.cluster)
        names = tuple(manifest.name for manifest in stored.backups)
        truncated = Fault(FaultKind.TRUNCATED, "its snapshot is missing or incomplete")
        incomplete += [(name, Verdict((truncated,))) for name in stored.without_snapshot]
        incomplete += [
            (name, Verdict((Fault(FaultKind.UNREADABLE, why),))) for name, why in stored.unreadable
        ]
    found = [(name, await verify_one(finder, name, expected, live=live)) for name in names]
    return [*found, *incomplete]


async def verify_one(finder: Finder, name: str, expected: Expected, *, live: bool) -> Verdict:
    from dataclasses import replace

    from etcdpilot.backups.checking import judge, judge_against_cluster

    async with finder.snapshot(name) as (path, recorded):
        wanted = replace(expected, manifest=recorded.manifest)
        if not live:
            verdict = await judge(path, wanted)
            record_verdict(finder, path, recorded.manifest, verdict)
            return verdict
        options = ExternalCluster()
        chosen = choose_cluster(finder.file, finder.state, options)
        async with opened(chosen, options) as context:
            return await judge_against_cluster(path, context.connection, wanted)


def record_verdict(finder: Finder, path: Path, manifest: Manifest | None, verdict: Verdict) -> None:
    """Record the result for `status`: the backup is the newest verified one, or it does not count
    as verified any more."""
    from etcdpilot.backups.catalogue import manifest_path
    from etcdpilot.state.last_backup import forget_backup
    from etcdpilot.workflows.backups import note_verified

    if manifest is None or manifest_path(path).exists():
        return  # a file, not a backup in the store
    chosen = finder.where.chosen
    if verdict.sound:
        where = f"{finder.where.store.url}/{manifest.snapshot_name}"
        note_verified(chosen.state, manifest, where)
    else:
        forget_backup(StateFolder(chosen.state), manifest.name)


@backup.command()
@with_file
@with_output
@with_store
@click.argument("name", metavar="FILE|NAME|latest", shell_complete=complete_backups)
@click.option("--prefix", default="", help="Only keys with this prefix.")
@click.option("--keys", is_flag=True, help="List the keys.")
@click.option("--values", is_flag=True, help="List the keys with their values.")
@click.option("--sizes", is_flag=True, help="Show how much space each prefix takes.")
@click.option(
    "--depth",
    default=1,
    show_default=True,
    type=click.IntRange(1, 20),
    help="How many parts of a key make up a prefix.",
)
@click.option("--revision", "at", default=None, type=int, help="Show the keys as of this revision.")
@click.option("--limit", default=None, type=click.IntRange(1), help="Maximum number of keys.")
def show(
    file: str | None,
    state: str | None,
    output: str,
    url: str | None,
    name: str,
    prefix: str,
    keys: bool,
    values: bool,
    sizes: bool,
    depth: int,
    at: int | None,
    limit: int | None,
) -> None:
    """Show the contents of a snapshot: members, alarms, leases, users, keys and their sizes."""
    view = views.Wanted(
        prefix.encode(),
        keys or values or at is not None or bool(prefix and not sizes),
        values,
        sizes,
        depth,
        at,
        limit,
    )
    asyncio.run(show_snapshot(Finder(file, state, url), name, view, output))


async def show_snapshot(finder: Finder, name: str, wanted: views.Wanted, output: str) -> None:
    async with finder.snapshot(name) as (path, recorded):
        with opened_snapshot(path) as database:
            lines = (
                views.snapshot_json(database, wanted)
                if output == "json"
                else views.snapshot_lines(database, wanted, recorded.manifest)
            )
            for line in lines:
                click.echo(line)


@backup.command()
@with_file
@with_output
@with_store
@click.argument("before", metavar="FILE|NAME", shell_complete=complete_backups)
@click.argument("after", metavar="FILE|NAME|latest", shell_complete=complete_backups)
@click.option("--prefix", default="", help="Only keys with this prefix.")
@click.option("--exit-code", is_flag=True, help="Exit with 1 if they differ.")
def diff(
    file: str | None,
    state: str | None,
    output: str,
    url: str | None,
    before: str,
    after: str,
    prefix: str,
    exit_code: bool,
) -> None:
    """Show what differs between two snapshots, key by key: added +, removed -, changed ~."""
    finder = Finder(file, state, url)
    changed = asyncio.run(show_diff(finder, before, after, prefix.encode(), output))
    sys.exit(1 if exit_code and changed else 0)


async def show_diff(finder: Finder, before: str, after: str, prefix: bytes, output: str) -> bool:
    async with finder.snapshot(before) as (one, _), finder.snapshot(after) as (other, _):
        with opened_snapshot(one) as older, opened_snapshot(other) as newer:
            found = views.Difference(older, newer, prefix)
            for line in found.json() if output == "json" else found.lines():
                click.echo(line)
            return found.any


@backup.command()
@with_file
@with_output
@with_store
@click.option(
    "--keep-last",
    "last",
    default=0,
    type=click.IntRange(0),
    help="Keep this many of the newest backups.",
)
@click.option(
    "--keep-hourly",
    "hourly",
    default=0,
    type=click.IntRange(0),
    help="Keep this many hourly backups: the newest one of each hour.",
)
@click.option(
    "--keep-daily",
    "daily",
    default=0,
    type=click.IntRange(0),
    help="Keep this many daily backups: the newest one of each day.",
)
@click.option(
    "--keep-weekly",
    "weekly",
    default=0,
    type=click.IntRange(0),
    help="Keep this many weekly backups: the newest one of each week.",
)
@click.option(
    "--keep-monthly",
    "monthly",
    default=0,
    type=click.IntRange(0),
    help="Keep this many monthly backups: the newest one of each month.",
)
@click.option("--yes", is_flag=True, help="Delete them. Without --yes, they are only listed.")
def prune(
    file: str | None,
    state: str | None,
    output: str,
    url: str | None,
    last: int,
    hourly: int,
    daily: int,
    weekly: int,
    monthly: int,
    yes: bool,
) -> None:
    """Delete old backups. Without --yes, only list them.

    The cluster file's `keep` applies to backups that a schedule has taken. The --keep options apply
    to all backups.
    """
    where = find_where(file, state, url)
    numbers = (last, hourly, daily, weekly, monthly)
    policy = RetentionPolicy(*numbers) if any(numbers) else None
    kept, gone = asyncio.run(prune_store(where, policy, yes=yes))
    if output == "json":
        click.echo(documents.dump(views.pruned_document(kept, gone, done=yes)))
    else:
        say(views.pruned_text(kept, gone, done=yes))


async def prune_store(where: BackupLocation, policy: RetentionPolicy | None, *, yes: bool) -> Any:
    """Without a `policy`, that of the cluster file applies, and only to backups that a schedule has
    taken. Raises SpecError if there is none."""
    from etcdpilot.workflows.backups import prune

    settings = where.chosen.wanted.backup
    wanted = policy or (settings.keep if settings is not None else None)
    if wanted is None:
        raise SpecError(
            "Nothing was deleted, because no option or setting tells how many backups to keep.",
            remedy="Set `backup: {keep: {daily: 7}}` in the cluster file, or run for example:\n"
            "    etcdpilot backup prune --keep-last 7",
        )
    every = policy is not None
    return await prune(
        where.store, where.cluster, wanted, where.chosen.state, delete=yes, every=every
    )


@backup.command()
@with_file
@with_output
@with_store
@click.argument("name", metavar="[FILE|NAME|latest]", default="latest")
@click.option(
    "--etcd",
    default=None,
    help="The etcd binary to restore it with.  [default: that of the cluster file]",
)
@click.option(
    "--members",
    default=1,
    show_default=True,
    type=click.IntRange(1, 7),
    help="Number of members of the temporary cluster.",
)
def drill(
    file: str | None,
    state: str | None,
    output: str,
    url: str | None,
    name: str,
    etcd: str | None,
    members: int,
) -> None:
    """Restore a backup into a temporary cluster on this machine, and compare every key with the
    backup. Exits with 1 if keys differ."""
    from etcdpilot.cli.drilling import drill_backup

    sys.exit(drill_backup(Finder(file, state, url), name, etcd, members, output))


def parse_cluster_id(text: str | None) -> int | None:
    try:
        return None if text is None else int(text, 16)
    except ValueError:
        raise SpecError(
            f"{text!r} is not a cluster ID.", remedy="Write it in hex, as etcdctl prints it."
        ) from None
