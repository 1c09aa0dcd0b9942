"""`backup drill`: restores a backup for practice and compares it with the snapshot."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console.documents import fields_of
from etcdpilot.console.recovery.moment_options import (
    IGNORE_HASH,
    at_option,
    one_moment,
    revision_option,
    snapshot_or_moment,
)
from etcdpilot.console.recovery.store_selection import Finder, is_path, with_keys, with_store
from etcdpilot.console.selecting.cluster_selection import select_cluster
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.selecting.shared_options import etcd_dir_option
from etcdpilot.console.shown_advice import warn
from etcdpilot.console.text import clean, mark, marked, wrapped
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.errors import SpecError
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.units import plural
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.dry_run import end_if_dry

if TYPE_CHECKING:
    from etcdpilot.backups.plain_snapshot import BackupInput
    from etcdpilot.workflows.backup.drill import Drilled


@click.command()
@shared(FILE, OUTPUT, DRY_RUN)
@with_store
@with_keys
@click.argument("name", metavar="[FILE|NAME|latest]", required=False)
@at_option("Restore the cluster as it was at")
@revision_option("Restore the cluster as it was at")
@IGNORE_HASH
@etcd_dir_option(help="Directory that contains etcd.  [default: that of the cluster file]")
@click.option(
    "--members",
    default=1,
    show_default=True,
    type=click.IntRange(1, 7),
    help="Number of members of the temporary cluster.",
)
def drill(
    call: Invocation,
    url: str | None,
    name: str | None,
    at: PastMoment | None,
    revision: int | None,
    ignore_hash: bool,
    etcd: str | None,
    members: int,
) -> None:
    """Restore a backup into a temporary cluster on this machine, and compare every key with the
    backup. Exits with 1 if keys differ.

    For members in pods, it uses a temporary pod, unless --etcd-dir or --members is given.
    """
    finder, moment = Finder(call.file, call.state, url), one_moment(at, revision, name)
    source = snapshot_or_moment(finder, name or "latest", moment, ignore_hash=ignore_hash)
    if moment is None and name in (None, "latest"):
        source = newest_for_drill(finder)
    found, ended = asyncio.run(run_drill(finder, name or "latest", source, etcd, members))
    call.print_report(as_document(found, ended), as_text(found))
    sys.exit(0 if found.holds else 1)


@asynccontextmanager
async def newest_for_drill(finder: Finder) -> AsyncIterator[BackupInput]:
    """Open the store's newest backup, which must not go untested beside the members' snapshots."""
    from etcdpilot.backups.verification import NoBackup

    async with AsyncExitStack() as stack:
        try:
            snapshot = await stack.enter_async_context(finder.snapshot("latest", in_store=True))
        except NoBackup:
            snapshot = await stack.enter_async_context(finder.snapshot("latest"))
        yield snapshot


async def run_drill(
    finder: Finder,
    name: str,
    source: AbstractAsyncContextManager[BackupInput],
    etcd: str | None,
    members: int,
) -> tuple[Drilled, datetime]:
    from etcdpilot.workflows.backup.backups import restore_as_test

    chosen = find_cluster(finder)
    cluster = (chosen.wanted, chosen.state) if chosen is not None else None
    async with source as snapshot:
        end_if_dry(f"Would restore {clean(snapshot.name)} into a temporary cluster.")
        manifest = snapshot.manifest
        found = await restore_as_test(
            snapshot.path, snapshot.name, manifest, cluster, etcd, members
        )
        at = datetime.now(UTC)
        if found.holds and manifest is not None:
            await record_success(finder, name, manifest.proved(at))
    return found, at


def find_cluster(finder: Finder) -> Cluster | None:
    """The cluster, or None without a cluster file: a drill can also use a snapshot file alone."""
    try:
        return select_cluster(finder.file, finder.state, needs_hosts=False)
    except SpecError:
        return None


async def record_success(finder: Finder, name: str, manifest: Manifest) -> None:
    """Write into the manifest that the drill succeeded, for `backup list`. For a backup in the
    store, record it for `status` too."""
    from etcdpilot.backups.catalogue import manifest_bytes, manifest_path, mark_proved
    from etcdpilot.backups.store_interface import StoreFailed
    from etcdpilot.files.atomic_writes import write_private
    from etcdpilot.workflows.backup.backups import record_sound

    if is_path(name):
        path = Path(name)
        try:
            write_private(manifest_path(path), manifest_bytes(manifest))
        except OSError as error:  # such as a disk that can only be read
            warn(f"The result was not recorded in {manifest_path(path)}: {error.strerror}.")
    else:
        where = finder.where
        try:
            await mark_proved(where.store, manifest)
        except StoreFailed as error:  # such as a store that can only be read
            warn(f"The result was not recorded in {where.store.url}: {error.why}")
        record_sound(where.chosen.state, where.store, manifest)


def as_document(found: Drilled, at: datetime) -> dict[str, object]:
    return {
        "backup": found.name,
        "holds": found.holds,
        "etcd": found.etcd,
        "seconds": round(found.seconds, 3),
        **fields_of(found.comparison, "keys", "leases", "users", "differences"),
        "at": at.isoformat(),
    }


def as_text(found: Drilled) -> str:
    comparison = found.comparison
    what = f"{plural(comparison.keys, 'key')}, {plural(comparison.leases, 'lease')}, {plural(comparison.users, 'user')}"
    head = f"{clean(found.name)} was restored with etcd {found.etcd} in {found.seconds:.1f} s"
    if found.holds:
        equal = f"{what}: each equals the snapshot's. The temporary cluster was removed."
        return f"{marked(True, head)}\n{wrapped('  ', equal)}"
    lines = [f"{mark(False)} {head}, but it differs from the snapshot"]
    return "\n".join([*lines, *(f"  {clean(each)}" for each in comparison.differences)])
